// The snapshot file format. The CRC and both lengths precede the data they describe. To stream the state, the
// writer reserves a fixed-size header of padded varints, which etcd accepts, and fills it in last.
//
//   crc | length of the rest | length of the state | state, in chunks | metadata
//   '---------- header, 18 bytes ------------------'
//                              '-------------- covered by the crc --------------'

import { decodeSnapshot, encodeSnapshot, Reader } from "@kv/raft/codec";
import type { Snapshot, SnapshotMeta } from "@kv/raft";
import { combineCrc32c, crc32c } from "../crc32c.ts";

const CRC_TAG = 0x08;
const CONTENT_TAG = 0x12;
const STATE_TAG = 0x0a;
const VARINT_BYTES = 5;
const FIELD_BYTES = 1 + VARINT_BYTES;

/** The size of the header that precedes the state. */
export const HEAD_BYTES: number = 3 * FIELD_BYTES;
/** The largest length that fits in a five-byte varint. */
const LENGTH_MAX_BYTES = 2 ** 35 - 1;

/** Encodes the metadata that follows the state. */
export function encodeSnapshotTail(meta: SnapshotMeta): Uint8Array {
  return encodeSnapshot({ meta, data: null });
}

/**
 * Encodes the file header.
 *
 * @param tail The bytes after the state. `crc` covers the state followed by the tail.
 */
export function encodeSnapshotHead(stateBytes: number, tail: Uint8Array, crc: number): Uint8Array {
  const followingBytes = stateBytes + tail.length;
  if (FIELD_BYTES + followingBytes > LENGTH_MAX_BYTES)
    throw new RangeError("the snapshot is larger than 32 GiB");
  const head = new Uint8Array(HEAD_BYTES);
  putField(head, 2 * FIELD_BYTES, STATE_TAG, stateBytes);
  const headCrc = crc32c(head.subarray(2 * FIELD_BYTES), 0);
  putField(head, 0, CRC_TAG, combineCrc32c(headCrc, crc, followingBytes));
  putField(head, FIELD_BYTES, CONTENT_TAG, FIELD_BYTES + followingBytes);
  return head;
}

/**
 * Reports whether a file has the fixed-size header of `Snapshotter`, which fsyncs before renaming. etcd
 * writes directly to the final name and uses minimal varints, which need a fifth byte only above 256 MB.
 */
export function wasSyncedFirst(bytes: Uint8Array): boolean {
  const length = bytes.subarray(FIELD_BYTES + 1, FIELD_BYTES + VARINT_BYTES);
  return bytes[FIELD_BYTES] === CONTENT_TAG && length.every((byte) => byte >= 0x80);
}

/** The offsets, lengths and checksum in a snapshot file's header. */
export interface SnapshotLayout {
  /** The CRC of everything from `contentStart` to the end of the file. */
  readonly crc: number;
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
  const [crc, contentField] = numberAfter(start, 0, CRC_TAG);
  const [contentBytes, contentStart] = numberAfter(start, contentField, CONTENT_TAG);
  const [stateBytes, stateStart] = numberAfter(start, contentStart, STATE_TAG);
  return { crc, contentStart, contentBytes, stateStart, stateBytes };
}

/** Decodes a tagged varint. Returns its value and the offset of the next field. */
function numberAfter(bytes: Uint8Array, offset: number, tag: number): [value: number, next: number] {
  if (bytes[offset] !== tag) throw new Error("the file does not begin like a snapshot");
  let value = 0;
  for (let i = 1; i <= VARINT_BYTES; i++) {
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

function putField(target: Uint8Array, start: number, tag: number, value: number): void {
  target[start] = tag;
  let rest = value;
  for (let i = 1; i < VARINT_BYTES; i++) {
    target[start + i] = (rest % 128) | 128;
    rest = Math.floor(rest / 128);
  }
  target[start + VARINT_BYTES] = rest;
}
