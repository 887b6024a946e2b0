// A watch that survives reconnects. It sends consecutive long polls, each starting after the last event, so
// that no event is missed or repeated.
//
//   poll waitIndex=next ──► event: yield it, next = modifiedIndex + 1
//        ▲             ├──► 401, history cleared: yield a gap, next = oldest retained index
//        │             │    401 right after a gap: yield a gap, next = server index + 1
//        └── back off ─┴──► connection failure: same next
//
// A second consecutive 401 skips the retained events. Otherwise, a server that clears its oldest event faster
// than the client can request it would return 401 forever.
//
// If the server offers /kv/watch, the watch switches to that stream (kv/watch-stream.ts). A watch from "now"
// still starts with a poll, because waiting for feature detection would miss the changes made meanwhile.
//
// It does not use v2's `stream=true`, because in etcd 2.3.8 a stream with a past waitIndex stops after one event,
// and a slow stream is dropped silently.

import { pause } from "./clock.ts";
import { ClientError, EtcdErrorCode, isCode } from "./errors.ts";
import type { EtcdError } from "./errors.ts";
import { etcdIndexOf, keyResult, keysUrl } from "./keys.ts";
import type { KeyResult } from "./keys.ts";
import type { Cursor } from "./kv/changes.ts";
import { WatchStream } from "./kv/watch-stream.ts";
import type { StreamSupport } from "./kv/watch-stream.ts";
import { linkSignals } from "./link-signals.ts";
import { detectRollback, enterCluster, indexClearedError, probeOf } from "./index-rollback.ts";
import type { ApiResponse, Requester } from "./transport/requester.ts";
import { backoffMs, isRetryable, isTimeout } from "./transport/retry.ts";
import type { RetryDeps } from "./transport/retry.ts";
import type { WithView } from "./view-link.ts";

/** What {@link Client.watch} yields: an event, or a gap in place of missed events. */
export type WatchEvent =
  | (KeyResult & {
      readonly type: "event";
      /** The store index when the server accepted the watch. The event's index is `node.modifiedIndex`. */
      readonly etcdIndex: number;
    })
  | {
      /**
       * Events were missed because the server has cleared them from its history. Read the key again. The
       * watch resumes right after the gap, so that read already includes any events up to its `etcdIndex`.
       *
       * If the cluster ID has changed or the store index has gone backwards, as after a restore or a wiped data
       * directory, the gap covers the server's whole history.
       */
      readonly type: "gap";
      /** The first index that may have been missed. `through` is the last, inclusive. */
      readonly from: number;
      readonly through: number;
      /** The server's error 401, or a synthetic one after such a change. */
      readonly error: EtcdError;
    };

/** Options for {@link Client.watch}. */
export interface WatchOptions {
  /** Includes all descendants of the key. Default: false. */
  readonly recursive?: boolean | undefined;
  /** The first index to watch, inclusive. If omitted or 0, the watch starts when the server accepts it. */
  readonly from?: number | undefined;
  /**
   * Set this if `from - 1` is an index that you have seen on this cluster. A cluster below that index has
   * then rolled back, and the watch yields a gap. Otherwise, the watch waits for a future index, and detects
   * rollbacks only once a server has reached it. Default: false.
   */
  readonly seen?: boolean | undefined;
  /**
   * How many consecutive reconnects to allow before throwing. Only an event or a gap resets the count, so a
   * quiet watch eventually reaches any limit if a proxy closes idle connections. Default: no limit.
   */
  readonly reconnectLimit?: number | undefined;
  /** The timeout per endpoint for the server to accept each poll. 0 disables it. Default: the client's. */
  readonly timeoutMs?: number | undefined;
  /** Set to false to use only v2 long polls, even if the server offers watch streams. Default: true. */
  readonly stream?: boolean | undefined;
  /** Cancels the watch, which then throws `signal.reason`. */
  readonly signal?: AbortSignal | undefined;
}

/** The parts of the client that a watch depends on. */
export interface WatchDeps extends RetryDeps {
  readonly requester: Requester;
  /** The client's key prefix. See {@link Keys}. */
  readonly prefix: string;
  readonly closed: AbortSignal;
  readonly streamSupport: StreamSupport;
}

/**
 * See {@link Client.watch}. No poll is in flight while the consumer holds an event. Returns only if a view must
 * read its keys again.
 */
