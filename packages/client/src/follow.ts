// Follows a key without missing changes: performs a quorum read, watches from the next index, and reads again
// after a gap.
//
//   read at index i ──► state ──► watch from i + 1 ──► event, event, …
//        ▲                                               │
//        └──────────────────── gap ◄─────────────────────┘

import type { Client } from "./client.ts";
import { ClientError, EtcdErrorCode, isCode } from "./errors.ts";
import type { KeyResult } from "./keys.ts";
import type { RequestOptions } from "./transport/requester.ts";
import { isRetryable, retry } from "./transport/retry.ts";
import type { Node } from "./schemas.ts";
import type { WithView } from "./view-link.ts";

/** The state of a key at one store index. */
export interface KeyState {
  readonly type: "state";
  /** The node, or null if the key does not exist. */
  readonly node: Node | null;
  /** The state includes every change up to this store index and none after it. */
  readonly etcdIndex: number;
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
  /** Cancels the iteration, which then throws `signal.reason`. */
  readonly signal?: AbortSignal | undefined;
}

/** A view reports a read that takes this long. Timing out on every endpoint in every round can take minutes. */
const SLOW_READ_MS = 15_000;

/** See {@link Client.follow}. */
export async function* follow(
  client: Client,
  key: string,
  { recursive, timeoutMs, signal, view }: WithView<FollowOptions>,
): AsyncGenerator<FollowEvent, never, void> {
  const options = { recursive, timeoutMs, signal, view };
  const reportDelay = (): void => {
    const error = new ClientError("E_TIMEOUT", `the read has not finished in ${SLOW_READ_MS} ms`, { key });
    view?.report({ type: "disconnected", error });
  };
  const read = async (): Promise<KeyState> => {
    const cancel = view && client.clock.after(SLOW_READ_MS, reportDelay);
    try {
      return await readState(client, key, options);
    } catch (error) {
      if (isRetryable(error)) view?.report({ type: "disconnected", error });
      throw error;
    } finally {
      cancel?.();
    }
  };
  for (;;) {
    const state = await retry(client, signal, read);
    // Create the watch before yielding, which ties it to the cluster that served the read.
    const events = client.watch(key, { ...options, from: state.etcdIndex + 1, seen: true });
    yield state;
    for await (const event of events) {
      if (event.type === "gap") {
        view?.report({ type: "gap", error: event.error });
        break;
      }
      yield event;
    }
  }
}

/** Reads a key with a quorum read. A missing key is returned as a state with a null node. */
export async function readState(
  client: Client,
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
