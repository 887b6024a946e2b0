// Serves `Client.watch` from a stream if the current endpoint offers one, with the results of a long poll.

import { ClientError, EtcdError } from "../errors.ts";
import type { Node } from "../schemas.ts";
import type { Requester } from "../transport/requester.ts";
import { isRetryable, isTimeout } from "../transport/retry.ts";
import type { WithView } from "../view-link.ts";
import type { WatchDeps, WatchEvent, WatchOptions } from "../watch.ts";
import { changes, streamStateOf } from "./changes.ts";
import type { Cursor } from "./changes.ts";
import { readFeatures } from "./features.ts";

/** How long a probe's result is valid, and how long a watch polls after its stream failed. */
const RECHECK_MS = 5 * 60_000;
/** Replaces {@link RECHECK_MS} if the endpoint was only temporarily unavailable. */
const RETRY_MS = 5_000;
/**
 * How long a view relies on long polls before it reads its keys again. Unlike a stream, a poll on a dead or
 * partitioned member looks like one on a quiet key.
 */
const REREAD_MS = 8_000;
/** A probe is shared between watches, so it also delays their cancellation by at most this long. */
const PROBE_TIMEOUT_MS = 1_000;

/** The events that are followed by another event of the same group. */
const continued = new WeakSet<object>();

/** Returns whether the next event of a watch belongs to the same group as `event`, and has already arrived. */
export function isGroupIncomplete(event: object): boolean {
  return continued.has(event);
}

/** Remembers which endpoints offer streams. Members differ during a rolling upgrade. */
export class StreamSupport {
  readonly #requester: Requester;
  readonly #probes = new Map<string, { readonly result: Promise<boolean | null>; expiresAtMs: number }>();
  /** The ID of a cluster at feature level 1 or above, all of whose members offer streams. */
  #upgradedClusterId: string | undefined;

  constructor(requester: Requester) {
    this.#requester = requester;
  }

  /** Returns whether the current endpoint offers streams. Only an endpoint known to be a member is probed. */
  async isOffered(): Promise<boolean> {
    return (await this.probe()) === true;
  }

  /** Returns false if the current endpoint is known to be etcd or a kvd without transactions. */
  async mayHaveTransactions(): Promise<boolean> {
    return (await this.probe()) !== false;
  }

  /** Returns whether the current endpoint offers streams, or null if that is not known yet. */
  async probe(): Promise<boolean | null> {
    const { currentMember: endpoint, clusterId } = this.#requester;
    if (clusterId === null) return false;
    if (clusterId === this.#upgradedClusterId) return true;
    if (endpoint === null) return null;
    const known = this.#probes.get(endpoint);
    if (known !== undefined && performance.now() < known.expiresAtMs) return known.result;
    const result = readFeatures(this.#requester, { endpoint, timeoutMs: PROBE_TIMEOUT_MS }).then(
      ({ level, features }) => {
        if (level >= 1) this.#upgradedClusterId = clusterId;
        return features.includes("watch");
      },
      (error: unknown) => {
        // The long poll reports any error that is not specific to /kv/.
        // etcd responds with 404, so any error leaves open whether the server has transactions.
        if (isRetryable(error)) probe.expiresAtMs = performance.now() + RETRY_MS;
        return null;
      },
    );
    const probe = { result, expiresAtMs: performance.now() + RECHECK_MS };
    this.#probes.set(endpoint, probe);
    return result;
  }
}

/** The streaming side of one watch. */
export class WatchStream {
  readonly #deps: WatchDeps;
  readonly #options: WithView<WatchOptions>;
  readonly #fallback: { pausedUntilMs: number };
  readonly #rereadAtMs = performance.now() + REREAD_MS;
  /** True once a view must stop polling and read its keys again. */
  isReadDue = false;

  constructor(deps: WatchDeps, options: WithView<WatchOptions>) {
    this.#deps = deps;
    this.#options = options;
    this.#fallback = options.view ?? { pausedUntilMs: options.stream === false ? Infinity : 0 };
  }

