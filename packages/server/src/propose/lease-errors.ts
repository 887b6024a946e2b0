// Converts the store's lease failures to API errors.

import { ErrorCode, EtcdError, type LeaseFailure } from "@kv/store";
import { LEASE_LIMITS } from "@kv/store/internal";
import { KvError, KvErrorCode } from "../errors/kv-error.ts";
import { markRejected } from "../errors/rejection.ts";

/** Returns the error for a failed operation on the lease `id`, at the store index `index`. */
export function leaseError(failure: LeaseFailure, id: string, index: number): EtcdError | KvError {
  if (failure === "lease-not-found") return new KvError(KvErrorCode.LeaseNotFound, id, index);
  if (failure === "lease-exists")
    return new EtcdError(ErrorCode.RaftInternal, "the random lease ID is in use; retry the grant", index);
  if (failure === "too-many-keys")
    return new KvError(
      KvErrorCode.LimitExceeded,
      `a lease can have at most ${LEASE_LIMITS.keys} keys`,
      index,
    );
  return tooManyLeases(LEASE_LIMITS.count, index);
}

/** Returns the error for a grant in a cluster that has `limit` leases. */
export function tooManyLeases(limit: number, index: number): KvError {
  const cause = `a cluster can have at most ${limit} leases`;
  return markRejected(new KvError(KvErrorCode.LimitExceeded, cause, index), "leases");
}
