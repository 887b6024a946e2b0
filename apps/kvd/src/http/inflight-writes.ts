// Lets a proxy or gateway finish its writes before shutdown. Closing a listener aborts its requests and
// truncates streamed responses. A client can repeat a read, but it would not know the outcome of a write.

import { setImmediate } from "node:timers/promises";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { Clock } from "@kv/server";
import { onResponseEnd } from "./on-response-end.ts";

/** Long enough for an election with the default timeouts. */
const WAIT_MAX_MS = 2_000;

/** Counts the writes whose responses are incomplete. */
export class InflightWrites {
  readonly #clock: Pick<Clock, "after">;
  #count = 0;
  #onIdle: (() => void) | null = null;

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /** Wraps `handler` to count its writes. */
  track(handler: HttpHandler): HttpHandler {
    return (request) =>
      request.method === "GET" || request.method === "HEAD"
        ? handler(request)
        : this.#handleWrite(handler, request);
  }

  /** Resolves when no write is in flight, or after two seconds. */
  async drain(): Promise<void> {
    if (this.#count === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onIdle = resolve;
    const cancel = this.#clock.after(WAIT_MAX_MS, resolve);
    await promise;
    cancel();
    await setImmediate(); // let the engine write the end of the last response
  }

  async #handleWrite(handler: HttpHandler, request: HttpRequest): Promise<HttpResponse> {
    let isPending = true;
    const settle = (): void => {
      if (isPending && --this.#count === 0) this.#onIdle?.();
      isPending = false;
    };
    this.#count++;
    try {
      return onResponseEnd(await handler(request), settle);
    } catch (error) {
      settle();
      throw error;
    }
  }
}
