// The snapshot file format. The CRC and both lengths precede the data they describe. To stream the state, the
// writer reserves a fixed-size header of padded varints, which etcd accepts, and fills it in last.
//
//   crc | length of the rest | length of the state | state, in chunks | metadata
//   '---------- header, 18 bytes ------------------'
//                              '-------------- covered by the crc --------------'
//
// From 32 GiB on, the two lengths take the whole header, and the CRC field follows the metadata.

import { decodeSnapshot, encodeSnapshot } from "@kv/raft/codec";
import { Reader } from "@kv/raft/internal";
import type { Snapshot, SnapshotMeta } from "@kv/raft";
import { combineCrc32c, crc32c } from "../crc32c.ts";

const CRC_TAG = 0x08;
const CONTENT_TAG = 0x12;
const STATE_TAG = 0x0a;
const VARINT_BYTES = 5;
const FIELD_BYTES = 1 + VARINT_BYTES;

/** The size of the header that precedes the state. */
export const HEAD_BYTES: number = 3 * FIELD_BYTES;
/** The size of the CRC field at the end of a wide file. */
export const TRAILER_BYTES: number = FIELD_BYTES;
/** The size of each length field of a wide file. */
const WIDE_FIELD_BYTES = HEAD_BYTES / 2;
/** The largest length that fits in a five-byte varint. */
const LENGTH_MAX_BYTES = 2 ** 35 - 1;

/** Encodes the metadata that follows the state. */
export function encodeSnapshotTail(meta: SnapshotMeta): Uint8Array {
  return encodeSnapshot({ meta, data: null });
}

/**
 * Encodes the file header, and the trailer, which is empty unless the file is wide.
 *
 * @param tail The bytes after the state. `crc` covers the state followed by the tail.
 */
export function encodeSnapshotFrame(
  stateBytes: number,
  tail: Uint8Array,
  crc: number,
  isWide: boolean = FIELD_BYTES + stateBytes + tail.length > LENGTH_MAX_BYTES,
): { readonly head: Uint8Array; readonly trailer: Uint8Array } {
  const followingBytes = stateBytes + tail.length;
  const fieldBytes = isWide ? WIDE_FIELD_BYTES : FIELD_BYTES;
  const state = encodeField(STATE_TAG, stateBytes, fieldBytes);
  const content = encodeField(CONTENT_TAG, fieldBytes + followingBytes, fieldBytes);
  const crcField = encodeCrc(combineCrc32c(crc32c(state, 0), crc, followingBytes));
  if (isWide) return { head: Buffer.concat([content, state]), trailer: crcField };
  return { head: Buffer.concat([crcField, content, state]), trailer: new Uint8Array() };
}

/** Encodes the CRC field. */
export function encodeCrc(crc: number): Uint8Array {
  return encodeField(CRC_TAG, crc, FIELD_BYTES);
}

/**
 * Reports whether a file has the fixed-size header of `Snapshotter`, which fsyncs before renaming. etcd
 * writes directly to the final name and uses minimal varints, which need a fifth byte only above 256 MB.
 */
export function wasSyncedFirst(bytes: Uint8Array): boolean {
  if (bytes[0] === CONTENT_TAG) return true;
  const length = bytes.subarray(FIELD_BYTES + 1, FIELD_BYTES + VARINT_BYTES);
  return bytes[FIELD_BYTES] === CONTENT_TAG && length.every((byte) => byte >= 0x80);
}

/** The offsets, lengths and checksum in a snapshot file's header. */
export interface SnapshotLayout {
  /** The CRC of the content, or null if it follows the content. */
  readonly crc: number | null;
  readonly contentStart: number;
  readonly contentBytes: number;
  readonly stateStart: number;
  readonly stateBytes: number;
}

/**
 * Parses the header of a file written by this package or by etcd. It needs at most `HEAD_BYTES` bytes.
 *
 * @throws {Error} If the bytes are not the header of a snapshot that has a state.
 */
export function readSnapshotLayout(start: Uint8Array): SnapshotLayout {
  const [crc, contentField] = start[0] === CONTENT_TAG ? [null, 0] : numberAfter(start, 0, CRC_TAG);
  const [contentBytes, contentStart] = numberAfter(start, contentField, CONTENT_TAG);
  const [stateBytes, stateStart] = numberAfter(start, contentStart, STATE_TAG);
  return { crc, contentStart, contentBytes, stateStart, stateBytes };
}

/** Decodes a tagged varint. Returns its value and the offset of the next field. */
function numberAfter(bytes: Uint8Array, offset: number, tag: number): [value: number, next: number] {
  if (bytes[offset] !== tag) throw new Error("the file does not begin like a snapshot");
  let value = 0;
  for (let i = 1; i < WIDE_FIELD_BYTES; i++) {
    const byte = bytes[offset + i] ?? 0;
    value += (byte & 127) * 128 ** (i - 1);
    if (byte < 128) return [value, offset + i + 1];
  }
  throw new Error("the file does not begin like a snapshot");
}

/**
 * Decodes a whole snapshot file. The snapshot's data is a view of `bytes`.
 *
 * @throws {Error} If the file is corrupt.
 */
export function decodeSnapshotFile(bytes: Uint8Array): Snapshot {
  const reader = new Reader(bytes);
  let crc = 0;
  let content: Uint8Array | null = null;
  while (reader.next()) {
    if (reader.field === 1) crc = reader.uint64();
    else if (reader.field === 2) content = reader.bytes();
    else reader.skip();
  }
  if (content === null || content.length === 0) throw new Error("the file holds no snapshot");
  const actual = crc32c(content, 0);
  if (actual !== crc) throw new Error(`the crc is ${actual.toString(16)}, the file says ${crc.toString(16)}`);
  return decodeSnapshot(content);
}

function encodeField(tag: number, value: number, sizeBytes: number): Uint8Array {
  const field = new Uint8Array(sizeBytes);
  field[0] = tag;
  let rest = value;
  for (let i = 1; i < sizeBytes - 1; i++) {
    field[i] = (rest % 128) | 128;
    rest = Math.floor(rest / 128);
  }
  field[sizeBytes - 1] = rest;
  return field;
}
