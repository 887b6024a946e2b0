// Writes the JSON of a binary value's text directly from its bytes.

import { sequenceLength } from "@kv/shared/byte-strings";
import { quoteStored } from "./quote-json.ts";

/** `quoteBinaryInto` may write this many bytes beyond six per input byte. */
export const QUOTE_SLACK_BYTES = 8;

/** The JSON of each byte outside a sequence. A double holds its bytes, so that one store copies them. */
const ESCAPES = new Float64Array(256);
const ESCAPE_LENGTHS = new Uint8Array(256);
for (let byte = 0; byte < 256; byte++) {
  const json = quoteStored(String.fromCharCode(byte < 0x80 ? byte : 0xdc00 + byte)).slice(1, -1);
  ESCAPES[byte] = asDouble(json);
  ESCAPE_LENGTHS[byte] = json.length;
}

const SEPARATORS = [asDouble("\\u2028"), asDouble("\\u2029")] as const;

const sequence = new Uint8Array(4);

/**
 * Escapes the bytes from `start` to `end` as `quoteStored` escapes their text, without quotes. It completes a sequence
 * that crosses `end`.
 *
 * @returns The position of the next byte, and the number of bytes written.
 */
export function quoteBinaryInto(
  out: DataView,
  latin1: string,
  start: number,
  end: number,
): { readonly next: number; readonly sizeBytes: number } {
  const [escapes, lengths] = [ESCAPES, ESCAPE_LENGTHS];
  const last = latin1.length - 1;
  let sizeBytes = 0;
  let at = start;
  for (let byte = latin1.charCodeAt(at); at < end; at++) {
    const second = at < last ? latin1.charCodeAt(at + 1) : 0;
    // Binary data is unpredictable, so the only frequent branch tests for 11xxxxxx 10xxxxxx.
    const mayStart = (byte & (byte << 1) & second & ~(second << 1) & 0x80) !== 0;
    const length = !mayStart ? 0 : byte >= 0xc2 && byte < 0xe0 ? 2 : lengthAt(latin1, at);
    if (length === 0) {
      out.setFloat64(sizeBytes, escapes[byte]!, true);
      sizeBytes = (sizeBytes + lengths[byte]!) | 0;
      byte = second;
      continue;
    }
    if (byte === 0xe2 && second === 0x80 && (sequence[2]! & 0xfe) === 0xa8) {
      out.setFloat64(sizeBytes, SEPARATORS[sequence[2]! & 1]!, true);
      sizeBytes += 6;
    } else {
      out.setInt32(sizeBytes, byte | (second << 8) | (sequence[2]! << 16) | (sequence[3]! << 24), true);
      sizeBytes += length;
    }
    at += length - 1;
    byte = at < last ? latin1.charCodeAt(at + 1) : 0;
  }
  return { next: at, sizeBytes };
}

/** Copies the bytes at `at` into `sequence`, and returns the length of their sequence, or 0 if it is invalid. */
function lengthAt(latin1: string, at: number): number {
  for (let i = 0; i < sequence.length; i++)
    sequence[i] = at + i < latin1.length ? latin1.charCodeAt(at + i) : 0;
  return sequenceLength(sequence, 0);
}

/** Packs up to six ASCII characters. The upper bytes stay 0, so the result is never NaN. */
function asDouble(ascii: string): number {
  const view = new DataView(new ArrayBuffer(8));
  for (let at = 0; at < ascii.length; at++) view.setUint8(at, ascii.charCodeAt(at));
  return view.getFloat64(0, true);
}
