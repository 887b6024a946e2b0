// The WAL record types and their payloads. See encoder.ts and decoder.ts for framing. The CRC covers
// only a record's data, so each payload's shape is validated to catch a bit flip in the record type.

import { decodeHardState } from "@kv/raft/codec";
import { readEntry, Reader, Writer } from "@kv/raft/internal";
import { EntryType, NONE } from "@kv/raft";
import type { Entry, HardState, NodeId } from "@kv/raft";

/** The record types and their on-disk values. etcd and older releases reject a WAL that has a `Format` record. */
export const RecordType = { Metadata: 1, Entry: 2, State: 3, Crc: 4, Snapshot: 5, Format: 100 } as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** Identifies the owner of a WAL. It is set at creation and repeated in every segment. */
export interface WalMetadata {
  readonly nodeId: NodeId;
  readonly clusterId: NodeId;
}

/** The index and term of the last entry that a snapshot covers. {0, 0} is the start of the log. */
export interface SnapshotPosition {
  readonly index: number;
  readonly term: number;
}

/** The position before the first entry. */
export const BEGINNING: SnapshotPosition = { index: 0, term: 0 };

const VARINT_TAGS = [0x08, 0x10, 0x18] as const;
const ENTRY_DATA_TAG = 0x22;

/** Encodes the data of a metadata record. */
export function encodeMetadata(metadata: WalMetadata): Uint8Array {
  const writer = new Writer();
  writer.nodeId(1, metadata.nodeId);
  writer.nodeId(2, metadata.clusterId);
  return writer.take();
}

/** Decodes the data of a metadata record, or returns null if it has the wrong shape. */
export function decodeMetadata(data: Uint8Array): WalMetadata | null {
  if (endOfVarintFields(data, 2) !== data.length) return null;
  const reader = new Reader(data);
  let nodeId = NONE;
  let clusterId = NONE;
  while (reader.next()) {
    if (reader.field === 1) nodeId = reader.nodeId();
    else clusterId = reader.nodeId();
  }
  return { nodeId, clusterId };
}

/** The newest data format that this release reads. Format 1 is etcd's, and has no format record. */
export const MAX_FORMAT = 5;

/** Encodes the data of a format record. */
export function encodeFormat(format: number): Uint8Array {
  const writer = new Writer();
  writer.uint64(1, format);
  return writer.take();
}

/** Decodes the data of a format record, or returns null if it has the wrong shape. Later fields are ignored. */
export function decodeFormat(data: Uint8Array): number | null {
  const reader = new Reader(data);
  const format = endOfVarintFields(data, 1) > 0 && reader.next() ? reader.uint64() : 0;
  return format > 1 ? format : null;
}

/** Encodes the data of a snapshot record. */
export function encodeSnapshotPosition(at: SnapshotPosition): Uint8Array {
  const writer = new Writer();
  writer.uint64(1, at.index);
  writer.uint64(2, at.term);
  return writer.take();
}

/**
 * Decodes the data of a snapshot record. Skips the membership that etcd 3.5 and later add, which the snapshot
 * file also has.
 *
 * @throws {Error} If the data is malformed.
 */
export function decodeSnapshotPosition(data: Uint8Array): SnapshotPosition {
  const reader = new Reader(data);
  let index = 0;
  let term = 0;
  while (reader.next()) {
    if (reader.field === 1) index = reader.uint64();
    else if (reader.field === 2) term = reader.uint64();
    else reader.skip();
  }
  return { index, term };
}

/**
 * Decodes the entry in `bytes[start, end)`, or returns null if it is invalid. The entry's data is a view of
 * `bytes`.
 */
export function decodeEntryRecord(
  bytes: Uint8Array,
  start: number = 0,
  end: number = bytes.length,
): Entry | null {
  // etcd 3.7 and later omit the type of a normal entry.
  const dataField = endOfVarintFields(bytes, 3, {
    skipped: bytes[start] === VARINT_TAGS[1] ? 1 : 0,
    start,
    end,
  });
  if (dataField < 0 || (dataField < end && bytes[dataField] !== ENTRY_DATA_TAG)) return null;
  const entry = readEntry(new Reader(bytes, start, end));
  return isValidEntry(entry) ? entry : null;
}

/**
 * Reports whether an entry is valid in a WAL. A new leader's first entry and the entry that leaves a joint
 * configuration have no data.
 */
export function isValidEntry({ type, term, index, data }: Entry): boolean {
  if (!(term >= 1 && index >= 1)) return false;
  if (type === EntryType.ConfChange) return data !== null;
  return type === EntryType.Normal || type === EntryType.ConfChangeV2;
}

/**
 * Decodes the data of a state record, or returns null if it is invalid. An empty hard state is never written.
 */
export function decodeStateRecord(data: Uint8Array): HardState | null {
  if (endOfVarintFields(data, 3) !== data.length) return null;
  const state = decodeHardState(data);
  return state.term === 0 ? null : state;
}

/** Returns the end of varint fields `skipped + 1` to `count`, or -1 unless each occurs once and in order. */
function endOfVarintFields(
  bytes: Uint8Array,
  count: number,
  { skipped, start, end } = { skipped: 0, start: 0, end: bytes.length },
): number {
  let at = start;
  for (let field = skipped; field < count; field++) {
    if (at >= end || bytes[at] !== VARINT_TAGS[field]) return -1;
    at++;
    while (at < end && bytes[at]! >= 128) at++;
    if (at >= end) return -1;
    at++;
  }
  return at;
}