  /** Returns whether the watch should use a stream now. */
  async isOffered(): Promise<boolean> {
    if (performance.now() < this.#fallback.pausedUntilMs) return false;
    // A view that has used a stream skips the probe, which fails during an outage.
    return this.#options.view?.hasStreamed === true || this.#deps.streamSupport.isOffered();
  }

  /** Returns whether the watch feeds a view from a server that may have transactions, and therefore streams. */
  async isDegradedView(): Promise<boolean> {
    return this.#options.view !== undefined && this.#deps.streamSupport.mayHaveTransactions();
  }

  /** Sets {@link isReadDue} and aborts `polling` when the time has come. */
  limitPoll(polling: AbortController): void {
    if (this.#options.view === undefined) return;
    const expire = async (): Promise<void> => {
      this.isReadDue = await this.isDegradedView();
      if (this.isReadDue) polling.abort();
    };
    const delayMs = Math.max(0, Math.ceil(this.#rereadAtMs - performance.now()));
    const cancel = this.#deps.clock.after(delayMs, () => void expire());
    polling.signal.addEventListener("abort", cancel, { once: true });
  }

  /** Calls `onOffered` as soon as the watch should switch from a pending long poll, unless `polling` aborts. */
  whenOffered(polling: AbortSignal, onOffered: () => void): void {
    const { clock, streamSupport } = this.#deps;
    let cancel: (() => void) | undefined;
    const check = async (): Promise<void> => {
      const isOffered = await streamSupport.probe();
      if (polling.aborted) return;
      if (isOffered === true) onOffered();
      // A view repeats a failed probe, because a long poll on a dead member would leave it stale without an error.
      else if (isOffered === null && this.#options.view !== undefined)
        cancel = clock.after(RETRY_MS, () => void check());
    };
    const pauseMs = this.#fallback.pausedUntilMs - performance.now();
    if (pauseMs === Infinity) return;
    polling.addEventListener("abort", () => cancel?.(), { once: true });
    if (pauseMs <= 0) return void check();
    cancel = clock.after(pauseMs, () => {
      this.#fallback.pausedUntilMs = 0;
      void check();
    });
  }

  /** Yields events and advances `cursor`. Returns if the watch must continue with long polls. */
  async *events(key: string, cursor: Cursor): AsyncGenerator<WatchEvent, void, void> {
    const { reconnectLimit = Infinity, signal, view } = this.#options;
    const state = streamStateOf(cursor, true);
    try {
      for await (const group of changes(this.#deps, [key], this.#options, state)) {
        if (group.type === "gap") {
          yield group;
          continue;
        }
        for (const [i, { action, node, prevNode }] of group.events.entries()) {
          signal?.throwIfAborted();
          const event: WatchEvent = {
            type: "event",
            action,
            node: asInV2(node),
            prevNode: prevNode === null ? null : asInV2(prevNode),
            etcdIndex: state.acceptedIndex,
          };
          if (i + 1 < group.events.length) continued.add(event);
          yield event;
        }
      }
    } catch (error) {
      const isKnown = error instanceof ClientError || error instanceof EtcdError;
      if (!isKnown || cursor.failures > reconnectLimit) throw error;
      // A view retries early, unless each attempt would delay its updates by a timeout. One timeout does not show
      // that, because a failover also causes one.
      const isBrief =
        state.isDeclined || (view !== undefined && (!isTimeout(error) || ++view.streamTimeouts === 1));
      // If the error is not specific to streams, such as an abort, the long poll reports it.
      this.#fallback.pausedUntilMs = performance.now() + (isBrief ? RETRY_MS : RECHECK_MS);
    }
  }
}

/** Drops the lease and replaces each non-UTF-8 byte with U+FFFD. */
function asInV2({ lease: _lease, ...node }: Node): Node {
  return { ...node, key: node.key.toWellFormed(), value: node.value?.toWellFormed() ?? null };
}
