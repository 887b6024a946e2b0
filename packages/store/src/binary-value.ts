// Keeps a value that is not UTF-8 as its bytes, so that the v3 API need not convert it to text and back. Hot path.
//
// Everything that the store shows is defined by a value's text (@kv/shared/byte-strings), and all forms give the same results.
// Members may therefore hold one value in different forms. Only a `RawValue` counts less memory than its text.
//
// The v3 path reads values with `storedValueOf`. A response that can wait for its client must use `textOrRawOf`, and
// convert in slices, because no budget counts the text.

import { compareText, decodeWithStrayBytes, sequenceLength, textToBytes } from "@kv/shared/byte-strings";
import { latin1Of, writeLatin1 } from "./latin1.ts";
import { simdTextLength } from "./simd-text-length.ts";

/** From this feature level on, the store keeps binary values as `RawValue`, and kv's own snapshots have their bytes. */
export const RAW_VALUES_LEVEL = 3;

/** Converting a shorter value to text is cheap. */
export const BINARY_MIN_BYTES = 128;

/** The heap of a `BinaryValue` without its string. */
export const OBJECT_BYTES = 48;

/** Matches a lone surrogate that is not a stray byte. It is encoded as U+FFFD, which is faster to find. */
const NO_CHARACTER = /[\ud800-\udc7f\udd00-\udfff]/u;
const REPLACEMENT_BYTES = "\xef\xbf\xbd";

/** Loading the SIMD module takes 1.5 MB, and a shorter value would save less than 3 µs. */
const SIMD_MIN_BYTES = 4_096;

const HIGH_BITS = 0x8080_8080 | 0;

/** A value in either form. Both have the same `length`. */
export type StoredValue = string | BinaryValue;

/** The bytes of a value whose text has a stray byte. */
export class BinaryValue {
  /** The length of the text, in UTF-16 units. */
  readonly length: number;
  /** One character per byte while `isBytes`, and afterwards the text. */
  content: string;
  isBytes = true;

  constructor(latin1: string, length: number) {
    this.length = length;
    this.content = latin1;
  }

  /**
   * Returns the text, which replaces the bytes. All readers of the text thus share one string, and the value never takes
   * more memory than the store counts for it.
   */
  toString(): string {
    this.content = peekText(this);
    this.isBytes = false;
    return this.content;
  }
}

/** A binary value that always keeps its bytes, and therefore counts each of them once. */
export class RawValue extends BinaryValue {
  /** Returns the text, which no budget counts. A caller that waits must use `textSlices` instead. */
  override toString(): string {
    let recent = recentTexts?.deref();
    if (recent === undefined) recentTexts = new WeakRef((recent = []));
    const known = recent.find(({ value }) => value === this);
    if (known !== undefined) return known.text;
    const text = peekText(this);
    if (recent.push({ value: this, text }) > RECENT_TEXTS) recent.shift();
    return text;
  }

  /** Yields the text in slices of about `sizeBytes` bytes, without splitting a character. */
  *textSlices(sizeBytes: number): Generator<string, void, void> {
    const { content } = this;
    for (let [start, end] = [0, 0]; start < content.length; start = end) {
      end = start + sizeBytes;
      // A character has at most three continuation bytes.
      for (const last = end + 3; end < last && (content.charCodeAt(end) & 0xc0) === 0x80;) end++;
      yield decodeLatin1(content.slice(start, end));
    }
  }
}

/** The last texts of raw values, because printing an event reads its two values repeatedly. Any full GC frees them. */
let recentTexts: WeakRef<{ readonly value: RawValue; readonly text: string }[]> | undefined;
const RECENT_TEXTS = 2;

/** Returns the form that a value has from `RAW_VALUES_LEVEL` on. It depends only on the value's text. */
export function rawFormOf(value: StoredValue): string | RawValue {
  if (value instanceof RawValue) return value;
  if (typeof value !== "string")
    return value.isBytes ? new RawValue(value.content, value.length) : rawFormOf(value.content);
  if (2 * value.length < BINARY_MIN_BYTES || value.isWellFormed()) return value;
  const binary = binaryOf(textToBytes(value), latin1Of);
  // Bytes cannot represent other lone surrogates, or stray bytes that together are valid UTF-8.
  if (binary?.length !== value.length) return value;
  if (binary.content.includes(REPLACEMENT_BYTES) && NO_CHARACTER.test(value)) return value;
  return new RawValue(binary.content, binary.length);
}

