// Reads protobuf fields, in any order, from a byte range. The input is untrusted: every length is checked,
// every loop terminates, and only RaftError is thrown. Hot path.

import { RaftError } from "../errors.ts";
import type { NodeId } from "../types.ts";
import { nodeIdFromHalves } from "./node-id.ts";
import { readText } from "./text.ts";

const VARINT = 0;
const FIXED_64 = 1;
const LENGTH_DELIMITED = 2;
const FIXED_32 = 5;

const TWO_32 = 0x1_0000_0000;
/** The largest upper half of a number below 2^53. */
const SAFE_HIGH = 0x1f_ffff;

/**
 * A protobuf decoder over a byte range. The caller iterates over the fields and reads or skips each one:
 *
 * ```ts
 * while (reader.next()) {
 *   if (reader.field === 1) term = reader.uint64();
 *   else reader.skip();
 * }
 * ```
 *
 * Byte fields are returned as views, which keep the whole buffer alive. All methods throw a RaftError with
 * code E_CODEC if the input is truncated or malformed, or a field has an unexpected wire type.
 */
export class Reader {
  /** The current field number. Valid after `next` returns true. */
  field = 0;

  readonly #bytes: Uint8Array;
  #position: number;
  #end: number;
  #wireType = VARINT;
  #high = 0;
  #low = 0;

  /** Reads `bytes` in [start, end). */
  constructor(bytes: Uint8Array, start: number = 0, end: number = bytes.length) {
    if (!(start >= 0 && start <= end && end <= bytes.length)) throw malformed("range is out of bounds");
    this.#bytes = bytes;
    this.#position = start;
    this.#end = end;
  }

  /** Whether the current message has no more fields. */
  get atEnd(): boolean {
    return this.#position >= this.#end;
  }