export async function* watch(
  deps: WatchDeps,
  key: string,
  options: WithView<WatchOptions>,
  cursor: Cursor,
): AsyncGenerator<WatchEvent, void, void> {
  const { reconnectLimit = Infinity, recursive, timeoutMs, signal, view } = options;
  const ended = signal === undefined ? [deps.closed] : [signal, deps.closed];
  const stream = new WatchStream(deps, options);
  let isAfterGap = false;
  for (;;) {
    if (cursor.next !== null && (await stream.isOffered())) yield* stream.events(key, cursor);
    const outcome = await poll(deps, key, {
      recursive,
      timeoutMs,
      signal,
      from: cursor.next,
      isAfterGap,
      history: cursor,
      stream,
      view,
    });
    cursor.next = outcome.next;
    if (outcome.event !== null) {
      cursor.failures = 0;
      isAfterGap = outcome.event.type === "gap";
      view?.report({ type: "connected" });
      if (isAfterGap || !(await stream.isDegradedView())) yield outcome.event;
      else {
        const index = outcome.next - 1;
        yield { type: "gap", from: index, through: index, error: noStreamError(deps, key, index) };
      }
      continue;
    }
    if (stream.isReadDue) return view?.suspectGap(noStreamError(deps, key, (cursor.next ?? 1) - 1));
    if (outcome.error === null) continue;
    if (++cursor.failures > reconnectLimit) throw outcome.error;
    const hasWaited = isTimeout(outcome.error);
    if (!hasWaited) view?.report({ type: "disconnected", error: outcome.error });
    // A degraded view skips this check. Its next read does the same, and also shows that the member has a quorum.
    if (hasWaited && (cursor.next === null || cursor.isSeen) && !(await stream.isDegradedView())) {
      const present = await nextIndex(deps, key, options);
      view?.report(present === null ? { type: "disconnected", error: outcome.error } : { type: "connected" });
      const next = (cursor.next ??= present);
      const changed = present === null ? null : enterLatestCluster(deps, cursor, key, present - 1);
      // Combine the signals only on this rare path, because Node.js 22 retains each combined signal while the
      // client lives.
      const error =
        changed ??
        (cursor.isSeen && next !== null && present !== null && present < next
          ? await detectRollback(deps, {
              key,
              recursive,
              from: next,
              timeoutMs,
              signal: AbortSignal.any(ended),
            })
          : null);
      if (error !== null) {
        const seen = rollbackGap(error);
        cursor.next = seen.next;
        isAfterGap = true;
        yield seen.event;
        continue;
      }
    }
    await pause(deps.clock, backoffMs(hasWaited ? 1 : cursor.failures, deps.random), ended);
  }
}

interface PollOptions extends WithView<Pick<WatchOptions, "recursive" | "timeoutMs" | "signal">> {
  readonly from: number | null;
  /** True if the watch last yielded a gap. */
  readonly isAfterGap: boolean;
  /** `isSeen` is set once a server has reached the index from which the watch resumes. */
  readonly history: Cursor;
  readonly stream: WatchStream;
}

interface Seen {
  readonly event: WatchEvent;
  /** The start index for the next poll. */
  readonly next: number;
}

/** Without an event, a null `error` means that the watch should switch to a stream, or that a read is due. */
type PollOutcome =
  | Seen
  | { readonly event: null; readonly error: ClientError | EtcdError | null; readonly next: number | null };

/** Performs one long poll. Throws errors that are not retryable. */
async function poll(
  deps: WatchDeps,
  key: string,
  { recursive, timeoutMs, signal, from, isAfterGap, history, stream, view }: PollOptions,
): Promise<PollOutcome> {
  const { requester, prefix } = deps;
  let next = from;
  const scope = new AbortController();
  const release = linkSignals(scope, signal);
  stream.limitPoll(scope);
  const found: Record<"rollbackGap" | "clusterGap", EtcdError | null> = {
    rollbackGap: null,
    clusterGap: null,
  };
  try {
    const reply = await requester.send({
      method: "GET",
      path: keysUrl(prefix, key, { wait: true, recursive, waitIndex: from ?? undefined }),
      key,
      isIdempotent: true,
      options: { timeoutMs, signal: scope.signal },
      longPoll: {
        // Record the start index, so that a watch from "now" misses nothing if it reconnects before its first
        // event.
        onHead: (header, abandon) => {
          if (header("x-etcd-index") === null) return;
          const following = etcdIndexOf(header) + 1;
          found.clusterGap = enterLatestCluster(deps, history, key, following - 1);
          if (found.clusterGap !== null) return scope.abort();
          next ??= following;
          view?.report({ type: "connected" });
          stream.whenOffered(scope.signal, () => scope.abort());
          if (following >= next) history.isSeen = true;
          if (following >= next || !history.isSeen) return;
          const check = { key, recursive, from: next, timeoutMs, signal: scope.signal };
          void detectRollback(deps, check).then((error) => {
            found.rollbackGap = error;
            if (error !== null) abandon();
          });
        },
      },
    });
    if (found.clusterGap !== null) return rollbackGap(found.clusterGap);
    if (!hasEvent(reply.body)) return { event: null, error: endedWithoutEvent(reply), next };
    const result = keyResult(reply, prefix);
    history.isSeen = true;
    return { event: { type: "event", ...result }, next: result.node.modifiedIndex + 1 };
  } catch (error) {
    if (found.clusterGap !== null && signal?.aborted !== true) return rollbackGap(found.clusterGap);
    if (scope.signal.aborted && signal?.aborted !== true) return { event: null, error: null, next };
    if (found.rollbackGap !== null && isRetryable(error)) return rollbackGap(found.rollbackGap);
    if (isCode(error, EtcdErrorCode.EventIndexCleared) && error.index !== null) {
      const changed = enterLatestCluster(deps, history, key, error.index);
      if (changed !== null) return rollbackGap(changed);
      // Streams have a longer history.
      if (await stream.isOffered()) return { event: null, error: null, next };
      const kept = isAfterGap ? null : oldestKept(error, from);
      const through = kept === null ? error.index : kept - 1;
      return { event: { type: "gap", from: from ?? through, through, error }, next: through + 1 };
    }
    if (isRetryable(error)) return { event: null, error, next };
    throw error;
  } finally {
    release();
    scope.abort();
  }
}

