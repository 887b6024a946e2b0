// Decodes invalid UTF-8 exactly as the store's `bytesToText` does, but several times faster for long input. The store
// cannot use `Buffer`, which is the only way to build a string with lone surrogates in one step.

import { Buffer } from "node:buffer";

/** The smallest code point of a sequence of each length. A smaller one is an overlong form. */
const SMALLEST_CODES = [0, 0, 0x80, 0x800, 0x1_0000];

/** Decodes UTF-8, and maps each invalid byte b to the lone surrogate U+DC00 + b. */
export function decodeInvalidUtf8(bytes: Uint8Array): string {
  const out = Buffer.allocUnsafe(2 * bytes.length);
  return out.toString("utf16le", 0, writeUtf16(out, 0, bytes));
}

/** Writes `decodeInvalidUtf8(bytes)` as UTF-16LE, at most two bytes per input byte, and returns the end offset. */
export function writeUtf16(out: Uint8Array, start: number, bytes: Uint8Array): number {
  const view = new DataView(out.buffer, out.byteOffset, out.length);
  const { length } = bytes;
  let end = start;
  for (let at = 0; at < length; end += 2) {
    const lead = bytes[at] ?? 0;
    const size = Math.clz32(~lead << 24); // the leading one bits give the length of a sequence
    const code = size >= 2 && size <= 4 && at + size <= length ? codePointAt(bytes, at, size) : -1;
    at += code < 0 ? 1 : size;
    if (code < 0) view.setUint16(end, size === 0 ? lead : 0xdc00 + lead, true);
    else if (code <= 0xffff) view.setUint16(end, code, true);
    else {
      view.setUint16(end, 0xd800 + ((code - 0x1_0000) >> 10), true);
      end += 2;
      view.setUint16(end, 0xdc00 + (code & 0x3ff), true);
    }
  }
  return end;
}

/** Decodes a sequence of two to four bytes. Returns -1 if it is invalid. */
function codePointAt(bytes: Uint8Array, at: number, size: number): number {
  let code = (bytes[at] ?? 0) & (0x7f >> size);
  for (let i = 1; i < size; i++) {
    const byte = bytes[at + i] ?? 0;
    if ((byte & 0xc0) !== 0x80) return -1;
    code = (code << 6) | (byte & 0x3f);
  }
  const isSurrogate = code >= 0xd800 && code <= 0xdfff;
  return code < (SMALLEST_CODES[size] ?? 0) || code > 0x10_ffff || isSurrogate ? -1 : code;
}
