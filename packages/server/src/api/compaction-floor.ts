// The revision of the latest v3 Compact. The change log keeps older values for root's undo, so every other reader of
// past values must check this floor.
//
// It is an internal key that a transaction writes, so kv 1.5 stores it too, although it does not enforce it.

import type { Transaction } from "@kv/store";
import type { Server } from "./server-api.ts";

const FLOOR_PATH = "/0/compacted";

/** etcd's compaction revision before the first Compact. */
const NEVER_COMPACTED = -1;

type Reader = Pick<Server, "peek">;

/** Returns the oldest revision whose state is readable, or -1. The values that it replaced are hidden. */
export function compactionFloor(server: Reader): number {
  return Number(server.peek(FLOOR_PATH) ?? NEVER_COMPACTED);
}

/** Returns the last index whose event a caller may not see outside the v3 API, or 0. */
export function hiddenThrough(server: Reader, { isRoot }: { readonly isRoot: boolean }): number {
  return isRoot ? 0 : Math.max(0, compactionFloor(server));
}

/** Returns the transaction that raises the floor. It fails if another Compact has changed the floor since this call. */
export function raisingFloor(server: Reader, revision: number): Omit<Transaction, "time"> {
  const [path, previous] = [FLOOR_PATH, server.peek(FLOOR_PATH)];
  return {
    checks: [{ path, exists: previous !== null, value: previous, modifiedIndex: null, createdIndex: null }],
    reads: [],
    writes: [
      { op: "set", path, value: String(revision), ttl: 0, lease: null, owner: null, recursive: false },
    ],
  };
}
