// Decides what a v3 caller learns about another user's lease. /kv/ reports such a lease as missing, but a v3 client would
// conclude that it has expired, and that its holder's lock is free.

import type { Lease } from "@kv/store";
import { isV3Lease } from "@kv/store/internal";
import { isPermitted } from "../../auth/access/identity.ts";
import { etcdV3Error } from "../../errors/v3-error.ts";
import { leasedKey } from "../../streams/node-json.ts";
import { isShared, leaseUserOf, mayReadLeased } from "../call/lease-access.ts";
import type { V3Call } from "./call.ts";
import { v3ErrorOf } from "./errors.ts";
import type { V3Deps } from "./method.ts";

/** Reports whether this member knows a lease, and the caller may use it as its owner does. */
export function isOwnLease({ caller }: V3Call, id: string | null, { leases }: V3Deps): boolean {
  const lease = leases.local.get(id ?? "", null);
  if (lease === null) return false;
  return isShared(lease) || leases.local.get(lease.id, leaseUserOf(caller.identity)) !== null;
}

/** @throws {EtcdError} 110 unless the caller may hold a lease of its own. */
export function requireHolder({ caller, isGuest }: V3Call, { readersHoldLeases }: V3Deps): void {
  caller.requireAny("write", readersHoldLeases === true && !isGuest ? "read" : "write");
}

/**
 * Returns a lease, or null if it does not exist. For another user's lease, the caller must then check its keys.
 *
 * @throws {V3Error} If the lease is another user's, and is from /kv/ or the caller is a guest.
 */
export function visibleLease(call: V3Call, id: string | null, deps: V3Deps): Lease | null {
  const lease = deps.leases.local.get(id ?? "", null);
  if (lease === null || isOwnLease(call, id, deps) || (isV3Lease(lease) && !call.isGuest)) return lease;
  throw etcdV3Error("permission-denied");
}

/** Checks that the caller may read each key of another user's lease. Unless they are listed, it may also write it. */
export function* authorizeInspection(
  { caller }: V3Call,
  id: string,
  isListed: boolean,
  { leases }: V3Deps,
): Generator<void, void, void> {
  caller.requireAny("read", "write");
  for (const path of leases.local.pathsOf(id, 0)) {
    if (path === null) yield;
    if (path === null || mayReadLeased(caller.identity, path)) continue;
    const access = { key: leasedKey(path), isWrite: false, recursive: false };
    if (isListed || !isPermitted(caller.identity, { ...access, isWrite: true })) caller.deny(access);
  }
}

/** Returns the error to report for a call with these leases: a denial if it has failed for another user's lease. */
export function leaseFailureOf(error: unknown, call: V3Call, ids: readonly string[], deps: V3Deps): unknown {
  // Before a write is proposed, only `authorizeGuest` reports a lease without an owner as missing.
  const isForeign = (id: string): boolean =>
    deps.leases.local.get(id, null) !== null && (!call.isWrite || !isOwnLease(call, id, deps));
  return v3ErrorOf(error)?.code === "lease-not-found" && ids.some(isForeign)
    ? etcdV3Error("permission-denied")
    : error;
}