/** Calls {@link enterCluster} for the response that has just arrived with the store index `index`. */
function enterLatestCluster(
  { requester }: WatchDeps,
  cursor: Cursor,
  key: string,
  index: number,
): EtcdError | null {
  return enterCluster(cursor, requester.clusterId, { index, endpoint: requester.currentMember ?? "", key });
}

/** Returns a gap that covers the server's whole history. */
function rollbackGap(error: EtcdError): Seen {
  const through = error.index ?? 0;
  return { event: { type: "gap", from: 1, through, error }, next: through + 1 };
}

/** Returns the reason why a view reads its keys again instead of applying polled events. */
function noStreamError({ requester }: WatchDeps, key: string, index: number): EtcdError {
  const etcdCause = "no watch stream is available, and long polls split transactions";
  return indexClearedError({ etcdCause, index, endpoint: requester.currentMember ?? "", key });
}

/**
 * Returns the index after the server's current one, or null if the request fails.
 *
 * A buffering proxy, such as nginx by default, withholds a watch's headers until there is an event. The
 * client then never learns its start index, and would miss changes between two polls.
 */
async function nextIndex(
  { requester, prefix }: WatchDeps,
  key: string,
  { recursive, timeoutMs, signal }: WatchOptions,
): Promise<number | null> {
  try {
    const path = keysUrl(prefix, probeOf(key, recursive), {});
    const accept = [400, 404]; // The key may not exist yet, or its parent may be a file.
    const options = { timeoutMs, signal };
    const { header } = await requester.send({
      method: "HEAD",
      path,
      key,
      isIdempotent: true,
      accept,
      options,
    });
    const index = etcdIndexOf(header);
    return index === 0 ? null : index + 1;
  } catch {
    // The next poll will hit the same error and report it.
    return null;
  }
}

/**
 * Parses the oldest retained index from the cause of error 401, `… [oldest/wanted]`. Returns null if the
 * cause has another format or implausible numbers.
 */
function oldestKept({ etcdCause, index }: EtcdError, wanted: number | null): number | null {
  const [, oldestText, wantedText] = /\[(\d+)\/(\d+)\]$/.exec(etcdCause) ?? [];
  const oldest = Number(oldestText);
  if (wanted === null || Number(wantedText) !== wanted) return null;
  return oldest > wanted && oldest <= (index ?? 0) ? oldest : null;
}

/**
 * Returns whether a watch response contains an event. A proxy can make a broken connection look like a
 * complete response. The body is then empty, truncated, or the error with which the server cancelled the
 * watch. The next poll receives that error with a proper status.
 */
function hasEvent(body: string): boolean {
  const text = body.trim();
  if (text === "") return false;
  if (!text.startsWith("{")) return true; // Not a JSON object, so let the decoder report it.
  try {
    const reply: unknown = JSON.parse(text);
    return typeof reply !== "object" || reply === null || !("errorCode" in reply);
  } catch {
    // The body is truncated.
    return false;
  }
}

function endedWithoutEvent({ endpoint }: ApiResponse): ClientError {
  const message = `${endpoint} ended the watch without an event`;
  return new ClientError("E_CONNECTION", message, {
    attempts: [{ endpoint, code: "E_CONNECTION", message, status: null }],
  });
}
