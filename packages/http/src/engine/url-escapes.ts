// Percent escapes, and the decoding of paths. Input has one character per byte. The HTTP engines import this file,
// so it must not load the store. Hot path.

import { isUtf8 } from "node:buffer";
import { decodeInvalidUtf8 } from "../runtime/invalid-utf8.ts";

export const PERCENT = 0x25;
const PLUS = 0x2b;

/** Returns the index of the first `%` that is not followed by two hex digits, or -1. */
export function findBadEscape(raw: string): number {
  for (let at = raw.indexOf("%"); at >= 0; at = raw.indexOf("%", at + 3)) {
    if (hexValue(raw.charCodeAt(at + 1)) < 0 || hexValue(raw.charCodeAt(at + 2)) < 0) return at;
  }
  return -1;
}

/** Decodes a path that has passed `findBadEscape`. A plus stays a plus. */
export function decodePath(raw: string): string {
  if (isPlain(raw, false)) return raw;
  const buffer = Buffer.allocUnsafe(raw.length);
  const bytes = buffer.subarray(0, decodeInto(buffer, raw, false));
  return isUtf8(bytes) ? bytes.toString() : decodeInvalidUtf8(bytes);
}

/** From this length, native string searches beat a regular expression. */
const LONG_TEXT = 256;
const NOT_PLAIN_IN_PATH = /[%\x80-\uffff]/;
const NOT_PLAIN_IN_FORM = /[%+\x80-\uffff]/;

/** Whether decoding would leave the text unchanged. */
export function isPlain(raw: string, plusIsBlank: boolean): boolean {
  if (raw.length < LONG_TEXT) return !(plusIsBlank ? NOT_PLAIN_IN_FORM : NOT_PLAIN_IN_PATH).test(raw);
  const isEscaped = raw.includes("%") || (plusIsBlank && raw.includes("+"));
  return !isEscaped && Buffer.byteLength(raw) === raw.length;
}

/** Returns the number of bytes written, which is at most `raw.length`. */
export function decodeInto(bytes: Uint8Array, raw: string, plusIsBlank: boolean): number {
  let end = 0;
  for (let at = 0; at < raw.length; at++) {
    const unit = raw.charCodeAt(at);
    if (unit === PERCENT) {
      bytes[end++] = (hexValue(raw.charCodeAt(at + 1)) << 4) | hexValue(raw.charCodeAt(at + 2));
      at += 2;
    } else {
      bytes[end++] = plusIsBlank && unit === PLUS ? 0x20 : unit;
    }
  }
  return end;
}

/** Returns -1 for anything but a hex digit, including NaN from `charCodeAt` past the end. */
export function hexValue(unit: number): number {
  if (unit >= 0x30 && unit <= 0x39) return unit - 0x30;
  if (unit >= 0x41 && unit <= 0x46) return unit - 0x41 + 10;
  if (unit >= 0x61 && unit <= 0x66) return unit - 0x61 + 10;
  return -1;
}
