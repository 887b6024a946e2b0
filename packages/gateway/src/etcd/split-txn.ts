// Fits a transaction with many compares into etcd's `--max-txn-ops`. That limit applies along each chain of nested
// transactions, so siblings can share the compares. A sibling cannot gate the changes, but it can abort the whole
// request: etcd validates the puts of all chosen branches before it applies any operation.

import type { Change, Compare, TxnRequest } from "./messages.ts";

/** etcd's default `--max-txn-ops`. */
export const TXN_OPS_MAX = 128;

/** Small enough that a transaction whose changes fit a lowered limit usually has room for its guards too. */
const GUARD_COMPARES = 32;

/** A transaction as a list of operations, in the order of these fields. */
export interface SplitTxn {
  /** Nested transactions that abort the request unless their compares hold. */
  readonly guards: readonly (readonly Compare[])[];
  /** Nested transactions without compares. */
  readonly groups: readonly (readonly Change[])[];
  /** The final change stays at the top level, because etcd's quota ignores nested puts. */
  readonly last: readonly Change[];
}

/**
 * Splits a transaction. The first group and the top-level list add up to the number of changes, so etcd's limit on
 * changes is the same as for a flat transaction.
 */
export function splitTxn({ compares, changes }: TxnRequest): SplitTxn {
  const guards: (readonly Compare[])[] = [];
  for (let start = 0; start < compares.length; start += GUARD_COMPARES)
    guards.push(compares.slice(start, start + GUARD_COMPARES));
  const topLevelOps = guards.length + 3;
  const cut = Math.max(0, changes.length - topLevelOps);
  return { guards, groups: [changes.slice(0, cut), changes.slice(cut, -1)], last: changes.slice(-1) };
}
