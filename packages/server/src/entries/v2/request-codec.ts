// Protobuf codec for etcd's `Request`, the payload of a raft entry.
//
// Hot path: one encode per write, and one decode per entry from another member. To match etcd's bytes,
// scalars are written even if zero and optional fields only if set.

import { Buffer, isUtf8 } from "node:buffer";
import { decodeInvalidUtf8 } from "@kv/http/internal/runtime";
import { Reader, Slab, Writer } from "@kv/raft/internal";
import { bytesToText, textToBytes } from "@kv/store";
import { binaryOf, type BinaryValue } from "@kv/store/internal";
import { REQUEST_METHODS, newRequest, type Request, type RequestMethod, type Uint64 } from "./request.ts";

// Upper bound for everything but the four strings: tags, ten varints of up to ten bytes, flags and four
// lengths.
const FIXED_FIELDS_MAX_BYTES = 160;
const UTF8_BYTES_PER_UNIT_MAX = 3;
const SCRATCH_BYTES = 64 * 1024;
/** From this size, validating UTF-8 first is cheaper than a wasted decode. */
const LONG_TEXT_BYTES = 4_096;
/** From this size, a decoded value that is not UTF-8 keeps its bytes. */
const LONG_BINARY_BYTES = 65_536;
/** From this length, count the bytes of a string instead of estimating them. */
const COUNTED_UNITS = 4_096;

const LEASE_TICK_FIELD = 101;

const slab = new Slab();
const scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES);

/** Encodes a request. The result is long-lived, because it stays in the raft log. */
export function encodeRequest(request: Request): Uint8Array {
  const bound =
    FIXED_FIELDS_MAX_BYTES +
    (request.method.length + request.path.length) * UTF8_BYTES_PER_UNIT_MAX +
    boundOf(request.val, request) +
    boundOf(request.prevValue, request);
  const out = bound > SCRATCH_BYTES ? Buffer.allocUnsafeSlow(bound) : scratch;
  let at = 0;
  out[at++] = 0x08;
  at = putHalves(out, at, request.idHigh, request.idLow);
  at = putText(out, at, 0x12, request.method);
  at = putText(out, at, 0x1a, request.path);
  at = putValue(out, at, 0x22, request.val, request);
  at = putFlag(out, at, 0x28, request.dir);
  at = putValue(out, at, 0x32, request.prevValue, request);
  out[at++] = 0x38;
  at = putUint64(out, at, request.prevIndex);
  if (request.prevExist !== null) at = putFlag(out, at, 0x40, request.prevExist);
  out[at++] = 0x48;
  at = putInt64(out, at, request.expiration);
  at = putFlag(out, at, 0x50, request.wait);
  out[at++] = 0x58;
  at = putUint64(out, at, request.since);
  at = putFlag(out, at, 0x60, request.recursive);
  at = putFlag(out, at, 0x68, request.sorted);
  at = putFlag(out, at, 0x70, request.quorum);
  out[at++] = 0x78;
  at = putInt64(out, at, request.time);
  out[at++] = 0x80;
  at = putFlag(out, at, 0x01, request.stream);
  if (request.refresh !== null) {
    out[at++] = 0x88;
    at = putFlag(out, at, 0x01, request.refresh);
  }
  if (out !== scratch && at > out.length / 2) return out.subarray(0, at); // a dedicated buffer needs no copy
  const bytes = slab.cut(at);
  out.copy(bytes, 0, 0, at);
  return bytes;
}

/** Encodes a SYNC entry. A `leaseTickMs` above 0 also advances the lease clock, and needs feature level 3. */
export function encodeSync(time: bigint, leaseTickMs: number): Uint8Array {
  const bytes = encodeRequest({ ...newRequest("SYNC", ""), time });
  if (leaseTickMs === 0) return bytes;
  const writer = new Writer(bytes.length);
  writer.raw(bytes);
  writer.uint64(LEASE_TICK_FIELD, leaseTickMs);
  return writer.take();
}

/**
 * Decodes a request. Also accepts etcd 3.x entries, which wrap it in field 2 of an outer message.
 *
 * @returns null if the entry has no v2 request (a v3 API entry).
 * @throws {RaftError} `E_CODEC` if the bytes are not valid protobuf.
 */
export function decodeRequest(bytes: Uint8Array): Request | null {
  const request = readRequest(bytes);
  if (request !== null) return request;
  const nested = nestedRequest(bytes);
  return nested === null ? null : readRequest(nested);
}

