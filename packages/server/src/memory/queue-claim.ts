// Lets the claims of @kv/client's queue pass a full quota, because a consumer must claim an item before it can delete it.
//
// Any client can write a key that looks like a claim, so claims get a bounded allowance. The allowance cannot
// start at the limit, because an overshoot or a lowered quota can leave the usage far above the limit. It
// starts at the lowest usage that any claim has observed since the limit was exceeded.

import type { Store } from "@kv/store";
import type { StoredValue } from "@kv/store/internal";
import { claimedItem } from "../api/recipe-keys.ts";
import type { Change } from "../entries/changes.ts";
import { isV2Request, type Proposal } from "../entries/kinds.ts";
import type { Limit } from "./budget.ts";
import { isWithin } from "./subtree-growth.ts";

/** Claims may add this fraction of the usage. */
const ALLOWANCE_RATIO = 1 / 16;

/** The allowance under a small quota, about 700 claims. It is capped at twice the usage. */
const SMALL_ALLOWANCE_BYTES = 256 * 1024;

/** The space for claims above the limits of one member. */
export class ClaimAllowance {
  readonly #baseBytes = new Map<Limit, number>();
  readonly #used: (limit: Limit) => number;

  constructor(used: (limit: Limit) => number) {
    this.#used = used;
  }

  /** Returns the usage up to which claims pass. */
  ceilingBytes(limit: Limit): number {
    const currentBytes = Math.max(limit.limit, this.#used(limit));
    const baseBytes = Math.min(this.#baseBytes.get(limit) ?? currentBytes, currentBytes);
    this.#baseBytes.set(limit, baseBytes);
    return baseBytes + Math.max(baseBytes * ALLOWANCE_RATIO, Math.min(2 * baseBytes, SMALL_ALLOWANCE_BYTES));
  }

  /** Forgets the limits that are no longer exceeded. */
  tick(): void {
    for (const limit of this.#baseBytes.keys())
      if (this.#used(limit) <= limit.limit) this.#baseBytes.delete(limit);
  }
}

/** Reports whether all that a request adds is one claim, with a TTL, for an existing item. */
export function isQueueClaim(request: Proposal, changes: readonly Change[], usage: Store["usage"]): boolean {
  if (request.method === "V3") return false;
  const [claim, another] = changes.filter(({ op }) => op !== "delete");
  if (claim?.op !== "set" || another !== undefined) return false;
  const expires = isV2Request(request)
    ? request.expiration !== 0n
    : request.writes.some(({ op, ttl }) => op === "set" && ttl > 0);
  const item = claimedItem(claim.path, claim.value);
  if (!expires || item === null) return false;
  if (usage.at(item) !== null) return !isDeleted(item, changes);
  // Another consumer has completed the item, or this member lags. The transaction's own check then decides.
  return !isV2Request(request) && request.checks.some(({ path, exists }) => path === item && exists === true);
}

/**
 * Reports whether a file is a queue claim whose item still exists after the changes, and can be claimed
 * again.
 */
export function isRepeatableClaim(
  path: string,
  value: StoredValue | null,
  changes: readonly Change[],
  usage: Store["usage"],
): boolean {
  const item = claimedItem(path, value);
  return item !== null && usage.at(item) !== null && !isDeleted(item, changes);
}

function isDeleted(path: string, changes: readonly Change[]): boolean {
  return changes.some((change) => change.op === "delete" && isWithin(path, change.path));
}
