// Writes snapshot JSON directly as bytes. Building strings for a million nodes would create a gigabyte of
// garbage and cause GC pauses: 33 collections instead of 5.

import { writeLatin1 } from "./latin1.ts";
import { QUOTE_SLACK_BYTES, quoteBinaryInto } from "./quote-binary.ts";
import { QUOTED_UNIT_MAX_BYTES, quoteJson, quoteJsonInto, quoteStored } from "./quote-json.ts";

const QUOTE = 0x22;
const ZERO = 0x30;

/** The number of digits in the largest safe integer. */
const NUMBER_MAX_BYTES = 16;
const INT32_MAX = 0x7fff_ffff;
const UTF8_BYTES_PER_UNIT_MAX = 3;

/** Marks the ASCII characters that need no escaping. */
const PLAIN = Uint8Array.from({ length: 0x80 }, (_, unit) =>
  quoteJson(String.fromCharCode(unit)).length === 3 ? 1 : 0,
);

/** From this length on, native encoding is faster despite its fixed cost of a few hundred nanoseconds. */
const LONG_TEXT_UNITS = 1_024;

/** Encodes ASCII text for {@link JsonWriter.raw}. */
export function ascii(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** A growable output buffer that is drained in chunks. */
export class JsonWriter {
  readonly #encoder = new TextEncoder();
  #bytes: Uint8Array<ArrayBuffer>;
  #length = 0;

  /** Allocates a buffer with an initial capacity of `sizeBytes`. */
  constructor(sizeBytes: number) {
    this.#bytes = new Uint8Array(sizeBytes);
  }

  /** The number of bytes written since the last `take`. */
  get length(): number {
    return this.#length;
  }

  /** Appends bytes verbatim. */
  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    const target = this.#bytes;
    const start = this.#length;
    for (let i = 0; i < bytes.length; i++) target[start + i] = bytes[i]!;
    this.#length = start + bytes.length;
  }

  /** Appends text verbatim, as UTF-8. */
  text(text: string): void {
    this.#reserve(text.length * UTF8_BYTES_PER_UNIT_MAX);
    this.#length += this.#encoder.encodeInto(text, this.#bytes.subarray(this.#length)).written;
  }

  /** Appends a quoted string, escaped as by `quoteStored`. */
  string(text: string): void {
    if (text.length >= LONG_TEXT_UNITS) return this.text(quoteStored(text));
    this.#reserve(2);
    this.#bytes[this.#length++] = QUOTE;
    this.escaped(text);
    this.#reserve(1);
    this.#bytes[this.#length++] = QUOTE;
  }

  /** Appends an escaped string without quotes. */
  escaped(text: string): void {
    this.#reserve(text.length * QUOTED_UNIT_MAX_BYTES);
    const bytes = this.#bytes;
    const start = this.#length;
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      if (unit < PLAIN.length && PLAIN[unit] === 1) bytes[start + i] = unit;
      else {
        this.#length = start + i;
        this.#length += quoteJsonInto(bytes.subarray(this.#length), text, i, text.length, true);
        return;
      }
    }
    this.#length = start + text.length;
  }

  /** Appends the escaped text of bytes from `start` to about `end`, and returns the position after them. */
  binary(latin1: string, start: number, end: number): number {
    this.#reserve((end - start) * QUOTED_UNIT_MAX_BYTES + QUOTE_SLACK_BYTES);
    const { next, sizeBytes } = quoteBinaryInto(
      new DataView(this.#bytes.buffer, this.#length),
      latin1,
      start,
      end,
    );
    this.#length += sizeBytes;
    return next;
  }

  /** Appends one byte per character, verbatim. */
  latin1(latin1: string): void {
    this.#reserve(latin1.length);
    writeLatin1(this.#bytes, this.#length, latin1);
    this.#length += latin1.length;
  }

  /** Appends a non-negative integer. */
  number(value: number): void {
    this.#reserve(NUMBER_MAX_BYTES);
    let digits = 1;
    for (let above = 10; value >= above; above *= 10) digits++;
    const bytes = this.#bytes;
    let at = this.#length + digits;
    let rest = value;
    for (; rest > INT32_MAX; rest = Math.floor(rest / 10)) bytes[--at] = ZERO + (rest % 10);
    // Division is three times faster on 32-bit integers.
    for (let small = rest | 0; at > this.#length; small = (small / 10) | 0) bytes[--at] = ZERO + (small % 10);
    this.#length += digits;
  }

  /** Returns a view of part of the output, valid until the next write. */
  written(start: number, end: number): Uint8Array {
    return this.#bytes.subarray(start, end);
  }

  /** Drains the buffer. With `reuseBuffer`, the result is a view that is valid until the next write. */
  take(reuseBuffer: boolean): Uint8Array {
    const taken = reuseBuffer ? this.#bytes.subarray(0, this.#length) : this.#bytes.slice(0, this.#length);
    this.#length = 0;
    return taken;
  }

  #reserve(sizeBytes: number): void {
    const needed = this.#length + sizeBytes;
    if (needed <= this.#bytes.length) return;
    const grown = new Uint8Array(2 * needed);
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }
}
