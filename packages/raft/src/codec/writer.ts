// Writes protobuf fields into a growable buffer. Varints use plain numbers, and 64-bit IDs use two 32-bit
// halves. The size of a nested message must be known in advance. Hot path.

import { RaftError } from "../errors.ts";
import type { NodeId, SnapshotSource } from "../types.ts";
import { nodeIdHigh, nodeIdLow } from "./node-id.ts";
import { TEXT_UNIT_MAX_BYTES, writeText } from "./text.ts";
import { uint64Size } from "./varint.ts";

const VARINT = 0;
const LENGTH_DELIMITED = 2;

const DEFAULT_SIZE_BYTES = 256;
/** The maximum size of a tag (field number below 2^29) plus a 64-bit varint. */
const SCALAR_MAX_BYTES = 15;
const TWO_32 = 0x1_0000_0000;
const TWO_28 = 0x1000_0000;
const INT64_MIN = -(1n << 63n);
const UINT64_MAX = (1n << 64n) - 1n;

/**
 * A protobuf encoder with a reusable buffer. Each method writes its field even if the value is zero; the
 * caller decides which fields to omit.
 *
 * `view` returns the output without copying it, and `take` returns a copy.
 */
export class Writer {
  #buffer: Uint8Array;
  #length = 0;

  /** @param sizeBytes The initial capacity. */
  constructor(sizeBytes: number = DEFAULT_SIZE_BYTES) {
    this.#buffer = new Uint8Array(sizeBytes + SCALAR_MAX_BYTES);
  }

  /** The number of bytes written since the last `reset` or `take`. */
  get length(): number {
    return this.#length;
  }

  /** Discards the output and keeps the buffer. */
  reset(): void {
    this.#length = 0;
  }

  /** Returns a view of the output, valid until the next write. */
  view(): Uint8Array {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Returns a copy of the output and resets the writer. */
  take(): Uint8Array {
    const bytes = this.#buffer.slice(0, this.#length);
    this.#length = 0;
    return bytes;
  }

  /**
   * Writes an unsigned varint.
   *
   * @throws {RaftError} E_U64_RANGE unless `value` is a non-negative safe integer.
   */
  uint64(field: number, value: number): void {
    if (!(Number.isSafeInteger(value) && value >= 0)) throw rangeError(value);
    this.reserve(SCALAR_MAX_BYTES);
    this.#tag(field, VARINT);
    this.#varint(value);
  }

  /** Writes a 64-bit varint from two unsigned 32-bit halves. */
  uint64Halves(field: number, high: number, low: number): void {
    this.reserve(SCALAR_MAX_BYTES);
    this.#tag(field, VARINT);
    this.#halves(high, low);
  }

  /**
   * Writes a node ID as a varint.
   *
   * @throws {RaftError} E_CODEC if `id` is not a hex number.
   */
  nodeId(field: number, id: NodeId): void {
    this.uint64Halves(field, nodeIdHigh(id), nodeIdLow(id));
  }

  /**
   * Writes a signed or unsigned 64-bit varint. Negative values take ten bytes, as protobuf specifies.
   *
   * @throws {RaftError} E_U64_RANGE if `value` is outside [-2^63, 2^64) or is a number but not a safe
   *   integer.
   */
  int64(field: number, value: number | bigint): void {
    if (typeof value === "number" && value >= 0) {
      this.uint64(field, value);
      return;
    }
    if (typeof value === "number" && !Number.isSafeInteger(value)) throw rangeError(value);
    const big = BigInt(value);
    if (big < INT64_MIN || big > UINT64_MAX) throw rangeError(value);
    const bits = BigInt.asUintN(64, big);
    this.uint64Halves(field, Number(bits >> 32n), Number(bits & 0xffff_ffffn));
  }

  /** Writes a boolean field, even if it is false. */
  bool(field: number, value: boolean): void {
    this.reserve(SCALAR_MAX_BYTES);
    this.#tag(field, VARINT);
    this.#buffer[this.#length++] = value ? 1 : 0;
  }

  /** Writes a length-delimited field, copying `value`. */
  bytes(field: number, value: Uint8Array): void {
    this.message(field, value.length);
    this.raw(value);
  }

  /**
   * Writes a UTF-8 string. Lone surrogates U+DC80 to U+DCFF are written as the bytes they escape (see
   * text.ts).
   */
  string(field: number, value: string): void {
    this.reserve(SCALAR_MAX_BYTES + TEXT_UNIT_MAX_BYTES * value.length);
    this.#tag(field, LENGTH_DELIMITED);
    // The encoded size is not known yet. Size the length prefix for ASCII, and move the text if the prefix
    // turns out longer.
    const guessed = this.#length + uint64Size(value.length);
    const size = writeText(this.#buffer, guessed, value) - guessed;
    const start = this.#length + uint64Size(size);
    if (start !== guessed) this.#buffer.copyWithin(start, guessed, guessed + size);
    this.#varint(size);
    this.#length += size;
  }

  /** Writes the tag and length of a nested message. The caller must write exactly `sizeBytes` bytes next. */
  message(field: number, sizeBytes: number): void {
    this.reserve(SCALAR_MAX_BYTES);
    this.#tag(field, LENGTH_DELIMITED);
    this.#varint(sizeBytes);
  }

  /** Writes bytes without a tag or length prefix. */
  raw(value: Uint8Array): void {
    this.reserve(value.length);
    this.#buffer.set(value, this.#length);
    this.#length += value.length;
  }

  /**
   * Writes snapshot data that is streamed later. Subclasses that support streaming override this method.
   *
   * @throws {RaftError} E_CODEC, always, in this base class.
   */
  source(source: SnapshotSource): void {
    throw new RaftError(
      "E_CODEC",
      `snapshot data (${source.sizeBytes} bytes) is not in memory; stream it from its source`,
    );
  }

  #tag(field: number, wireType: number): void {
    if (field < 16) this.#buffer[this.#length++] = (field << 3) | wireType;
    else this.#varint(field * 8 + wireType);
  }

  #varint(value: number): void {
    let rest = value;
    while (rest >= TWO_28) {
      this.#buffer[this.#length++] = (rest % 128) | 128;
      rest = Math.floor(rest / 128);
    }
    while (rest >= 128) {
      this.#buffer[this.#length++] = (rest & 127) | 128;
      rest >>>= 7;
    }
    this.#buffer[this.#length++] = rest;
  }

  #halves(high: number, low: number): void {
    if (high < 0x20_0000) {
      this.#varint(high * TWO_32 + low);
      return;
    }
    // Write 28 bits of the lower half. Its remaining four bits are encoded with the upper half.
    for (let shift = 0; shift < 28; shift += 7) this.#buffer[this.#length++] = ((low >>> shift) & 127) | 128;
    this.#varint(high * 16 + (low >>> 28));
  }

  /** Grows the buffer, so that `sizeBytes` more fit. */
  reserve(sizeBytes: number): void {
    const needed = this.#length + sizeBytes;
    if (needed <= this.#buffer.length) return;
    const grown = new Uint8Array(Math.max(needed, this.#buffer.length * 2));
    grown.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = grown;
  }
}

function rangeError(value: number | bigint): RaftError {
  return new RaftError("E_U64_RANGE", `${value} cannot be written as a 64-bit number`);
}
