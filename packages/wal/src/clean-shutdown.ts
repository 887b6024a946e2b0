// The clean-shutdown marker is a final copy of the hard state whose last varint has one redundant byte. No
// other writer produces this encoding, and every reader, including etcd, decodes it as an ordinary hard
// state. The marker cannot go stale: opening the WAL truncates it before the first write, and it counts only
// as the last record.

import { encodeHardState } from "@kv/raft/codec";
import type { HardState } from "@kv/raft";

const MORE_FOLLOWS = 0x80;

/** Encodes the data of the clean-shutdown record. */
export function encodeCleanMarker(state: HardState): Uint8Array {
  const data = encodeHardState(state);
  const marked = new Uint8Array(data.length + 1);
  marked.set(data);
  marked[data.length - 1]! |= MORE_FOLLOWS;
  return marked;
}

/**
 * Reports whether the hard state in `bytes[start, end)` is the marker: its last varint ends in a zero byte.
 */
export function isCleanMarker(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > 1 && bytes[end - 1] === 0 && bytes[end - 2]! >= MORE_FOLLOWS;
}
