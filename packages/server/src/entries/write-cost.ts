// Estimates the memory that a write needs, before the write enters the raft log. Hot path.

import {
  DIRECTORY_BYTES,
  chunkEnd,
  FILE_BYTES,
  LEASE_BYTES,
  QUOTED_UNIT_MAX_BYTES,
  quoteJson,
  stringBytes,
} from "@kv/store";
import { LEASE_FENCE_PREFIX } from "./auth-paths.ts";
import type { Request } from "./v2/request.ts";
import type { TxnRequest } from "./txn/txn-request.ts";

/** The missing parent directories of a path this short cost a few KiB at most, and are not counted in advance. */
const SHORT_PATH_UNITS = 64;

/** Longer strings are scanned for characters that JSON escapes, in pieces of this size. */
const PIECE_UNITS = 64 * 1024;

/** Returns the memory that a write adds to the store if neither its key nor any parent directory exists. */
export function writeBytes({ path, val }: Pick<Request, "path" | "val">): number {
  const pathBytes = path.length <= SHORT_PATH_UNITS ? stringBytes(path) : expandedPathBytes(path);
  return FILE_BYTES + pathBytes + valueBytes(val);
}

/** Returns the memory that the grants and writes of a TXN request add, as `writeBytes` does. */
export function txnBytes({ writes, leaseOps }: TxnRequest): number {
  let sizeBytes = 0;
  for (const { op } of leaseOps) if (op === "grant") sizeBytes += LEASE_BYTES;
  // A lease fence is free, so that a full budget never rejects a revocation.
  for (const { op, path, value } of writes)
    if (op !== "delete" && !path.startsWith(LEASE_FENCE_PREFIX))
      sizeBytes += writeBytes({ path, val: value });
  return sizeBytes;
}

/**
 * Returns the memory that a value needs. A long value counts with its size in JSON if that is larger, because a member
 * holds the whole quoted value while it reads a snapshot or prints a response.
 */
export function valueBytes(value: string): number {
  const sizeBytes = stringBytes(value);
  return value.length <= QUOTED_UNIT_MAX_BYTES * PIECE_UNITS
    ? sizeBytes
    : Math.max(sizeBytes, quotedUnits(value));
}

/**
 * Returns the cost of a key and all its parent directories. It grows with depth times length, because snapshots and
 * recursive listings print the full path at every level.
 */
export function expandedPathBytes(path: string): number {
  let units = path.length;
  let directoryCount = 0;
  for (let slash = path.indexOf("/", 1); slash !== -1; slash = path.indexOf("/", slash + 1)) {
    units += slash;
    directoryCount++;
  }
  const bytesPerUnit =
    units <= PIECE_UNITS ? 1 : Math.max(stringBytes(path), quotedUnits(path)) / path.length;
  return directoryCount * DIRECTORY_BYTES + Math.ceil(units * bytesPerUnit);
}

function quotedUnits(text: string): number {
  let units = 0;
  for (let start = 0; start < text.length;) {
    const end = chunkEnd(text, start, PIECE_UNITS);
    units += quoteJson(text.slice(start, end)).length;
    start = end;
  }
  return units;
}