/** Returns the text of a value. A `BinaryValue` keeps that form from then on, unless it is a `RawValue`. */
export function textOf(value: StoredValue): string {
  return typeof value === "string" ? value : value.toString();
}

/** Like `textOf`, but a binary value keeps its bytes. The caller must not retain the text, which no budget counts. */
export function peekText(value: StoredValue): string {
  if (typeof value === "string") return value;
  const { content, isBytes } = value;
  return isBytes ? decodeLatin1(content) : content;
}

function decodeLatin1(latin1: string): string {
  const bytes = new Uint8Array(latin1.length);
  writeLatin1(bytes, 0, latin1);
  return decodeWithStrayBytes(bytes);
}

/** Reports whether a value has this text. It converts only a value of the same length. */
export function hasText(value: StoredValue, text: string): boolean {
  return value.length === text.length && textOf(value) === text;
}

/** Compares two values like `compareText`. */
export function compareValues(a: StoredValue, b: StoredValue): number {
  if (typeof a === "string" || typeof b === "string" || !a.isBytes || !b.isBytes)
    return compareText(textOf(a), textOf(b));
  return a.content === b.content ? 0 : a.content < b.content ? -1 : 1;
}

/**
 * Returns the binary form of invalid UTF-8, or null if its text would be smaller.
 *
 * It must read every byte, because the length of the text decides the value's form and its cost in every budget.
 *
 * @param toLatin1 Returns one character per byte.
 */
export function binaryOf<T extends Uint8Array>(bytes: T, toLatin1: (bytes: T) => string): BinaryValue | null {
  if (bytes.length < BINARY_MIN_BYTES) return null;
  const length = (bytes.length < SIMD_MIN_BYTES ? null : simdTextLength(bytes)) ?? textLength(bytes);
  return isSmallerAsBytes(bytes.length, length) ? new BinaryValue(toLatin1(bytes), length) : null;
}

/** Reports whether invalid UTF-8 with a text of `length` UTF-16 units has a binary form. */
export function isSmallerAsBytes(sizeBytes: number, length: number): boolean {
  return sizeBytes >= BINARY_MIN_BYTES && sizeBytes + OBJECT_BYTES <= 2 * length;
}

/**
 * Returns `bytesToText(bytes).length`. Each byte is one unit, unless it belongs to a valid sequence. Such a sequence
 * does not depend on the bytes before it, so four positions are tested at a time, with one high bit for each.
 */
function textLength(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let length = bytes.length;
  let at = 0;
  for (let first = view.getInt32(0, true); at + 8 <= bytes.length; at += 4) {
    const next = view.getInt32(at + 4, true);
    const second = (first >>> 8) | (next << 24);
    const third = (first >>> 16) | (next << 16);
    const starts = first & (first << 1) & second & ~(second << 1) & HIGH_BITS; // 11xxxxxx 10xxxxxx
    const isLong = first << 2;
    // The leads C0 and C1 are overlong. Only they have none of these four bits.
    const pairs = starts & ~isLong & ((first & 0x1e1e_1e1e) + 0x7f7f_7f7f);
    length = (length - (Math.imul(pairs >>> 7, 0x0101_0101) >>> 24)) | 0;
    if ((starts & isLong & third & ~(third << 1)) !== 0)
      for (let i = at; i < at + 4; i++) if (bytes[i]! >= 0xe0) length -= savedUnits(bytes, i);
    first = next;
  }
  for (; at < bytes.length; at++) length -= savedUnits(bytes, at);
  return length;
}

/** Returns by how much the sequence that starts at `at` is shorter as text. Four bytes become two units. */
function savedUnits(bytes: Uint8Array, at: number): number {
  return Math.min(2, Math.max(0, sequenceLength(bytes, at) - 1));
}
