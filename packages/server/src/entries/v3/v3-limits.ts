// Validates a v3 transaction before it is executed or proposed. The order of the checks is etcd's, because it decides
// which error a client gets. Hot path.

import { textToBytes } from "@kv/store";
import {
  forEachTxn,
  MAX_PATH_DEPTH,
  pathOfKey,
  SortOrder,
  SortTarget,
  textOf,
  type FlatTxn,
  type RequestOp,
  type StoredValue,
} from "@kv/store/internal";
import { etcdV3Error, GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import { storePath } from "../v2/request.ts";
import { KEY_MAX_BYTES } from "../v2/validate-request.ts";
import { expandedPathBytes } from "../write-cost.ts";
import { checkOverlaps } from "./overlapping-writes.ts";
import type { DecodeLimits } from "./protobuf.ts";

/** The limits of a client's request. Only the member that receives the request checks them. */
export interface V3Limits extends DecodeLimits {
  /** The most comparisons, and operations per branch. A nested transaction gets what its parent leaves. */
  readonly operations: number;
  /** The most comparisons and operations in all nested transactions together. etcd has no such limit. */
  readonly totalOperations: number;
  /** The most bytes of keys and values in a request that writes. */
  readonly writeBytes: number;
  /** The largest gRPC message, and the largest JSON body. */
  readonly messageBytes: number;
  readonly jsonBytes: number;
}

/** The most levels below a transaction. No setting raises it, because members limit the depth of a committed entry. */
const NESTING_MAX = 128;

const TOTAL_OPERATIONS_MIN = 4_096;

/** What a message may have in addition to `writeBytes`, as in etcd. */
const OVERHEAD_BYTES = 512 * 1024;

/** Returns the limits for values of `--max-txn-ops` and `--max-request-bytes`. */
export function v3Limits(operations: number, writeBytes: number): V3Limits {
  const totalOperations = Math.max(TOTAL_OPERATIONS_MIN, 3 * operations);
  const messageBytes = writeBytes + OVERHEAD_BYTES;
  return {
    operations,
    totalOperations,
    writeBytes,
    messageBytes,
    jsonBytes: Math.ceil(1.5 * messageBytes), // base64 takes four bytes for three
    // These exceed what a valid transaction needs, so that a larger one gets etcd's error.
    depth: 4 * NESTING_MAX,
    items: 2 * (totalOperations + TOTAL_OPERATIONS_MIN),
  };
}

/** etcd's defaults. */
export const DEFAULT_LIMITS: V3Limits = v3Limits(128, 1.5 * 1024 * 1024);

/**
 * The longest key that fits into a request by default. No setting raises it, because each member splits a key at its
 * slashes, which takes many times its size.
 */
const KEY_MAX_UNITS = 0.75 * DEFAULT_LIMITS.jsonBytes;

/** The longest TTL of a lease, and the shortest that is granted, in seconds. */
export const LEASE_TTL = { min: 2, max: 9_000_000_000 } as const;

/** @throws {V3Error} If a transaction is invalid. */
export function checkTxn(txn: FlatTxn, limits: V3Limits): void {
  checkOperations(txn, limits.operations, { left: limits.totalOperations }, 0);
  for (const branch of [txn.success, txn.failure])
    if (branch.length > 1 || branch[0]?.requestTxn) checkOverlaps(branch);
}

/** @throws {V3Error} If a valid transaction is too large for the raft log, or a key is too deep for the tree. */
export function checkWriteSize(txn: FlatTxn, { writeBytes, totalOperations }: V3Limits): void {
  const texts: StoredValue[] = [];
  let pathBytes = 0;
  let longestBytes = 0;
  forEachTxn(txn, ({ compare, success, failure }) => {
    for (const { key, rangeEnd, value } of compare) texts.push(key, rangeEnd, value);
    for (const { requestPut: put, requestRange, requestDeleteRange } of [...success, ...failure]) {
      const range = requestRange ?? requestDeleteRange;
      if (range !== undefined) texts.push(range.key, range.rangeEnd);
      if (put === undefined) continue;
      texts.push(put.key, put.value);
      const sizeBytes = expandedPathBytes(checkedPathOf(put.key));
      pathBytes += sizeBytes;
      longestBytes = Math.max(longestBytes, sizeBytes);
    }
  });
  // A UTF-16 unit stands for one to three bytes.
  const mayExceed = 3 * texts.reduce((sum, { length }) => sum + length, 0) > writeBytes;
  if (mayExceed && texts.reduce((sum, text) => sum + byteLengthOf(text), 0) > writeBytes)
    throw etcdV3Error("too-large");
  const pathsMaxBytes =
    KEY_MAX_BYTES * (longestBytes > KEY_MAX_BYTES ? 1 : totalOperations / TOTAL_OPERATIONS_MIN);
  if (pathBytes > pathsMaxBytes) throw tooDeep(`the paths of all levels exceed ${pathsMaxBytes} bytes`);
}

/** Returns the store path of a key. One level is left for `~value`, so that the v2 API can still address the file. */
export function checkedPathOf(key: string): string {
  const levelsMax = MAX_PATH_DEPTH - 3;
  if (key.length >= levelsMax && key.split("/", levelsMax + 2).length > levelsMax + 1)
    throw tooDeep(`it has more than ${levelsMax} slashes`);
  return storePath(pathOfKey(key));
}

function tooDeep(reason: string): V3Error {
  return new V3Error(GrpcStatus.InvalidArgument, `kv: the key is too deep: ${reason}`);
}

function byteLengthOf(value: StoredValue): number {
  if (typeof value !== "string" && value.isBytes) return value.content.length;
  const text = textOf(value);
  return text.isWellFormed() ? Buffer.byteLength(text) : textToBytes(text).length;
}

function checkOperations(
  { compare, success, failure }: FlatTxn,
  limit: number,
  total: { left: number },
  depth: number,
): void {
  const count = Math.max(compare.length, success.length, failure.length);
  total.left -= compare.length + success.length + failure.length;
  if (count > limit || total.left < 0 || depth > NESTING_MAX) throw etcdV3Error("too-many-operations");
  for (const range of compare) checkKey(range);
  for (const operation of failure.length === 0 ? success : [...success, ...failure]) {
    checkOperation(operation);
    if (operation.requestTxn !== undefined)
      checkOperations(operation.requestTxn, limit - count, total, depth + 1);
  }
}

function checkOperation({
  requestRange: range,
  requestPut: put,
  requestDeleteRange,
  requestTxn,
}: RequestOp): void {
  if (Number(!!range) + Number(!!put) + Number(!!requestDeleteRange) + Number(!!requestTxn) !== 1)
    throw etcdV3Error("key-not-found");
  const target = range ?? put ?? requestDeleteRange;
  if (target !== undefined) checkKey(target);
  if (put?.ignoreValue === true && put.value !== "") throw etcdV3Error("value-provided");
  if (put?.ignoreLease === true && put.lease !== null) throw etcdV3Error("lease-provided");
  if (range === undefined) return;
  const { sortOrder, sortTarget } = range;
  if (Math.min(sortOrder, sortTarget) < 0 || sortOrder > SortOrder.DESCEND || sortTarget > SortTarget.VALUE)
    throw etcdV3Error("invalid-sort");
}

function checkKey({ key, rangeEnd = "" }: { readonly key: string; readonly rangeEnd?: string }): void {
  if (key === "") throw etcdV3Error("empty-key");
  if (Math.max(key.length, rangeEnd.length) > KEY_MAX_UNITS) throw etcdV3Error("too-large");
}
