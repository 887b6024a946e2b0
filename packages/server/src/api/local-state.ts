// What watch streams and listings need from a member or a gateway.

import type { Store } from "@kv/store";
import type { Clock } from "../runtime/clock.ts";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";

/**
 * Why the local store no longer follows the cluster. With `stopping` or `no-leader` it is merely stale. With
 * `unavailable` it must not be read.
 */
export type Outage = "stopping" | "no-leader" | "unavailable";

/** Read access to a server's local store. */
export interface LocalState {
  /** The store. Its paths include the namespace. */
  readonly store: Pick<
    Store,
    "index" | "changes" | "read" | "watch" | "peekNode" | "peekChildren" | "sessions"
  >;
  /** The server's timers. */
  readonly clock: Pick<Clock, "after" | "defer">;
  /** Returns the reason why watching clients should fail over, or null if there is none. */
  outage(): Outage | null;
}

/** @throws {KvError} 605 if the local store must not be read. */
export function checkReadable(local: LocalState): void {
  if (local.outage() === "unavailable")
    throw new KvError(KvErrorCode.Unsupported, "the keys are on another server");
}
