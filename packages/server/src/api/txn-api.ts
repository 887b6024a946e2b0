// The part of the `Server` interface that serves transactions and leases.

import type { Lease, Leases, Transaction, TxnResult } from "@kv/store";
import type { RequestContext } from "./server-api.ts";

/** Executes transactions. Paths are store paths such as `/1/foo`; sanitize untrusted input, as for `Server.do`. */
export interface TxnService {
  /** Evaluates checks and reads on the local store. Await `Server.readBarrier` first for a linearizable result. */
  read(txn: Pick<Transaction, "checks" | "reads">): TxnResult;
  /**
   * Commits a transaction. A failed check or write is part of the result.
   *
   * @throws An error with an `errorCode`: 209 or 602 for an invalid transaction, 600 at feature level 0, or 300 on
   * timeout, shutdown or a full memory budget. After a timeout the transaction may still be applied, but only once.
   */
  commit(txn: Omit<Transaction, "time">, context?: RequestContext): Promise<TxnResult>;
}

/**
 * Manages leases. `user` is compared with the lease's owner, and null may use every lease.
 *
 * Promises reject with an error that has an `errorCode`: 601 if the lease does not exist or belongs to another user,
 * 602 if a limit is exceeded, 600 at feature level 0, or 300 as for a write.
 */
export interface LeaseService {
  /** The local store's leases. Await `Server.readBarrier` first for a linearizable result. */
  readonly local: Pick<Leases, "get" | "all" | "keysOf" | "keyCountOf" | "remainingSeconds"> & {
    /** @internal */
    readonly pathsOf: Leases["pathsOf"];
  };
  /** Creates a lease of `ttl` seconds with a random ID. If `owner` is null, every caller may use it. */
  grant(ttl: number, owner: string | null, context?: RequestContext): Promise<Lease>;
  /** Restarts a lease's TTL. The renewal may wait a few milliseconds to share a raft entry with others. */
  renew(id: string, user: string | null): Promise<Lease>;
  /**
   * Removes a lease and its keys. Resolves with the removed lease, the store index afterwards and the deleted paths.
   *
   * @param authorize Receives the paths to be deleted, and throws to keep the lease. While authentication is
   * enabled, no key can be attached after this call. It costs a second raft entry and two store indexes.
   */
  revoke(
    id: string,
    user: string | null,
    context?: RequestContext,
    authorize?: (paths: readonly string[]) => void,
  ): Promise<{ readonly lease: Lease; readonly index: number; readonly paths?: readonly string[] }>;
}

/** A lease's TTL and remaining time in seconds, and the store paths of its keys. */
export interface LeaseStatus {
  readonly ttl: number;
  readonly remaining: number;
  readonly paths: readonly string[];
}
