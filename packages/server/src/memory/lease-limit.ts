// Converts between the budget for keys and the number of leases. Only proposers check this limit, because members
// with different memory must apply a committed grant alike.

import { LEASES_RATIO } from "@kv/http/internal/memory";
import { LEASE_BYTES, LEASE_LIMITS, MANY_LEASES_LEVEL } from "@kv/store/internal";

/** Returns the most leases that a member grants, given the budget for keys. */
export function leaseLimit(keysBytes: number, featureLevel: number): number {
  const count = featureLevel < MANY_LEASES_LEVEL ? 0 : Math.floor((keysBytes * LEASES_RATIO) / LEASE_BYTES);
  return Math.max(LEASE_LIMITS.count, count);
}

/** Returns the smallest budget for keys that holds this data at feature level 3. `usedBytes` includes the leases. */
export function keysBytesFor(usedBytes: number, leaseCount: number): number {
  return Math.max(usedBytes, leaseCount < LEASE_LIMITS.count ? 0 : (leaseCount * LEASE_BYTES) / LEASES_RATIO);
}
