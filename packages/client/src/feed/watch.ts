// A watch that survives reconnects. `changes` yields the groups of a feed, and `watch` flattens them into events.

import type { EtcdError } from "../errors.ts";
import { Feed } from "./feed.ts";
import { eventsOf } from "./items.ts";
import type { StreamSupport } from "./stream-support.ts";
import type { KeyResult, Keys } from "../keys/keys.ts";
import type { ChangeGroup, ChangesOptions, Cursor } from "../kv/changes.ts";
import type { Requester } from "../transport/requester.ts";
import type { RetryDeps } from "../transport/retry.ts";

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
  readonly keys: Keys;
  /** The client's key prefix. See {@link Keys}. */
  readonly prefix: string;
  readonly closed: AbortSignal;
  readonly streamSupport: StreamSupport;
}

/** See {@link Client.watch}. */
export async function* watch(
  deps: WatchDeps,
  key: string,
  { recursive, reconnectLimit, stream, timeoutMs, signal }: WatchOptions,
  cursor: Cursor,
): AsyncGenerator<WatchEvent, void, void> {
  const options = { consumer: "watch", recursive, reconnectLimit, stream, timeoutMs, signal } as const;
  for await (const item of new Feed(deps, key, options, cursor).items()) {
    if (item.type === "gap") yield item;
    else if (item.type === "changes") yield* eventsOf(item, signal);
  }
}

/** See {@link Client.changes}. */
export async function* changes(
  deps: WatchDeps,
  keys: readonly string[],
  { recursive, reconnectLimit, timeoutMs, signal }: ChangesOptions,
  cursor: Cursor,
): AsyncGenerator<ChangeGroup, never, void> {
  const options = { consumer: "changes", keys, recursive, reconnectLimit, timeoutMs, signal } as const;
  for await (const item of new Feed(deps, keys[0] ?? "/", options, cursor).items()) {
    if (item.type === "gap") yield item;
    else if (item.type === "changes") yield { type: "changes", index: item.index, events: item.events };
  }
  throw new Error("unreachable: a feed stops only by throwing");
}
