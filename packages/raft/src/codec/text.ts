// Reads and writes the text of a record in place. Any byte sequence survives a round trip through a string. Hot path.

import { bytesToText, writeByteString } from "@kv/shared/byte-strings";

// Up to this many code units, a plain loop is faster than TextEncoder and TextDecoder. Both take 50 to 70 ns
// at 50 units; at 200 units the loop takes 290 ns and the built-in 85 ns.
const SHORT_TEXT = 48;

/** The maximum encoded size of one UTF-16 code unit. */
export const TEXT_UNIT_MAX_BYTES = 3;

const encoder = new TextEncoder();

/**
 * Encodes `text` into `target` at offset `at` and returns the end offset. The caller must reserve enough
 * space.
 *
 * Lone surrogates that do not represent an escaped byte become U+FFFD.
 */
export function writeText(target: Uint8Array, at: number, text: string): number {
  if (text.length <= SHORT_TEXT || !text.isWellFormed()) return writeByteString(target, at, text);
  return at + encoder.encodeInto(text, target.subarray(at)).written;
}

/** Decodes the bytes in [start, end). */
export function readText(source: Uint8Array, start: number, end: number): string {
  if (end - start <= SHORT_TEXT) {
    let text = "";
    let i = start;
    for (; i < end; i++) {
      const byte = source[i]!;
      if (byte >= 0x80) break;
      text += String.fromCharCode(byte);
    }
    if (i === end) return text;
  }
  return bytesToText(source.subarray(start, end));
}
