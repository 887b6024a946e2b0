// The requests and results of the flat key space. They have the fields of etcd's v3 messages. Keys and values are byte
// strings (see @kv/shared/byte-strings), and a lease is its 16 hex digits or null.

import type { StoredValue } from "../binary-value.ts";
import type { Revisions } from "../key-space/revisions.ts";

export interface KeyValue extends Revisions {
  readonly key: string;
  readonly value: StoredValue;
  readonly lease: string | null;
}

/** The keys from `key` up to but not including `rangeEnd`. An end of "" selects `key` alone, and "\0" has no limit. */
export interface KeyRange {
  readonly key: string;
  readonly rangeEnd: string;
}

export const SortOrder = { NONE: 0, ASCEND: 1, DESCEND: 2 } as const;
export const SortTarget = { KEY: 0, VERSION: 1, CREATE: 2, MOD: 3, VALUE: 4 } as const;
export const CompareResult = { EQUAL: 0, GREATER: 1, LESS: 2, NOT_EQUAL: 3 } as const;
export const CompareTarget = { VERSION: 0, CREATE: 1, MOD: 2, VALUE: 3, LEASE: 4 } as const;

/** A limit, a revision or a bound of 0 means none. */
export interface RangeRequest extends KeyRange {
  readonly limit: number;
  readonly revision: number;
  readonly sortOrder: number;
  readonly sortTarget: number;
  /** The store ignores it, because it always reads its own state. */
  readonly serializable: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
  readonly minModRevision: number;
  readonly maxModRevision: number;
  readonly minCreateRevision: number;
  readonly maxCreateRevision: number;
}

/** Limits what a write does to the ancestors of its keys. */
export interface Confined {
  /**
   * The number of leading names in the keys' paths that the caller may not write. A file at such a path is not moved,
   * and an empty directory is not removed. Default: 0.
   */
  readonly keptDepth?: number;
}

export interface PutRequest extends Confined {
  readonly key: string;
  readonly value: StoredValue;
  readonly lease: string | null;
  readonly prevKv: boolean;
  readonly ignoreValue: boolean;
  readonly ignoreLease: boolean;
}

export interface DeleteRangeRequest extends KeyRange, Confined {
  readonly prevKv: boolean;
}

/** A condition on every key of a range. Only the operand that `target` names is used. */
export interface Compare extends KeyRange {
  readonly result: number;
  readonly target: number;
  readonly version: number;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly value: StoredValue;
  readonly lease: string | null;
}

/** Exactly one field is set. */
export interface RequestOp {
  readonly requestRange?: RangeRequest | undefined;
  readonly requestPut?: PutRequest | undefined;
  readonly requestDeleteRange?: DeleteRangeRequest | undefined;
  readonly requestTxn?: FlatTxn | undefined;
}

export interface FlatTxn {
  readonly compare: readonly Compare[];
  readonly success: readonly RequestOp[];
  readonly failure: readonly RequestOp[];
}

export interface Header {
  readonly revision: number;
}

export interface RangeResponse {
  readonly header: Header;
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly count: number;
}

export interface PutResponse {
  readonly header: Header;
  readonly prevKv: KeyValue | undefined;
}

export interface DeleteRangeResponse {
  readonly header: Header;
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

export interface ResponseOp {
  readonly responseRange?: RangeResponse | undefined;
  readonly responsePut?: PutResponse | undefined;
  readonly responseDeleteRange?: DeleteRangeResponse | undefined;
  readonly responseTxn?: FlatTxnResponse | undefined;
}

export interface FlatTxnResponse {
  /** As in etcd, the revision of a nested transaction is 0. */
  readonly header: Header;
  readonly succeeded: boolean;
  readonly responses: readonly ResponseOp[];
  /** Set if the writes were applied, but results were left out. */
  readonly isPartial?: true;
}

/** Why a request had no effect. `move-denied` means that a put would have to move a file within its `keptDepth`. */
export type FlatFailure =
  | "key-not-found"
  | "lease-not-found"
  | "compacted"
  | "future-revision"
  | "result-too-large"
  | "move-denied";

/** Calls `visit` for a transaction and for each one that is nested in either branch. */
export function forEachTxn(txn: FlatTxn, visit: (txn: FlatTxn) => void): void {
  visit(txn);
  for (const { requestTxn } of txn.success) if (requestTxn !== undefined) forEachTxn(requestTxn, visit);
  for (const { requestTxn } of txn.failure) if (requestTxn !== undefined) forEachTxn(requestTxn, visit);
}

/** Returns the operations of both branches, including those of nested transactions. */
export function operationsOf(txn: FlatTxn): readonly RequestOp[] {
  if (txn.failure.length === 0 && txn.success.every(({ requestTxn }) => requestTxn === undefined))
    return txn.success;
  const operations: RequestOp[] = [];
  forEachTxn(txn, ({ success, failure }) => operations.push(...success, ...failure));
  return operations;
}

/** Reports whether either branch has a put or a delete. */
export function mayWrite(txn: FlatTxn): boolean {
  return operationsOf(txn).some((op) => op.requestPut !== undefined || op.requestDeleteRange !== undefined);
}
