// Recognizes the claims of @kv/client's queue, which pass a full quota because a consumer must claim an item before it
// can delete it. The allowance is one small, expiring key per existing item. A fixed number of bytes above the limit
// would not do, because an overshoot or a lowered quota can put the usage any distance above it.

import type { Store } from "@kv/store";
import { isV2Request, type Proposal } from "../entries/kinds.ts";
import { changesOf } from "./subtree-growth.ts";

const CLAIM_SUFFIX = /\/claims\/(\d+)$/;

/** A claim's value is a UUID. */
const VALUE_MAX_UNITS = 64;

/** Reports whether all that a request adds is `QUEUE/claims/N`, with a TTL, for an existing `QUEUE/items/N`. */
export function isQueueClaim(request: Proposal, usage: Store["usage"]): boolean {
  const [claim, another] = changesOf(request).filter(({ op }) => op !== "delete");
  if (claim?.op !== "set" || another !== undefined) return false;
  if (claim.value === null || claim.value.length > VALUE_MAX_UNITS) return false;
  const expires = isV2Request(request)
    ? request.expiration !== 0n
    : request.writes.some(({ op, ttl }) => op === "set" && ttl > 0);
  if (!expires || !CLAIM_SUFFIX.test(claim.path)) return false;
  const item = claim.path.replace(CLAIM_SUFFIX, "/items/$1");
  if (usage.at(item) !== null) return true;
  // Another consumer has completed the item, or this member lags. The transaction's own check then decides.
  return !isV2Request(request) && request.checks.some(({ path, exists }) => path === item && exists === true);
}
