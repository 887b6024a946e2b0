// Percent-decoding of queries and forms, compatible with Go. Input has one character per byte. In the
// output, bytes that are not valid UTF-8 become lone surrogates.

import { isUtf8 } from "node:buffer";
import { decodeInto, findBadEscape, isPlain, PERCENT } from "@kv/http/internal";
import { writeUtf16 } from "@kv/shared/byte-strings";
import { bytesToText } from "@kv/store";
import { SLICE_UNITS } from "../../scheduling/time-slicing.ts";

/** Like `findBadEscape`, but yields after each slice. */
export function* findBadEscapeInSlices(raw: string): Generator<void, number, void> {
  for (let start = 0; start < raw.length; start += SLICE_UNITS) {
    // An escape may span two slices.
    const bad = findBadEscape(raw.slice(start, start + SLICE_UNITS + 2));
    if (bad >= 0 && bad < SLICE_UNITS) return start + bad;
    yield;
  }
  return -1;
}

/** Returns Go's error message, which quotes up to three characters of the escape. */
export function describeBadEscape(raw: string, at: number): string {
  return `invalid URL escape ${quoteGo(raw.slice(at, at + 3))}`;
}

/** Decodes query or form text that has passed `findBadEscape`. A plus becomes a space. */
export function decodeFormText(raw: string): string {
  return isPlain(raw, true) ? raw : decode(raw);
}

/**
 * Like `decodeFormText`, but yields after each slice. Also returns the bytes if decoding produced them. Only the member
 * that receives a value can decode it in slices: followers decode while they apply, which is synchronous.
 */
export function* decodeFormTextInSlices(raw: string): Generator<void, DecodedText, void> {
  if (isPlain(raw, true)) return { text: raw, bytes: null };
  const bytes = Buffer.allocUnsafeSlow(raw.length);
  let size = 0;
  for (let start = 0; start < raw.length;) {
    const end = endOfEscapes(raw, start + SLICE_UNITS);
    size += decodeInto(bytes.subarray(size), raw.slice(start, end), true);
    start = end;
    yield;
  }
  const decoded = bytes.subarray(0, size);
  const text = isUtf8(decoded) ? decoded.toString("utf8") : yield* textInSlices(decoded);
  return { text, bytes: decoded };
}

/** Like `bytesToText`, but yields after each slice. */
export function* textInSlices(bytes: Uint8Array): Generator<void, string, void> {
  // Join in a buffer. Concatenation would build a rope of thousands of parts that V8 flattens on first use.
  const units = Buffer.allocUnsafeSlow(bytes.length * 2);
  let size = 0;
  for (let start = 0; start < bytes.length;) {
    const end = endOfCharacters(bytes, start + SLICE_UNITS);
    size = writeUtf16(units, size, bytes.subarray(start, end));
    start = end;
    yield;
  }
  return units.toString("utf16le", 0, size);
}

interface DecodedText {
  readonly text: string;
  readonly bytes: Uint8Array | null;
}

/** Returns the last offset up to `end` that does not split an escape. */
function endOfEscapes(raw: string, end: number): number {
  if (end >= raw.length) return raw.length;
  if (raw.charCodeAt(end - 1) === PERCENT) return end - 1;
  return raw.charCodeAt(end - 2) === PERCENT ? end - 2 : end;
}

/**
 * Returns the last offset up to `end` that does not split a UTF-8 character (at most three continuation
 * bytes).
 */
function endOfCharacters(bytes: Uint8Array, end: number): number {
  if (end >= bytes.length) return bytes.length;
  for (let at = end; at > end - 4; at--) if (((bytes[at] ?? 0) & 0xc0) !== 0x80) return at;
  return end;
}

function decode(raw: string): string {
  if (!raw.includes("%") && !raw.includes("+")) return bytesToText(Buffer.from(raw, "latin1"));
  const bytes = Buffer.allocUnsafe(raw.length);
  return bytesToText(bytes.subarray(0, decodeInto(bytes, raw, true)));
}

/** Quotes a latin1 string as a Go string literal. */
function quoteGo(latin1: string): string {
  let quoted = '"';
  for (const char of bytesToText(Buffer.from(latin1, "latin1"))) quoted += quoteGoChar(char);
  return `${quoted}"`;
}

const GO_SHORT_ESCAPES: ReadonlyMap<string, string> = new Map([
  ['"', '\\"'],
  ["\\", "\\\\"],
  ["\x07", "\\a"],
  ["\b", "\\b"],
  ["\f", "\\f"],
  ["\n", "\\n"],
  ["\r", "\\r"],
  ["\t", "\\t"],
  ["\v", "\\v"],
]);

function quoteGoChar(char: string): string {
  const short = GO_SHORT_ESCAPES.get(char);
  if (short !== undefined) return short;
  const unit = char.charCodeAt(0);
  if (unit >= 0xdc80 && unit <= 0xdcff) return `\\x${(unit - 0xdc00).toString(16)}`;
  if (unit < 0x20 || unit === 0x7f) return `\\x${unit.toString(16).padStart(2, "0")}`;
  if (unit < 0xa0 && unit > 0x7f) return `\\u${unit.toString(16).padStart(4, "0")}`;
  return char;
}
