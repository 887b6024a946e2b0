// The cases in which a key does not get an earlier version back. The console bundles this file too, so it must import
// nothing.

/** What decides whether a version of a key can be restored or replaced. */
export interface Lifetime {
  /** Whether the key has a TTL or a lease. */
  readonly expires: boolean;
  readonly lease?: string | undefined;
  /** When the key's own TTL ends. */
  readonly expiresAtMs?: number | undefined;
  /** Whether the key belongs to a lock, an election or a queue's claim. */
  readonly isOwned?: boolean;
}

/**
 * - `owned`: two clients could hold the same lock.
 * - `queue`: a job would be lost or repeated.
 * - `lease`: the lease has ended.
 * - `ttl`: the TTL has passed, or the key is gone. Unlike a lease, a TTL does not show that its owner is alive.
 */
export type UndoObstacle = "owned" | "queue" | "lease" | "ttl";

/** Returns why `current` must not be replaced with `target`, or null. A version is null if the key does not exist. */
export function undoObstacle(
  current: Lifetime | null,
  target: Lifetime | null,
  facts: { readonly isQueueItem: boolean; readonly isLeaseAlive: boolean; readonly nowMs: number },
): UndoObstacle | null {
  if (current?.isOwned === true || target?.isOwned === true) return "owned";
  if (target?.lease !== undefined) {
    if (!facts.isLeaseAlive) return "lease";
  } else if (target?.expires === true) {
    const hasPassed = current?.expiresAtMs === undefined && (target.expiresAtMs ?? 0) <= facts.nowMs;
    if (current === null || hasPassed) return "ttl";
  }
  return facts.isQueueItem ? "queue" : null;
}
