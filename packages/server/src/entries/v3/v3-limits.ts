// Validates a v3 transaction before it is executed or proposed. The order of the checks is etcd's, because it decides
// which error a client gets. Hot path.

import { MAX_PATH_DEPTH, textToBytes } from "@kv/store";
import {
  forEachTxn,
  includes,
  pathOfKey,
  SortOrder,
  SortTarget,
  textOf,
  type FlatTxn,
  type KeyRange,
  type RequestOp,
  type StoredValue,
} from "@kv/store/internal";
import { etcdV3Error, GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import { storePath } from "../v2/request.ts";
import { KEY_MAX_BYTES } from "../v2/validate-request.ts";
import { expandedPathBytes } from "../write-cost.ts";
import type { DecodeLimits } from "./protobuf.ts";

/** The most comparisons, and operations per branch. A nested transaction gets what its parent leaves. */
const OPERATIONS_MAX = 128;

/** The most comparisons and operations in all nested transactions together. etcd has no such limit. */
const TOTAL_OPERATIONS_MAX = 4_096;

/** The most bytes of keys and values in a request that writes. */
const WRITE_MAX_BYTES = 1.5 * 1024 * 1024;

/** The largest gRPC message that a client may send. */
export const MESSAGE_MAX_BYTES: number = 2 * 1024 * 1024;

/** The limits of a client's message. They exceed what a valid transaction needs, so that it gets etcd's error. */
export const REQUEST_LIMITS: DecodeLimits = { depth: 4 * OPERATIONS_MAX, items: 4 * TOTAL_OPERATIONS_MAX };

/** The longest TTL of a lease, and the shortest that is granted, in seconds. */
export const LEASE_TTL = { min: 2, max: 9_000_000_000 } as const;

/** @throws {V3Error} If a transaction is invalid. */
export function checkTxn(txn: FlatTxn): void {
  checkOperations(txn, OPERATIONS_MAX, { left: TOTAL_OPERATIONS_MAX });
  for (const branch of [txn.success, txn.failure])
    if (branch.length > 1 || branch[0]?.requestTxn) writesOf(branch);
}

/** @throws {V3Error} If a valid transaction is too large for the raft log, or a key is too deep for the tree. */
export function checkWriteSize(txn: FlatTxn): void {
  const texts: StoredValue[] = [];
  let pathBytes = 0;
  forEachTxn(txn, ({ compare, success, failure }) => {
    for (const { key, rangeEnd, value } of compare) texts.push(key, rangeEnd, value);
    for (const { requestPut: put, requestRange, requestDeleteRange } of [...success, ...failure]) {
      const range = requestRange ?? requestDeleteRange;
      if (range !== undefined) texts.push(range.key, range.rangeEnd);
      if (put === undefined) continue;
      texts.push(put.key, put.value);
      pathBytes += expandedPathBytes(checkedPathOf(put.key));
    }
  });
  // A UTF-16 unit stands for one to three bytes.
  const mayExceed = 3 * texts.reduce((sum, { length }) => sum + length, 0) > WRITE_MAX_BYTES;
  if (mayExceed && texts.reduce((sum, text) => sum + byteLengthOf(text), 0) > WRITE_MAX_BYTES)
    throw etcdV3Error("too-large");
  if (pathBytes > KEY_MAX_BYTES) throw tooDeep(`the paths of all levels exceed ${KEY_MAX_BYTES} bytes`);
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
): void {
  const count = Math.max(compare.length, success.length, failure.length);
  total.left -= compare.length + success.length + failure.length;
  if (count > limit || total.left < 0) throw etcdV3Error("too-many-operations");
  if (compare.some(({ key }) => key === "")) throw etcdV3Error("empty-key");
  for (const operation of failure.length === 0 ? success : [...success, ...failure]) {
    checkOperation(operation);
    if (operation.requestTxn !== undefined) checkOperations(operation.requestTxn, limit - count, total);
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
  if ((range ?? put ?? requestDeleteRange)?.key === "") throw etcdV3Error("empty-key");
  if (put?.ignoreValue === true && put.value !== "") throw etcdV3Error("value-provided");
  if (put?.ignoreLease === true && put.lease !== null) throw etcdV3Error("lease-provided");
  if (range === undefined) return;
  const { sortOrder, sortTarget } = range;
  if (Math.min(sortOrder, sortTarget) < 0 || sortOrder > SortOrder.DESCEND || sortTarget > SortTarget.VALUE)
    throw etcdV3Error("invalid-sort");
}

/**
 * Returns the keys that a branch may put and the ranges that it may delete.
 *
 * etcd misses two overlaps, and so does this: a delete without an end, and a delete in a nested transaction that
 * follows the nested put.
 *
 * @throws {V3Error} If a key may be put twice, or both put and deleted.
 */
function writesOf(branch: readonly RequestOp[]): { puts: Set<string>; deletes: KeyRange[] } {
  const puts = new Set<string>();
  const deletes: KeyRange[] = branch.flatMap(({ requestDeleteRange }) => requestDeleteRange ?? []);
  const addPut = (key: string): void => {
    const isDeleted = ({ key: from, rangeEnd: to }: KeyRange): boolean =>
      to === "" ? from === key : includes({ from, to }, key);
    if (puts.has(key) || deletes.some(isDeleted)) throw etcdV3Error("duplicate-key");
    puts.add(key);
  };
  for (const { requestTxn } of branch) {
    if (requestTxn === undefined) continue;
    const [success, failure] = [writesOf(requestTxn.success), writesOf(requestTxn.failure)];
    for (const key of new Set([...success.puts, ...failure.puts])) addPut(key);
    deletes.push(...success.deletes, ...failure.deletes);
  }
  for (const { requestPut } of branch) if (requestPut !== undefined) addPut(requestPut.key);
  return { puts, deletes };
}
