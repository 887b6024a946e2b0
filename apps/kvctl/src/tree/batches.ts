// Splits writes into transactions within the server's limits.

import { RECURSIVE_DELETES_MAX, TXN_ITEMS_MAX, TXN_MAX_BYTES } from "@kv/server/internal/txn";

/** What a write uses of a transaction. */
export interface TxnCost {
  readonly writes: number;
  /** An upper bound on the size of its JSON. */
  readonly bytes: number;
  readonly recursiveDeletes: number;
}

/** Writes that are sent in one request. */
export interface Batch<T> {
  readonly items: T[];
  /** False for a single item that no transaction can hold. */
  readonly isTxn: boolean;
}

export const TXN_LIMITS: TxnCost = {
  writes: TXN_ITEMS_MAX,
  bytes: TXN_MAX_BYTES,
  recursiveDeletes: RECURSIVE_DELETES_MAX,
};

/** Splits `items` into batches, in order. `costOf` returns null for an item that a transaction cannot express. */
export function splitIntoBatches<T>(
  items: readonly T[],
  costOf: (item: T) => TxnCost | null,
  limits: TxnCost = TXN_LIMITS,
): Batch<T>[] {
  const batches: Batch<T>[] = [];
  let left: TxnCost | null = null;
  for (const item of items) {
    const cost = costOf(item);
    left = subtract(left, cost);
    if (left === null) {
      left = subtract(limits, cost);
      batches.push({ items: [], isTxn: left !== null });
    }
    batches.at(-1)?.items.push(item);
  }
  return batches;
}

/** Returns the remaining capacity, or null if `cost` exceeds it. */
function subtract(left: TxnCost | null, cost: TxnCost | null): TxnCost | null {
  if (left === null || cost === null) return null;
  const writes = left.writes - cost.writes;
  const bytes = left.bytes - cost.bytes;
  const recursiveDeletes = left.recursiveDeletes - cost.recursiveDeletes;
  return Math.min(writes, bytes, recursiveDeletes) < 0 ? null : { writes, bytes, recursiveDeletes };
}
