// Computes varint sizes, so that a length prefix can be written before its content.

import type { NodeId } from "../types.ts";
import { nodeIdHigh, nodeIdLow } from "./node-id.ts";

const TWO_32 = 0x1_0000_0000;

/** Returns the varint size of a non-negative safe integer, excluding the tag. */
export function uint64Size(value: number): number {
  let size = 1;
  let limit = 128;
  while (value >= limit) {
    size++;
    limit *= 128;
  }
  return size;
}

/** Returns the varint size of a node ID, excluding the tag. */
export function nodeIdSize(id: NodeId): number {
  const high = nodeIdHigh(id);
  if (high < 0x20_0000) return uint64Size(high * TWO_32 + nodeIdLow(id));
  return 4 + uint64Size(high * 16 + (nodeIdLow(id) >>> 28));
}

/**
 * Returns the size of a length-delimited field: a one-byte tag, the length prefix and `sizeBytes` of content.
 */
export function delimitedSize(sizeBytes: number): number {
  return 1 + uint64Size(sizeBytes) + sizeBytes;
}
