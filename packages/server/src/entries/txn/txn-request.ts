// The TXN request, which carries a transaction or lease operations through the raft log. It is not a `Request`,
// because the v2 API and its implementations never see it.

import type { Lease, LeaseFailure, StoreEvent, Transaction, TxnResult } from "@kv/store";
import type { OnceTag } from "../once/once-tag.ts";

/** The longest TTL of a key in a transaction, in seconds: 68 years. It keeps expirations within 64-bit nanoseconds. */
export const KEY_TTL_MAX: number = 2 ** 31 - 1;

/** An operation on a lease. */
export interface LeaseOp {
  readonly op: "grant" | "renew" | "revoke";
  readonly lease: string;
  /** The TTL of a grant in seconds, otherwise 0. */
  readonly ttl: number;
  /** For a grant, the new owner. Otherwise the user who must be allowed to use the lease. Null for none. */
  readonly owner: string | null;
}

/** A TXN request. `reads` is replicated only in `once`. Otherwise only the proposer executes them. */
export interface TxnRequest extends Transaction {
  readonly method: "TXN";
  /** The unsigned halves of the 64-bit ID. 0 until the request is proposed. */
  idHigh: number;
  idLow: number;
  time: bigint;
  /** Applied before the transaction. Each succeeds or fails on its own, so that renewals can share an entry. */
  readonly leaseOps: readonly LeaseOp[];
  /** Set if the request belongs to a write with an ID. @internal */
  once?: OnceTag;
}

/** The result of an applied TXN request. */
export interface TxnOutcome {
  readonly txn: TxnResult;
  /** One element per lease operation. */
  readonly leases: readonly (Lease | LeaseFailure)[];
  /** The event of a successful transaction that reads and sets one key. */
  readonly event?: StoreEvent | undefined;
  /** The files that a revocation deleted. */
  readonly revokedPaths?: readonly string[] | undefined;
}

/** Creates a TXN request. Omitted parts are empty. */
export function newTxnRequest(parts: Partial<Transaction & Pick<TxnRequest, "leaseOps">>): TxnRequest {
  const { time = 0n, checks = [], reads = [], writes = [], leaseOps = [] } = parts;
  return { method: "TXN", idHigh: 0, idLow: 0, time, checks, reads, writes, leaseOps };
}
