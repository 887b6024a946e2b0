// The V3 request, which carries a transaction or a lease grant of etcd's v3 API through the raft log. Renewals and
// revocations are TXN requests.

import type { Lease, Store, TxnCheck } from "@kv/store";
import {
  holdsCheck,
  type FlatFailure,
  type FlatTxn,
  type FlatTxnResponse,
  type PutRequest,
} from "@kv/store/internal";
import type { OnceTag } from "../once/once-tag.ts";

export interface V3Grant {
  readonly id: string | null;
  /** In seconds. */
  readonly ttl: number;
  /** See `Lease.keptDepth`. */
  readonly keptDepth: number;
}

/** The store path must exist, and have `modifiedIndex` unless that is 0. */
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
  /** Set if the request belongs to a write with an ID. @internal */
  once?: OnceTag;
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

/** Returns the put that is a request's only operation, if the request has no comparisons. */
export function solePutOf({ txn }: V3Request): PutRequest | undefined {
  if (txn === undefined || txn.compare.length + txn.failure.length > 0) return undefined;
  return txn.success.length === 1 ? txn.success[0]?.requestPut : undefined;
}

/**
 * Whether a request is certain to equal its decoded entry, so that its proposer may apply it without decoding. Text with
 * lone surrogates may decode to other text. shortcuts.test.ts checks this, because members would otherwise diverge.
 */
export function isVerbatim(request: V3Request): boolean {
  const put = solePutOf(request);
  if (put === undefined || put.lease !== null || request.user?.name.isWellFormed() === false) return false;
  if (!request.guards.every(({ path }) => path.isWellFormed())) return false;
  return put.key.isWellFormed() && (typeof put.value !== "string" || put.value.isWellFormed());
}

/** Reports whether all guards of a request hold. */
export function holdsGuards({ guards }: V3Request, store: Pick<Store, "peekNode">): boolean {
  return guards.every((guard) => holdsCheck(checkOf(guard), store.peekNode(guard.path)));
}

function checkOf({ path, modifiedIndex }: V3Guard): TxnCheck {
  return { path, exists: true, value: null, modifiedIndex: modifiedIndex || null, createdIndex: null };
}
