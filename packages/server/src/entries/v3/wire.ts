// The subset of protobuf and gRPC framing that etcd's v3 API needs: varints, bytes and nested messages. Hot
// path.

import { writeByteString } from "@kv/shared/byte-strings";
import { type StoredValue } from "@kv/store/internal";

const VARINT = 0;
const FIXED_64 = 1;
const BYTES = 2;
const FIXED_32 = 5;

/** The gRPC frame header: a compression flag and a four-byte length. */
export const FRAME_HEADER_BYTES = 5;

/** The length of a nested message is filled in afterwards as a fixed-width varint, which protobuf allows. */
const NESTED_LENGTH_BYTES = 4;

const INITIAL_BYTES = 256;
const VARINT_MAX_BYTES = 10;
const INT32_MAX = 0x7fff_ffff;

/** Up to this length, a loop encodes text faster than a native call. The byte length also fits a one-byte varint. */
const SHORT_TEXT_UNITS = 32;

/** Up to this length, a loop recognizes ASCII faster than a native call. */
const SHORT_ASCII_BYTES = 128;

/** Splits a 64-bit integer without allocating a bigint for each step. */
const LONG = new DataView(new ArrayBuffer(8));

/** Encodes one message in a gRPC frame. */
export class Writer {
  #buffer: Buffer;
  #end = FRAME_HEADER_BYTES;
  /** The bytes of the strings that were only counted, or null if they are written. */
  #skippedBytes: number | null;

  /** The buffer grows if the frame exceeds `capacityBytes`. If `isMeasuring`, only `sizeBytes` is valid. */
  constructor(capacityBytes: number = INITIAL_BYTES, isMeasuring: boolean = false) {
    this.#skippedBytes = isMeasuring ? 0 : null;
    this.#buffer = Buffer.allocUnsafe(capacityBytes);
  }

  /** The length of the message so far. */
  get sizeBytes(): number {
    return this.#end - FRAME_HEADER_BYTES + (this.#skippedBytes ?? 0);
  }

  /** Writes a varint field, omitting the default value 0. */
  number(field: number, value: number | bigint): this {
    return value === 0 || value === 0n ? this : this.oneofNumber(field, value);
  }

  /** Writes a varint field even if it is 0, as a oneof requires. */
  oneofNumber(field: number, value: number | bigint): this {
    this.#reserve(2 * VARINT_MAX_BYTES);
    this.#varint((field << 3) | VARINT);
    if (typeof value === "number") this.#varint(value);
    else this.#longVarint(value);
    return this;
  }

  flag(field: number, value: boolean): this {
    return value ? this.number(field, 1) : this;
  }

  bytes(field: number, value: Uint8Array): this {
    this.#reserve(2 * VARINT_MAX_BYTES + value.length);
    this.#varint((field << 3) | BYTES);
    this.#varint(value.length);
    this.#buffer.set(value, this.#end);
    this.#end += value.length;
    return this;
  }

  /** Writes well-formed text as UTF-8. */
  text(field: number, value: string): this {
    return this.#encoded(field, value, Buffer.byteLength(value), "utf8");
  }

  /** Writes a value in either of the store's forms. */
  value(field: number, value: StoredValue): this {
    if (typeof value === "string") return this.byteString(field, value);
    const { content, isBytes } = value;
    return isBytes
      ? this.#encoded(field, content, content.length, "latin1")
      : this.byteString(field, content);
  }

