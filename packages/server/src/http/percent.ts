// Percent-decoding of paths, queries and forms, compatible with Go. Input has one character per byte. In the
// output, bytes that are not valid UTF-8 become lone surrogates. Hot path.

import { isUtf8 } from "node:buffer";
import { bytesToText } from "@kv/store";
import { SLICE_UNITS } from "../scheduling/time-slicing.ts";

const PERCENT = 0x25;
const PLUS = 0x2b;

/** Returns the index of the first `%` that is not followed by two hex digits, or -1. */
export function findBadEscape(raw: string): number {
  for (let at = raw.indexOf("%"); at >= 0; at = raw.indexOf("%", at + 3)) {
    if (hexValue(raw.charCodeAt(at + 1)) < 0 || hexValue(raw.charCodeAt(at + 2)) < 0) return at;
  }
  return -1;
}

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

/** Decodes a path that has passed `findBadEscape`. A plus stays a plus. */
export function decodePath(raw: string): string {
  return isPlain(raw, false) ? raw : decode(raw, false);
}

/** Decodes query or form text that has passed `findBadEscape`. A plus becomes a space. */
export function decodeFormText(raw: string): string {
  return isPlain(raw, true) ? raw : decode(raw, true);
}

/** Like `decodeFormText`, but yields after each slice. Also returns the bytes if decoding produced them. */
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
    size += units.write(bytesToText(bytes.subarray(start, end)), size, "utf16le");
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

/** From this length, native string searches beat a regular expression. */
const LONG_TEXT = 256;
const NOT_PLAIN_IN_PATH = /[%\x80-\uffff]/;
const NOT_PLAIN_IN_FORM = /[%+\x80-\uffff]/;

function isPlain(raw: string, plusIsBlank: boolean): boolean {
  if (raw.length < LONG_TEXT) return !(plusIsBlank ? NOT_PLAIN_IN_FORM : NOT_PLAIN_IN_PATH).test(raw);
  const isEscaped = raw.includes("%") || (plusIsBlank && raw.includes("+"));
  return !isEscaped && Buffer.byteLength(raw) === raw.length;
}

function decode(raw: string, plusIsBlank: boolean): string {
  if (!raw.includes("%") && !(plusIsBlank && raw.includes("+")))
    return bytesToText(Buffer.from(raw, "latin1"));
  const bytes = Buffer.allocUnsafe(raw.length);
  return bytesToText(bytes.subarray(0, decodeInto(bytes, raw, plusIsBlank)));
}

/** Returns the number of bytes written, which is at most `raw.length`. */
function decodeInto(bytes: Uint8Array, raw: string, plusIsBlank: boolean): number {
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
