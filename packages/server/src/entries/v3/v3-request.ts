// The V3 request, which carries a transaction or a lease grant of etcd's v3 API through the raft log. Renewals and
// revocations are TXN requests.

import type { Lease, TxnCheck } from "@kv/store";
import type { FlatFailure, FlatTxn, FlatTxnResponse } from "@kv/store/internal";

export interface V3Grant {
  readonly id: string | null;
  /** In seconds. */
  readonly ttl: number;
  /** See `Lease.floor`. */
  readonly floor: number;
}

/** A check of the admission gate: the store path must exist, and have `modifiedIndex` unless that is 0. */
export interface V3Guard {
  readonly path: string;
  readonly modifiedIndex: number;
}

/** Exactly one of `txn` and `grant` is set. */
export interface V3Body {
  readonly txn: FlatTxn | undefined;
  readonly grant: V3Grant | undefined;
  /** For a grant, the owner. Otherwise the user who must be allowed to use the leases of the puts; "" is a guest. */
  readonly user: { readonly name: string } | undefined;
  readonly guards: readonly V3Guard[];
}

export interface V3Request extends V3Body {
  readonly method: "V3";
  /** The unsigned halves of the 64-bit ID. 0 until the request is proposed. */
  idHigh: number;
  idLow: number;
}

/** The result of an applied V3 request. A string is the reason why it had no effect. */
export type V3Outcome =
  | FlatTxnResponse
  | { readonly lease: Lease; readonly revision: number }
  | FlatFailure
  | "lease-exists"
  | "guard-failed";

export function newV3Request({ txn, grant, user, guards = [] }: Partial<V3Body>): V3Request {
  return { method: "V3", idHigh: 0, idLow: 0, txn, grant, user, guards };
}

export function checkOf({ path, modifiedIndex }: V3Guard): TxnCheck {
  return { path, exists: true, value: null, modifiedIndex: modifiedIndex || null, createdIndex: null };
}