  /** Writes a byte string as the store keeps it. */
  byteString(field: number, value: string): this {
    if (value.length > SHORT_TEXT_UNITS && value.isWellFormed()) return this.text(field, value);
    this.#reserve(2 * VARINT_MAX_BYTES + 3 * value.length);
    this.#varint((field << 3) | BYTES);
    // The bytes move only if their number needs a longer varint than the number of code units.
    const start = this.#end + varintBytes(value.length);
    const length = writeByteString(this.#buffer, start, value) - start;
    const finalStart = this.#end + varintBytes(length);
    if (finalStart > start) this.#buffer.copyWithin(finalStart, start, start + length);
    this.#varint(length);
    this.#end += length;
    return this;
  }

  /** Writes a nested message, even an empty one. `write` adds its fields. */
  message(field: number, write: (writer: this) => void): this {
    const start = this.startMessage(field);
    write(this);
    return this.endMessage(start);
  }

  /** Starts a nested message. Pass the result to `endMessage` after its fields. */
  startMessage(field: number): number {
    this.#reserve(VARINT_MAX_BYTES + NESTED_LENGTH_BYTES);
    this.#varint((field << 3) | BYTES);
    return (this.#end += NESTED_LENGTH_BYTES);
  }

  endMessage(start: number): this {
    let length = this.#end - start;
    for (let at = start - NESTED_LENGTH_BYTES; at < start; at++) {
      this.#buffer[at] = (length & 0x7f) | (at < start - 1 ? 0x80 : 0);
      length >>>= 7;
    }
    if (length > 0) throw new RangeError("nested protobuf message is too large");
    return this;
  }

  /** Starts a nested message whose fields are written elsewhere. The prefix has the same size for every length. */
  lengthPrefix(field: number, length: number): void {
    this.#reserve(2 * VARINT_MAX_BYTES);
    this.#varint((field << 3) | BYTES);
    for (let shift = 0; shift < 28; shift += 7) this.#buffer[this.#end++] = (length >>> shift) | 0x80;
    this.#buffer[this.#end++] = length >>> 28;
  }

  /** Returns the finished frame. The writer must not be used afterwards. */
  frame(): Buffer {
    this.#buffer[0] = 0;
    this.#buffer.writeUInt32BE(this.#end - FRAME_HEADER_BYTES, 1);
    return this.#buffer.subarray(0, this.#end);
  }

  /** Returns the message without a frame, or its length if it was only measured. The next message overwrites it. */
  take(): Uint8Array | number {
    const { sizeBytes } = this;
    this.#end = FRAME_HEADER_BYTES;
    if (this.#skippedBytes === null)
      return new Uint8Array(this.#buffer.buffer, this.#buffer.byteOffset + FRAME_HEADER_BYTES, sizeBytes);
    this.#skippedBytes = 0;
    return sizeBytes;
  }

  #encoded(field: number, value: string, length: number, encoding: "utf8" | "latin1"): this {
    this.#reserve(2 * VARINT_MAX_BYTES + (this.#skippedBytes === null ? length : 0));
    this.#varint((field << 3) | BYTES);
    this.#varint(length);
    if (this.#skippedBytes === null) this.#end += this.#buffer.write(value, this.#end, length, encoding);
    else this.#skippedBytes += length;
    return this;
  }

  #reserve(byteCount: number): void {
    if (this.#end + byteCount <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(
      Math.max(2 * this.#buffer.length, this.#end + byteCount + INITIAL_BYTES),
    );
    this.#buffer.copy(larger, 0, 0, this.#end);
    this.#buffer = larger;
  }

  #varint(value: number): void {
    const buffer = this.#buffer;
    let end = this.#end;
    let rest = value;
    for (; rest > INT32_MAX; rest = Math.floor(rest / 0x80)) buffer[end++] = (rest & 0x7f) | 0x80;
    let small = rest | 0;
    for (; small >= 0x80; small >>= 7) buffer[end++] = (small & 0x7f) | 0x80;
    buffer[end] = small;
    this.#end = end + 1;
  }

  #longVarint(value: bigint): void {
    LONG.setBigUint64(0, value);
    const [high, low] = [LONG.getUint32(0), LONG.getUint32(4)];
    if (high === 0) return this.#varint(low);
    for (let shift = 0; shift < 28; shift += 7) this.#buffer[this.#end++] = (low >>> shift) | 0x80;
    this.#varint(high * 16 + (low >>> 28));
  }
}

function varintBytes(length: number): number {
  return Math.ceil((32 - Math.clz32(length | 1)) / 7);
}

/** A malformed message. */
export class WireError extends Error {
  override readonly name = "WireError";
  readonly code = "E_WIRE";
}

/**
 * Decodes a message field by field. After each `next`, call exactly one method that reads or skips the value.
 */
export class Reader {
  /** The current field number. */
  field = 0;
  readonly #buffer: Buffer;
  #at: number;
  readonly #end: number;
  #type = 0;

  constructor(buffer: Buffer, start = 0, end: number = buffer.length) {
    this.#buffer = buffer;
    this.#at = start;
    this.#end = end;
  }

  /** The position of the next byte to read. */
  get offset(): number {
    return this.#at;
  }

  get hasMore(): boolean {
    return this.#at < this.#end;
  }

  get isVarint(): boolean {
    return this.#type === VARINT;
  }

  /** Checks that the current field is a varint, or else has a length. */
  expect(isVarint: boolean): void {
    if (this.#type !== (isVarint ? VARINT : BYTES))
      throw new WireError(`field ${this.field} has the wrong wire type`);
  }

  next(): boolean {
    if (this.#at >= this.#end) return false;
    const tag = this.number();
    this.field = Math.floor(tag / 8);
    this.#type = tag & 7;
    return true;
  }

  /** Reads a varint that is known to fit in 53 bits. */
  number(): number {
    let value = 0;
    let unit = 1;
    for (let length = 0; length < VARINT_MAX_BYTES; length++) {
      const byte = this.#byte();
      value += (byte & 0x7f) * unit;
      if (byte < 0x80) return value;
      unit *= 0x80;
    }
    throw new WireError("a varint is not terminated");
  }

  /** Reads an int64, clamped to the safe integers. */
  signed(): number {
    const start = this.#at;
    const value = this.number();
    if (value <= Number.MAX_SAFE_INTEGER) return value;
    this.#at = start;
    const exact = Number(BigInt.asIntN(64, this.long()));
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(exact, Number.MAX_SAFE_INTEGER));
  }

  /** Reads a 64-bit varint. */
  long(): bigint {
    let [high, low] = [0, 0];
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#byte();
      const bits = byte & 0x7f;
      if (shift < 32) low |= bits << shift;
      if (shift >= 28) high |= shift < 32 ? bits >> 4 : bits << (shift - 32);
      if (byte >= 0x80) continue;
      LONG.setInt32(0, high);
      LONG.setInt32(4, low);
      return LONG.getBigUint64(0);
    }
    throw new WireError("a varint is not terminated");
  }

  /** Returns a view into the message, without copying. */
  bytes(): Buffer {
    const start = this.#skipBytes();
    return this.#buffer.subarray(start, this.#at);
  }

  text(): string {
    const start = this.#skipBytes();
    return this.#buffer.toString("utf8", start, this.#at);
  }

  /** Reads a byte string as the store keeps it. `decode` gets those that are long or not ASCII. */
  byteString<T>(decode: (bytes: Buffer) => T): string | T {
    const start = this.#skipBytes();
    let bits = this.#at - start > SHORT_ASCII_BYTES ? 0x80 : 0;
    for (let at = start; at < this.#at && bits < 0x80; at++) bits |= this.#buffer[at]!;
    return bits < 0x80
      ? this.#buffer.toString("latin1", start, this.#at)
      : decode(this.#buffer.subarray(start, this.#at));
  }

  message(): Reader {
    const start = this.#skipBytes();
    return new Reader(this.#buffer, start, this.#at);
  }

  /** Skips the current field. */
  skip(): void {
    if (this.#type === VARINT) this.number();
    else if (this.#type === BYTES) this.#skipBytes();
    else if (this.#type === FIXED_64) this.#advance(8);
    else if (this.#type === FIXED_32) this.#advance(4);
    else throw new WireError(`a field has the unknown wire type ${this.#type}`);
  }

  #skipBytes(): number {
    const length = this.number();
    const start = this.#at;
    this.#advance(length);
    return start;
  }

  #advance(byteCount: number): void {
    this.#at += byteCount;
    if (this.#at > this.#end) throw new WireError("the message is truncated");
  }

  #byte(): number {
    const byte = this.#at < this.#end ? this.#buffer[this.#at++] : undefined;
    if (byte === undefined) throw new WireError("the message is truncated");
    return byte;
  }
}

/** Splits a byte stream into gRPC messages. */
export class FrameReader {
  #chunks: Buffer[] = [];
  #sizeBytes = 0;
  /** The length of the next frame, or of its header if that is incomplete. */
  #wantedBytes = FRAME_HEADER_BYTES;

  /** The length of the incomplete frame, as far as it is known. */
  get wantedBytes(): number {
    return this.#wantedBytes;
  }

  /** Adds a chunk and returns the messages that are now complete. @throws {WireError} If one is compressed. */
  push(chunk: Buffer): readonly Buffer[] {
    return this.pushFrames(chunk).map((frame) => frame.subarray(FRAME_HEADER_BYTES, frameLength(frame)));
  }

  /** Like `push`, but returns the messages with their headers, and accepts compressed ones. */
  pushFrames(chunk: Buffer): readonly Buffer[] {
    this.#chunks.push(chunk);
    this.#sizeBytes += chunk.length;
    if (this.#sizeBytes < this.#wantedBytes) return [];
    let rest = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks, this.#sizeBytes);
    const frames: Buffer[] = [];
    for (;;) {
      const end = (this.#wantedBytes = declaredLength(rest));
      if (rest.length < end) break;
      frames.push(rest.subarray(0, end));
      rest = rest.subarray(end);
    }
    this.#chunks = rest.length === 0 ? [] : [rest];
    this.#sizeBytes = rest.length;
    return frames;
  }
}

/** Returns the length of the frame that starts the buffer, or of its header if that is incomplete. */
export function declaredLength(buffer: Buffer): number {
  return buffer.length < FRAME_HEADER_BYTES
    ? FRAME_HEADER_BYTES
    : FRAME_HEADER_BYTES + buffer.readUInt32BE(1);
}

/** Like `declaredLength`. @throws {WireError} If the message is compressed. */
export function frameLength(buffer: Buffer): number {
  if (buffer.length >= FRAME_HEADER_BYTES && buffer[0] !== 0)
    throw new WireError("the message is compressed");
  return declaredLength(buffer);
}
