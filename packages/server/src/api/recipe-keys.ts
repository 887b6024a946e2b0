// Recognizes the keys of @kv/client's locks and queues, and of v3 locks. The layouts are a protocol between clients and
// the server, which docs/reference/recipe-keys.md specifies.

import { isV3Contender } from "@kv/shared/contender-keys";
import type { NodeExtern } from "@kv/store";

/** The value of a key of a lock or an election: `UUID/LABEL`. */
const LOCK_VALUE = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\//;
const JOB_KEY = /\/(?:items|tries|undelivered)\/(?:\d{20}|delayed-\d{15}-[\da-f-]{36})$/;
const IN_ORDER_NAME = /\/\d{20}$/;
const NUMERIC_NAME = /\/(\d+)$/;

/** A claim is named after its item, which need not be an in-order key. */
const CLAIM_SUFFIX = /\/claims\/([^/]+)$/;
const CLAIM_VALUE_MAX_UNITS = 64;

/** Reports whether a node is the key of a holder or waiter, in a lock or an election of either layout. */
export function isLockKey(
  node: Pick<NodeExtern, "key" | "value" | "lease"> & { readonly expiration: unknown },
): boolean {
  const { key, expiration, lease } = node;
  const expires = (expiration ?? lease) !== undefined;
  return (expires && IN_ORDER_NAME.test(key) && LOCK_VALUE.test(node.value ?? "")) || isV3Contender(node);
}

/** Reports whether a key is named like the items that a queue adds, their attempt counters or their dead letters. */
export function isQueueItem(key: string): boolean {
  return JOB_KEY.test(key);
}

/** Orders a lock's keys, holder first: imported ones, whose name exceeds their index, and then by token. */
export function byLockOrder(a: NodeExtern, b: NodeExtern): number {
  const [tokenA, tokenB] = [tokenOf(a), tokenOf(b)];
  return Number(tokenB > b.createdIndex) - Number(tokenA > a.createdIndex) || tokenA - tokenB;
}

/** Returns the path of the item that a file would claim, or null if it is not shaped like a claim. */
export function claimedItem(path: string, value: { readonly length: number } | null): string | null {
  if (value === null || value.length > CLAIM_VALUE_MAX_UNITS || !CLAIM_SUFFIX.test(path)) return null;
  return path.replace(CLAIM_SUFFIX, "/items/$1");
}

function tokenOf({ key, createdIndex, createRevision }: NodeExtern): number {
  return createRevision ?? Number(NUMERIC_NAME.exec(key)?.[1] ?? createdIndex);
}
