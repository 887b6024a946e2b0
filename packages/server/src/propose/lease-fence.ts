// Keeps new keys off a lease between the permission check of a revocation and its commit.
//
// A revocation entry is unconditional, so it would also delete a key that was attached after the check. The
// revoking member therefore first commits a fence, which is a key outside the clients' namespace. While auth is
// enabled, each transaction that attaches a key carries a check that the fence does not exist.

import type { TxnCheck, TxnResult, TxnWrite } from "@kv/store";
import { LEASE_FENCE_PREFIX } from "../entries/auth-paths.ts";

/** A fence expires in case its member crashes. The TTL far exceeds the time for which a proposal is retried. */
const FENCE_TTL_SECONDS = 120;

/** Returns the write that sets or removes a lease's fence. */
export function fenceWrite(op: "set" | "delete", id: string): TxnWrite {
  const ttl = op === "set" ? FENCE_TTL_SECONDS : 0;
  return { op, path: fencePath(id), value: "", ttl, lease: null, owner: null, recursive: false };
}

/** Returns a check that the lease has the fence set at `modifiedIndex`, or no fence if that is null. */
export function fenceCheck(id: string, modifiedIndex: number | null): TxnCheck {
  return {
    path: fencePath(id),
    exists: modifiedIndex !== null,
    value: null,
    modifiedIndex,
    createdIndex: null,
  };
}

/** Returns the checks that no lease of `writes` has a fence. They go after the client's checks. */
export function fenceChecks(writes: readonly TxnWrite[]): TxnCheck[] {
  return leasesOf(writes).map((id) => fenceCheck(id, null));
}

/** Reports a failed fence check, which the client did not send, as a write whose lease does not exist. */
export function translateFenceFailure(
  result: TxnResult,
  checkCount: number,
  writes: readonly TxnWrite[],
): TxnResult {
  const { failure } = result;
  if (failure?.part !== "check" || failure.position < checkCount) return result;
  const id = leasesOf(writes)[failure.position - checkCount];
  const position = writes.findIndex(({ lease }) => lease === id);
  return { ...result, failure: { part: "write", position, reason: "lease-not-found" } };
}

function leasesOf(writes: readonly TxnWrite[]): string[] {
  return [...new Set(writes.flatMap(({ lease }) => lease ?? []))];
}

function fencePath(id: string): string {
  return LEASE_FENCE_PREFIX + id;
}
