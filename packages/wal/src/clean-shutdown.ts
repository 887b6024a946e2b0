// How a log says that it was closed in good order: its last record is the last hard state once more,
// with the last number written longer than needed. No writer does that, and every reader, real etcd
// included, takes it for the hard state that it is. Opening the log cuts the mark off before anything
// is written, and what is written without being synced hides it, so it can never outlive its truth.

import { encodeHardState } from "@kv/raft/codec";
import type { HardState } from "@kv/raft";

const MORE_FOLLOWS = 0x80;

/** The data of the record that marks a clean stop. */
export function encodeCleanMark(state: HardState): Uint8Array {
  const data = encodeHardState(state);
  const marked = new Uint8Array(data.length + 1);
  marked.set(data);
  marked[data.length - 1]! |= MORE_FOLLOWS;
  return marked;
}

/** Whether the data of a hard state in `bytes[start, end)` is such a mark: its last number ends with a digit 0. */
export function isCleanMark(bytes: Uint8Array, start: number, end: number): boolean {
  return end - start > 1 && bytes[end - 1] === 0 && bytes[end - 2]! >= MORE_FOLLOWS;
}
