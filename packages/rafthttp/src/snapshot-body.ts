// Encodes a message as a request body without copying its large fields. A snapshot is streamed from memory or
// from its file, possibly to several followers concurrently.

import { crc32 } from "node:zlib";
import type { Message, SnapshotSource } from "@kv/raft";
import { writeMessage, Writer } from "@kv/raft/internal";

/** The size of each write. Byte fields smaller than this are copied into a shared buffer. */
const SLICE_BYTES = 256 * 1024;

/** The last field of a snapshot for a kv member: the CRC-32 of all bytes before it. Earlier releases skip it. */
const CHECKSUM_FIELD = 1000;
/** Announces that field, because corruption could otherwise hide it. */
export const CHECKSUM_HEADER = "x-kv-checksum";
/** The encoded size of that field. */
export const CHECKSUM_BYTES = 7;

/** Encodes the checksum field. */
export function checksumField(crc: number): Uint8Array {
  const writer = new Writer(CHECKSUM_BYTES);
  writer.bytes(CHECKSUM_FIELD, Uint8Array.of(crc >>> 24, crc >>> 16, crc >>> 8, crc));
  return writer.view();
}

/** Passes an encoded message through, and appends the checksum field. */
export async function* withChecksum(
  slices: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  let crc = 0;
  for await (const slice of slices) {
    crc = crc32(slice, crc);
    yield slice;
  }
  yield checksumField(crc);
}

/**
 * Yields the bytes of `encodeMessage` in slices. Large slices are views of the message's own bytes. If the
 * snapshot data is unreadable or corrupt, it throws before the last slice.
 */
export async function* messageSlices(message: Message): AsyncGenerator<Uint8Array, void, undefined> {
  const writer = new ZeroCopyWriter();
  writeMessage(writer, message);
  for (const segment of writer.finish()) {
    if (segment instanceof Uint8Array) yield* slicesOf(segment);
    else for await (const part of segment.read()) yield* slicesOf(part);
  }
}

function* slicesOf(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let start = 0; start < bytes.length; start += SLICE_BYTES)
    yield bytes.subarray(start, start + SLICE_BYTES);
}

// A writer that keeps references to large byte fields and snapshot sources instead of copying them.
class ZeroCopyWriter extends Writer {
  readonly #segments: (Uint8Array | SnapshotSource)[] = [];

  override raw(value: Uint8Array): void {
    if (value.length < SLICE_BYTES) super.raw(value);
    else this.#segments.push(this.take(), value);
  }

  override source(source: SnapshotSource): void {
    this.#segments.push(this.take(), source);
  }

  finish(): readonly (Uint8Array | SnapshotSource)[] {
    this.#segments.push(this.take());
    return this.#segments;
  }
}
