// Follows a key without missing changes: performs a quorum read, watches from the next index, and reads again
// after a gap.
//
//   read at index i ──► state ──► watch from i + 1 ──► event, event, …
//        ▲                                               │
//        └──────────────────── gap ◄─────────────────────┘

import type { ClientCore } from "../client-core.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import { Feed } from "./feed.ts";
import { eventsOf } from "./items.ts";
import type { KeyResult } from "../keys/keys.ts";
import type { RequestOptions } from "../transport/requester.ts";
import type { Node } from "../keys/schemas.ts";
import type { WatchDeps } from "./watch.ts";

/** The state of a key at one store index. */
export interface KeyState {
  readonly type: "state";
  /** The node, or null if the key does not exist. */
  readonly node: Node | null;
  /** The state includes every change up to this store index and none after it. */
  readonly etcdIndex: number;
  /** True if the state was read without a quorum. See {@link FollowOptions.allowStaleStart}. */
  readonly stale?: boolean;
}

/**
 * What {@link Client.follow} yields: a state first, then events, and a new state in place of missed events.
 */
export type FollowEvent = KeyState | (KeyResult & { readonly type: "event" });

/** Options for {@link Client.follow}. */
export interface FollowOptions {
  /** Includes all descendants of the key. Default: false. */
  readonly recursive?: boolean | undefined;
  /**
   * The timeout for each attempt of a request. For a watch, it covers only the wait for the response headers.
   * 0 disables it. Default: the client's timeout.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * Returns bytes that are not valid UTF-8 as lone surrogates, like {@link Keys.list}, instead of as U+FFFD. On a
   * server without listings, such a value causes error 605. Default: false.
   */
  readonly preserveBytes?: boolean | undefined;
  /**
   * If the first quorum read fails or takes 2 s, starts with one member's local state, marked as `stale`. A current
   * state follows when a quorum responds. Default: false.
   */
  readonly allowStaleStart?: boolean | undefined;
  /** Cancels the iteration, which then throws `signal.reason`. */
  readonly signal?: AbortSignal | undefined;
}

/** See {@link Client.follow}. */
export async function* follow(
  deps: WatchDeps,
  key: string,
  { recursive, preserveBytes, allowStaleStart, timeoutMs, signal }: FollowOptions,
): AsyncGenerator<FollowEvent, never, void> {
  const options = {
    consumer: "follow",
    recursive,
    preserveBytes,
    allowStaleStart,
    timeoutMs,
    signal,
  } as const;
  for await (const item of new Feed(deps, key, options).items()) {
    if (item.type === "state") yield item.state;
    else if (item.type === "changes") yield* eventsOf(item, signal);
  }
  throw new Error("unreachable: a feed stops only by throwing");
}

/** Reads a key with a quorum read. A missing key is returned as a state with a null node. */
export async function readState(
  client: ClientCore,
  key: string,
  options: RequestOptions & { readonly recursive?: boolean | undefined },
): Promise<KeyState> {
  try {
    const { node, etcdIndex } = await client.keys.get(key, { ...options, quorum: true });
    return { type: "state", node, etcdIndex };
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound) || error.index === null) throw error;
    return { type: "state", node: null, etcdIndex: error.index };
  }
}