/** Reads only the ID into `out` as [high, low]. Returns false if the first field is not an ID. */
export function peekRequestId(bytes: Uint8Array, out: Uint32Array): boolean {
  if (bytes.length < 2 || bytes[0] !== 0x08) return false;
  let low = 0;
  let high = 0;
  for (let at = 1, shift = 0; at < bytes.length && at <= 10; at++, shift += 7) {
    const byte = bytes[at] ?? 0;
    const bits = byte & 0x7f;
    if (shift < 28) low |= bits << shift;
    else if (shift === 28) {
      low |= bits << 28;
      high = bits >>> 4;
    } else high |= bits << (shift - 32);
    if (byte < 0x80) {
      out[0] = high;
      out[1] = low;
      return true;
    }
  }
  return false;
}

function readRequest(bytes: Uint8Array): Request | null {
  const request = newRequest("GET", "");
  const reader = new Reader(bytes);
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  let method: RequestMethod | null = null;
  let valStart = 0;
  let valEnd = 0;
  while (reader.next()) {
    // Fields are in ascending order, and a v3 entry has no v2 method in field 2.
    if (reader.field > 2 && method === null) return null;
    switch (reader.field) {
      case 1:
        request.idHigh = reader.uint64High();
        request.idLow = reader.low;
        break;
      case 2:
        method = readMethod(reader, view);
        if (method === null) return null;
        request.method = method;
        break;
      case 3:
        request.path = readText(reader, view);
        break;
      case 4:
        valStart = reader.bytesStart();
        valEnd = reader.position;
        break;
      case 5:
        request.dir = reader.bool();
        break;
      case 6:
        request.prevValue = readText(reader, view);
        break;
      case 7:
        request.prevIndex = reader.uint64OrBigint();
        break;
      case 8:
        request.prevExist = reader.bool();
        break;
      case 9:
        request.expiration = reader.int64();
        break;
      case 10:
        request.wait = reader.bool();
        break;
      case 11:
        request.since = reader.uint64OrBigint();
        break;
      case 12:
        request.recursive = reader.bool();
        break;
      case 13:
        request.sorted = reader.bool();
        break;
      case 14:
        request.quorum = reader.bool();
        break;
      case 15:
        request.time = reader.int64();
        break;
      case 16:
        request.stream = reader.bool();
        break;
      case 17:
        request.refresh = reader.bool();
        break;
      case LEASE_TICK_FIELD:
        request.leaseTickMs = Number(reader.uint64OrBigint());
        break;
      default:
        reader.skip();
    }
  }
  if (method === null) return null;
  const binary = valEnd - valStart < LONG_BINARY_BYTES ? null : maybeBinary(view.subarray(valStart, valEnd));
  if (binary === null) request.val = textIn(view, valStart, valEnd);
  else setBinaryVal(request, binary);
  return request;
}

/** Defers the conversion to text, which takes about 10 ms per MB and which the store may not need. */
function setBinaryVal(request: Request, binary: BinaryValue): void {
  let text: string | undefined;
  const get = (): string => (text ??= decodeInvalidUtf8(Buffer.from(binary.content, "latin1")));
  Object.defineProperties(request, { val: { get }, binaryVal: { value: binary } });
}

