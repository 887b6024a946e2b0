// Requests the names that start with `_` from an endpoint that serves them. Members differ during a rolling upgrade.

import { ClientError, EtcdError } from "../errors.ts";
import { isRetryable } from "../retry.ts";
import { monotonicMs } from "../runtime/clock.ts";
import type { RequestOptions } from "../transport/api-request.ts";
import type { Endpoints } from "../transport/endpoints.ts";
import type { Requester } from "../transport/requester.ts";
import { readFeatures } from "./features.ts";
import { PROBE_TIMEOUT_MS, RETRY_MS } from "./stream-support.ts";

/** Sends a listing or a watch, with failover unless `endpoint` is set. */
type Send<T> = (hidden: boolean, endpoint?: string) => AsyncGenerator<T, void, void>;

/** Finds the endpoints that list and watch hidden keys. */
export class HiddenKeySupport {
  readonly #requester: Requester;
  readonly #endpoints: Endpoints;
  readonly #onOmitted: (() => void) | undefined;
  /** The time until which an endpoint is not probed, so that a hung one does not delay every request. */
  readonly #skippedUntilMs = new Map<string, number>();
  #omissionCount = 0;
  #wereServed = false;

  constructor(requester: Requester, endpoints: Endpoints, onOmitted: (() => void) | undefined) {
    this.#requester = requester;
    this.#endpoints = endpoints;
    this.#onOmitted = onOmitted;
  }

  /** The number of requests that wanted hidden keys, and were sent without them. */
  get omissionCount(): number {
    return this.#omissionCount;
  }

  /** Whether the latest response to a request for hidden keys included them. */
  get wereServed(): boolean {
    return this.#wereServed;
  }

  /**
   * Yields the response of `send`. A 1.5 member rejects the parameter `hidden` before it sends anything. The request
   * then goes to an endpoint that accepts the parameter or, if there is none, is repeated without it.
   */
  async *request<T>(
    isWanted: boolean,
    signal: AbortSignal | undefined,
    send: Send<T>,
  ): AsyncGenerator<T, void, void> {
    if (!isWanted) return yield* send(false);
    let rejecting: string;
    try {
      return yield* this.#recordServed(send(true));
    } catch (error) {
      if (!isHiddenRejected(error)) throw error;
      rejecting = error.endpoint;
    }
    for (const endpoint of await this.findOthers(rejecting, { signal })) {
      let hasStarted = false;
      try {
        for await (const chunk of this.#recordServed(send(true, endpoint))) {
          hasStarted = true;
          yield chunk;
        }
        return;
      } catch (error) {
        if (!isRetryable(error) && !isHiddenRejected(error)) throw error;
        // The member may have lost its leader, so the next attempt must not return to it.
        this.#skip(endpoint);
        if (hasStarted) throw error;
      }
    }
    this.#omissionCount++;
    this.#wereServed = false;
    this.#onOmitted?.();
    yield* send(false);
  }

  /** Returns the endpoints other than `lacking` that report that they serve hidden keys. */
  async findOthers(lacking: string | null, { signal }: RequestOptions): Promise<string[]> {
    const nowMs = monotonicMs(this.#requester.options.clock);
    const candidates = this.#endpoints
      .inOrder()
      .filter((endpoint) => endpoint !== lacking && (this.#skippedUntilMs.get(endpoint) ?? nowMs) <= nowMs);
    const results = await Promise.all(candidates.map((endpoint) => this.#probe(endpoint, signal)));
    return candidates.filter((_, at) => results[at]);
  }

  async *#recordServed<T>(chunks: AsyncIterable<T>): AsyncGenerator<T, void, void> {
    for await (const chunk of chunks) {
      this.#wereServed = true;
      yield chunk;
    }
  }

  async #probe(endpoint: string, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      const options = { endpoint, signal, timeoutMs: PROBE_TIMEOUT_MS };
      if ((await readFeatures(this.#requester, options)).features.includes("hidden")) return true;
    } catch (error) {
      // An endpoint that fails cannot serve hidden keys, and the caller reports their omission.
      const isFailure = error instanceof ClientError || error instanceof EtcdError;
      if (!isFailure || signal?.aborted === true) throw error;
    }
    this.#skip(endpoint);
    return false;
  }

  #skip(endpoint: string): void {
    this.#skippedUntilMs.set(endpoint, monotonicMs(this.#requester.options.clock) + RETRY_MS);
  }
}

function isHiddenRejected(error: unknown): error is EtcdError {
  return error instanceof EtcdError && /^unknown [a-z ]+ hidden$/.test(error.etcdCause);
}
