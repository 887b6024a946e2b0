// Encodes records into frames and maintains the rolling CRC. One buffer is reused for every batch. Frames are
// not padded, because etcd 2.x rejects padding.
//
//   record length (8 bytes, little-endian) | record: type, crc, data

import { EntryType } from "@kv/raft";
import { delimitedSize, uint64Size, writeEntry, writeHardState, Writer } from "@kv/raft/internal";
import type { Entry, HardState } from "@kv/raft";
import { encodeCleanMarker } from "./clean-shutdown.ts";
import { crc32c } from "./crc32c.ts";
import { encodeFormat, encodeSnapshotPosition, RecordType } from "./record.ts";
import type { SnapshotPosition } from "./record.ts";

/** The initial buffer size, which fits a typical batch. */
const BATCH_SIZE_BYTES = 64 * 1024;
/** A buffer that grows beyond this size is discarded after use. */
const KEPT_SIZE_BYTES = 4 * 1024 * 1024;

/** An upper bound on a frame's size without its entry's data, and on that of a hard state. */
const FRAME_OVERHEAD_BYTES = 96;

const NO_BYTES = new Uint8Array(0);

/** The size of the length field that precedes each record. */
export const LENGTH_FIELD_BYTES = 8;

/** Buffers the frames of one batch. `take` returns a view that the next `put…` call overwrites. */
export class Encoder {
  #frames = new Writer(BATCH_SIZE_BYTES);
  #data = new Writer(BATCH_SIZE_BYTES);
  readonly #lengthField = new Uint8Array(LENGTH_FIELD_BYTES);
  #crc: number;

  /** @param crc The current rolling CRC; 0 for a new WAL. */
  constructor(crc: number) {
    this.#crc = crc;
  }

  /** The rolling CRC of all records encoded so far. */
  get crc(): number {
    return this.#crc;
  }

  /** Whether `take` would return nothing. */
  get isEmpty(): boolean {
    return this.#frames.length === 0;
  }

  /** Encodes the first record of a segment, which carries the CRC over from the previous segment. */
  putCrc(): void {
    this.#putLength(3 + uint64Size(this.#crc));
    this.#frames.uint64(1, RecordType.Crc);
    this.#frames.uint64(2, this.#crc);
  }

  putMetadata(metadata: Uint8Array): void {
    this.putRecord(RecordType.Metadata, metadata);
  }

  /** Encodes a format record, unless `format` is etcd's. */
  putFormat(format: number): void {
    if (format > 1) this.putRecord(RecordType.Format, encodeFormat(format));
  }

  /** Encodes a sync marker. `batchOffset` is the position in the segment at which this batch will be written. */
  putSyncMarker(format: number, batchOffset: number): void {
    this.#data.reset();
    this.#data.uint64(1, format);
    this.#data.uint64(2, batchOffset + this.#frames.length);
    this.putRecord(RecordType.Format, this.#data.view());
  }

  /** Grows the buffer once. Doubling it would allocate and copy a large batch several times. */
  putEntries(entries: readonly Entry[]): void {
    let sizeBytes = 0;
    for (const { data } of entries) sizeBytes += FRAME_OVERHEAD_BYTES + (data?.length ?? 0);
    this.#frames.reserve(FRAME_OVERHEAD_BYTES + sizeBytes); // a hard state may follow
    for (const entry of entries) this.putEntry(entry);
  }

  putEntry(entry: Entry): void {
    this.#data.reset();
    // Always write the data field. Without it, the entry that leaves a joint configuration encodes to the
    // same bytes as a hard state of term 2.
    const isBare = entry.data === null && entry.type === EntryType.ConfChangeV2;
    writeEntry(this.#data, isBare ? { ...entry, data: NO_BYTES } : entry);
    this.putRecord(RecordType.Entry, this.#data.view());
  }

  putState(state: HardState): void {
    this.#data.reset();
    writeHardState(this.#data, state);
    this.putRecord(RecordType.State, this.#data.view());
  }

  /** Encodes the clean-shutdown marker. */
  putCleanMarker(state: HardState): void {
    this.putRecord(RecordType.State, encodeCleanMarker(state));
  }

  putSnapshotPosition(at: SnapshotPosition): void {
    this.putRecord(RecordType.Snapshot, encodeSnapshotPosition(at));
  }

  /** Returns the frames encoded since the last call. The view is valid until the next `put…` call. */
  take(): Uint8Array {
    const bytes = this.#frames.view();
    this.#frames.reset();
    if (bytes.length > KEPT_SIZE_BYTES) {
      this.#frames = new Writer(BATCH_SIZE_BYTES);
      this.#data = new Writer(BATCH_SIZE_BYTES);
    }
    return bytes;
  }

  /** Encodes a record of any type with the given data. */
  putRecord(type: RecordType, data: Uint8Array): void {
    const crc = crc32c(data, this.#crc);
    this.#crc = crc;
    this.#putLength(3 + uint64Size(crc) + delimitedSize(data.length));
    this.#frames.uint64(1, type);
    this.#frames.uint64(2, crc);
    this.#frames.bytes(3, data);
  }

  #putLength(sizeBytes: number): void {
    const field = this.#lengthField;
    field[0] = sizeBytes;
    field[1] = sizeBytes >>> 8;
    field[2] = sizeBytes >>> 16;
    field[3] = sizeBytes >>> 24;
    this.#frames.raw(field);
  }
}