/** Returns a very long `val` that is not UTF-8 in its binary form, without converting its text. Otherwise returns null. */
export function binaryValOf(request: Request): BinaryValue | null {
  if (request.binaryVal !== undefined) return request.binaryVal;
  const bytes = request.encodedTexts?.get(request.val);
  return bytes === undefined ? null : maybeBinary(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
}

function maybeBinary(bytes: Buffer): BinaryValue | null {
  return isUtf8(bytes) ? null : binaryOf(bytes, () => bytes.toString("latin1"));
}

/** Matches the method bytewise, to avoid allocating a string. */
function readMethod(reader: Reader, view: Buffer): RequestMethod | null {
  const start = reader.bytesStart();
  const length = reader.position - start;
  for (const method of REQUEST_METHODS) {
    if (method.length !== length) continue;
    let i = 0;
    while (i < length && method.charCodeAt(i) === view[start + i]) i++;
    if (i === length) return method;
  }
  return null;
}

/** Returns field 2, in which etcd 3.x wraps a v2 request. */
function nestedRequest(bytes: Uint8Array): Uint8Array | null {
  const reader = new Reader(bytes);
  while (reader.next()) {
    if (reader.field === 2) return reader.bytes();
    reader.skip();
  }
  return null;
}

/** Reads a byte string. Returns a copy, so that a stored value does not retain the entry's buffer. */
export function readText(reader: Reader, view: Buffer): string {
  const start = reader.bytesStart();
  return textIn(view, start, reader.position);
}

function textIn(view: Buffer, start: number, end: number): string {
  if (start === end) return "";
  if (end - start >= LONG_TEXT_BYTES) {
    const part = view.subarray(start, end);
    return isUtf8(part) ? part.toString("utf8") : decodeInvalidUtf8(part);
  }
  const decoded = view.toString("utf8", start, end);
  // U+FFFD may indicate invalid UTF-8 or be part of the text, so decode again losslessly.
  return decoded.includes("\ufffd") ? bytesToText(view.subarray(start, end)) : decoded;
}

/** Returns an upper bound for the encoded size of a value. */
function boundOf(value: string, { encodedTexts }: Request): number {
  if (value.length < COUNTED_UNITS) return value.length * UTF8_BYTES_PER_UNIT_MAX;
  return encodedTexts?.get(value)?.length ?? Buffer.byteLength(value); // an invalid byte is counted as three
}

function putValue(out: Buffer, at: number, tag: number, value: string, { encodedTexts }: Request): number {
  const known = encodedTexts?.get(value);
  return known === undefined ? putText(out, at, tag, value) : putBytes(out, at, tag, known);
}

function putBytes(out: Buffer, at: number, tag: number, bytes: Uint8Array): number {
  out[at] = tag;
  at = putVarint(out, at + 1, bytes.length);
  out.set(bytes, at);
  return at + bytes.length;
}

function putText(out: Buffer, at: number, tag: number, value: string): number {
  if (!value.isWellFormed()) return putBytes(out, at, tag, textToBytes(value));
  out[at++] = tag;
  if (value.length === 0) {
    out[at++] = 0;
    return at;
  }
  if (value.length >= COUNTED_UNITS) {
    at = putVarint(out, at, Buffer.byteLength(value));
    return at + out.write(value, at, "utf8");
  }
  // Most strings are short ASCII. Assume a one-byte length prefix and move the text if it needs more.
  const written = out.write(value, at + 1, "utf8");
  if (written < 0x80) {
    out[at] = written;
    return at + 1 + written;
  }
  const lengthBytes = varintLength(written);
  out.copyWithin(at + lengthBytes, at + 1, at + 1 + written);
  putVarint(out, at, written);
  return at + lengthBytes + written;
}

function putFlag(out: Buffer, at: number, tag: number, value: boolean): number {
  out[at] = tag;
  out[at + 1] = value ? 1 : 0;
  return at + 2;
}

function putUint64(out: Buffer, at: number, value: Uint64): number {
  if (typeof value === "number") return putVarint(out, at, value);
  return putBigVarint(out, at, value);
}

function putInt64(out: Buffer, at: number, value: bigint): number {
  if (value === 0n) {
    out[at] = 0;
    return at + 1;
  }
  return putBigVarint(out, at, BigInt.asUintN(64, value));
}

function putBigVarint(out: Buffer, at: number, value: bigint): number {
  return putHalves(out, at, Number(value >> 32n), Number(value & 0xffff_ffffn));
}

function putHalves(out: Buffer, at: number, high: number, low: number): number {
  if (high === 0) return putVarint(out, at, low);
  for (let i = 0; i < 4; i++) {
    out[at++] = (low & 0x7f) | 0x80;
    low >>>= 7;
  }
  // Combine the remaining four bits of the low half with three bits of the high half.
  const middle = low | ((high & 0x07) << 4);
  high >>>= 3;
  if (high === 0) {
    out[at++] = middle;
    return at;
  }
  out[at++] = middle | 0x80;
  return putVarint(out, at, high);
}

function putVarint(out: Buffer, at: number, value: number): number {
  while (value >= 0x80) {
    out[at++] = (value % 0x80) | 0x80;
    value = Math.floor(value / 0x80);
  }
  out[at++] = value;
  return at;
}

function varintLength(value: number): number {
  let length = 1;
  while (value >= 0x80) {
    value = Math.floor(value / 0x80);
    length++;
  }
  return length;
}