  /** Advances to the next field. Returns false at the end of the current message. */
  next(): boolean {
    if (this.#position >= this.#end) return false;
    const first = this.#bytes[this.#position]!;
    let tag = first;
    if (first < 0x80) {
      this.#position++;
    } else {
      this.#varint();
      if (this.#high !== 0) throw malformed("tag exceeds 32 bits");
      tag = this.#low;
    }
    this.field = tag >>> 3;
    this.#wireType = tag & 7;
    if (this.field === 0) throw malformed("a field number is 0");
    return true;
  }

  /** Skips the current field. Groups are rejected. */
  skip(): void {
    switch (this.#wireType) {
      case VARINT:
        this.#varint();
        return;
      case FIXED_64:
        this.#advance(8);
        return;
      case LENGTH_DELIMITED:
        this.#advance(this.#lengthPrefix());
        return;
      case FIXED_32:
        this.#advance(4);
        return;
      default:
        throw malformed("unsupported wire type");
    }
  }

  /**
   * Reads an unsigned varint.
   *
   * @throws {RaftError} E_U64_RANGE above 2^53−1, which indicates corrupt or malicious input.
   */
  uint64(): number {
    this.#expect(VARINT);
    const first = this.#bytes[this.#position]!;
    if (this.#position < this.#end && first < 0x80) {
      this.#position++;
      return first;
    }
    this.#varint();
    if (this.#high > SAFE_HIGH) throw new RaftError("E_U64_RANGE", `field ${this.field} is above 2^53-1`);
    return this.#high * TWO_32 + this.#low;
  }

  /** Reads an unsigned 64-bit varint. Returns a number if it is a safe integer, and a bigint otherwise. */
  uint64OrBigint(): number | bigint {
    this.#expect(VARINT);
    this.#varint();
    if (this.#high > SAFE_HIGH) return (BigInt(this.#high) << 32n) | BigInt(this.#low);
    return this.#high * TWO_32 + this.#low;
  }

  /** Reads a signed 64-bit varint (two's complement, not zigzag). */
  int64(): bigint {
    this.#expect(VARINT);
    this.#varint();
    if (this.#high === 0) return this.#low === 0 ? 0n : BigInt(this.#low);
    return BigInt.asIntN(64, (BigInt(this.#high) << 32n) | BigInt(this.#low));
  }

  /** Reads a 64-bit varint and returns its upper half. `low` holds the lower half until the next read. */
  uint64High(): number {
    this.#expect(VARINT);
    this.#varint();
    return this.#high;
  }

  /** The lower 32 bits of the value that `uint64High` read. */
  get low(): number {
    return this.#low;
  }

  /** Reads a 64-bit varint as an interned node ID. */
  nodeId(): NodeId {
    this.#expect(VARINT);
    this.#varint();
    return nodeIdFromHalves(this.#high, this.#low);
  }

  /** Appends the current field's ID to `ids`, or all of its IDs if the field is packed. */
  nodeIds(ids: NodeId[]): void {
    if (this.#wireType !== LENGTH_DELIMITED) {
      ids.push(this.nodeId());
      return;
    }
    const outer = this.open();
    while (this.#position < this.#end) {
      this.#varint();
      ids.push(nodeIdFromHalves(this.#high, this.#low));
    }
    this.close(outer);
  }

  /** Reads a varint as a boolean. Any non-zero value is true. */
  bool(): boolean {
    this.#expect(VARINT);
    this.#varint();
    return this.#low !== 0 || this.#high !== 0;
  }

  /** Returns a view of the current field's bytes. */
  bytes(): Uint8Array {
    this.#expect(LENGTH_DELIMITED);
    const length = this.#lengthPrefix();
    const start = this.#position;
    this.#advance(length);
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + start, length);
  }

  /**
   * Skips the current field's bytes and returns their start offset, without creating a view. They end at
   * `position`.
   */
  bytesStart(): number {
    this.#expect(LENGTH_DELIMITED);
    const length = this.#lengthPrefix();
    const start = this.#position;
    this.#advance(length);
    return start;
  }

  /** The offset of the next unread byte. */
  get position(): number {
    return this.#position;
  }

  /** Reads a UTF-8 string. Each invalid byte b becomes the lone surrogate U+DC00+b (see text.ts). */
  string(): string {
    this.#expect(LENGTH_DELIMITED);
    const length = this.#lengthPrefix();
    const start = this.#position;
    this.#advance(length);
    return readText(this.#bytes, start, start + length);
  }

  /**
   * Enters the current field's nested message, so that `next` iterates over its fields. Pass the result to
   * `close`.
   */
  open(): number {
    this.#expect(LENGTH_DELIMITED);
    const length = this.#lengthPrefix();
    const outer = this.#end;
    if (length > outer - this.#position) throw truncated();
    this.#end = this.#position + length;
    return outer;
  }

  /** Leaves a nested message, skipping any unread fields. */
  close(outer: number): void {
    this.#position = this.#end;
    this.#end = outer;
  }

  #expect(wireType: number): void {
    if (this.#wireType !== wireType)
      throw malformed(`field ${this.field} has wire type ${this.#wireType}, not ${wireType}`);
  }

  #advance(length: number): void {
    if (length > this.#end - this.#position) throw truncated();
    this.#position += length;
  }

  #lengthPrefix(): number {
    this.#varint();
    return this.#high * TWO_32 + this.#low; // inexact above 2^53, but such a length is out of range anyway
  }

  // Decodes a varint into #high and #low. Like etcd, accepts padded encodings of up to ten bytes.
  #varint(): void {
    const bytes = this.#bytes;
    const end = this.#end;
    let at = this.#position;
    let low = 0;
    let high = 0;
    let byte = 0x80;
    for (let shift = 0; byte >= 0x80; shift += 7) {
      if (at >= end) throw truncated();
      if (shift > 63) throw malformed("a varint is longer than ten bytes");
      byte = bytes[at++]!;
      const bits = byte & 0x7f;
      if (shift < 28) {
        low |= bits << shift;
      } else if (shift === 28) {
        low |= bits << 28;
        high = bits >>> 4;
      } else if (shift < 63) {
        high |= bits << (shift - 32);
      } else {
        if (bits > 1) throw malformed("varint exceeds 64 bits");
        high |= bits << 31;
      }
    }
    this.#position = at;
    this.#low = low >>> 0;
    this.#high = high >>> 0;
  }
}

function truncated(): RaftError {
  return malformed("unexpected end of input");
}

function malformed(message: string): RaftError {
  return new RaftError("E_CODEC", message);
}
