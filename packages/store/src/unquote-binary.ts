// Reads a binary value directly from its JSON, which is faster than building its text.

import { isStrayByte } from "@kv/shared/byte-strings";
import { binaryOf, type BinaryValue } from "./binary-value.ts";
import { latin1Of } from "./latin1.ts";

const BACKSLASH = 0x5c;
const SMALL_U = 0x75;

/** For the character after a backslash, the byte that it stands for, or 0. */
const SHORT_ESCAPES = new Uint8Array(256);
for (const name of '"\\/bfnrt')
  SHORT_ESCAPES[name.charCodeAt(0)] = String(JSON.parse(`"\\${name}"`)).charCodeAt(0);

/** The value of each hex digit. Any other character makes a code negative. */
const DIGITS = Int32Array.from({ length: 256 }, (_, byte) => {
  const digit = Number.parseInt(String.fromCharCode(byte), 16);
  return Number.isNaN(digit) ? -1 : digit;
});

/**
 * Returns the binary form of the JSON string between `start` and `end`, without its quotes. Returns null if its text has
 * no such form, or if it has an escape that `quoteStored` does not write.
 */
export function unquoteBinary(json: Uint8Array, start: number, end: number): BinaryValue | null {
  const bytes = new Uint8Array(end - start);
  let [sizeBytes, units, strayBits] = [0, 0, 0];
  for (let at = start; at < end; at++) {
    const byte = json[at]!;
    if (byte !== BACKSLASH) {
      bytes[sizeBytes++] = byte;
      units += Number((byte & 0xc0) !== 0x80) + Number(byte >= 0xf0);
      continue;
    }
    units++;
    if (json[++at] !== SMALL_U) {
      if ((bytes[sizeBytes++] = SHORT_ESCAPES[json[at]!]!) === 0) return null;
      continue;
    }
    const code = at + 4 < end ? codeAt(json, at + 1) : -1;
    at += 4;
    if (code === 0x2028 || code === 0x2029) {
      bytes.set([0xe2, 0x80, 0x80 | (code & 0x3f)], sizeBytes);
      sizeBytes += 3;
    } else if (isStrayByte(code) || (code >= 0 && code < 0x80)) strayBits |= bytes[sizeBytes++] = code & 0xff;
    else return null;
  }
  const value = strayBits < 0x80 ? null : binaryOf(bytes.subarray(0, sizeBytes), latin1Of);
  // Stray bytes that together are valid UTF-8 would decode to another, shorter text.
  return value?.length === units ? value : null;
}

function codeAt(json: Uint8Array, at: number): number {
  const high = (DIGITS[json[at]!]! << 12) | (DIGITS[json[at + 1]!]! << 8);
  return high | (DIGITS[json[at + 2]!]! << 4) | DIGITS[json[at + 3]!]!;
}
