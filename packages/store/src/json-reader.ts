// An incremental JSON parser over bytes, because a snapshot can exceed the maximum string length. Integers
// are parsed exactly or rejected.

import { BINARY_MIN_BYTES, isSmallerAsBytes, RawValue, type StoredValue } from "./binary-value.ts";
import { StoreDataError } from "./errors.ts";
import { latin1Of } from "./latin1.ts";
import { unquoteBinary } from "./unquote-binary.ts";

const QUOTE = 0x22;
const HASH = 0x23;
const BACKSLASH = 0x5c;
const SMALL_D = 0x64;
const SMALL_U = 0x75;
const OBJECT_OPEN = 0x7b;
const OBJECT_CLOSE = 0x7d;
const COMMA = 0x2c;
const ARRAY_OPEN = 0x5b;
const ARRAY_CLOSE = 0x5d;

/**
 * The nesting limit for values that are parsed recursively. The node tree is parsed iteratively and has no
 * limit.
 */
const MAX_NESTING = 1_000;

/** Strings up to this length are built by concatenation. V8 would represent longer ones as ropes. */
const SHORT_STRING_LENGTH = 12;

/** Matches lone surrogates that are not stray bytes (see @kv/shared/byte-strings). */
const NO_CHARACTERS = /[\ud800-\udc7f\udd00-\udfff]/gu;

/** A pull parser for one JSON document. Every method throws {@link StoreDataError} on unexpected input. */
export class JsonReader {
  /** Whether the document has announced that a value may be `#SIZE,UNITS:BYTES` instead of a string. */
  hasRawValues = false;
  /** The input buffer. `add` discards the consumed part. */
  #bytes: Uint8Array;
  /** The number of bytes discarded so far. */
  #goneBytes = 0;
  /** Whether more input may arrive. */
  #isOpen: boolean;
  /** A view of `#bytes` for reading four bytes at a time. */
  #view: DataView;
  readonly #decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  #offset = 0;
  #nesting = 0;
  /** Whether the parser is at the start of an object or array. */
  #isFresh = false;
  /** The offset after the opening quote of the last scanned string. */
  #stringStart = 0;
  /** Whether that string has an escape that starts like a surrogate's. */
  #hasSurrogate = false;

  #stepOffset = 0;
  #isFreshAtStep = false;

  /**
   * Pass null to supply the input through `add`. Each parsing step must then start with `beginStep` and end with
   * `confirm`.
   */
  constructor(bytes: Uint8Array | null) {
    this.#bytes = bytes ?? new Uint8Array(0);
    this.#view = viewOf(this.#bytes);
    this.#isOpen = bytes === null;
  }

  /** The number of bytes consumed. */
  get position(): number {
    return this.#goneBytes + this.#offset;
  }

  get unreadBytes(): number {
    return this.#bytes.length - this.#offset;
  }

  /** Starts a step by saving the position for `rewind`. */
  beginStep(): void {
    this.#stepOffset = this.#offset;
    this.#isFreshAtStep = this.#isFresh;
  }

  /**
   * Ends a step.
   *
   * @throws {StoreDataError} If the step reached the end of incomplete input, where a number might continue.
   */
  confirm(): void {
    if (this.#isOpen && this.#offset >= this.#bytes.length) throw this.error("E_SYNTAX", "expected more");
  }

  /** Returns to the last `beginStep` after a failed step. Returns false if no more input can arrive. */
  rewind(): boolean {
    if (!this.#isOpen) return false;
    this.#offset = this.#stepOffset;
    this.#isFresh = this.#isFreshAtStep;
    this.#nesting = 0;
    return true;
  }

  /** Appends a copy of `chunk` to the unread input. */
  add(chunk: Uint8Array): void {
    const unread = this.#bytes.subarray(this.#offset);
    const length = unread.length + chunk.length;
    // Reuse the buffer if possible, because allocating memory costs more than filling it.
    const { buffer } = this.#bytes;
    const bytes =
      buffer.byteLength >= length
        ? new Uint8Array(buffer, 0, length)
        : new Uint8Array(2 * length).subarray(0, length);
    bytes.set(unread);
    bytes.set(chunk, unread.length);
    this.#goneBytes += this.#offset;
    this.#offset = 0;
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
  }

  /** Marks the end of the input. */
  close(): void {
    this.#isOpen = false;
  }

  /** Enters an object. Iterate over it with `nextMember`. */
  enterObject(): void {
    this.#expect(OBJECT_OPEN, "an object");
    this.#isFresh = true;
  }

  /**
   * Returns the next member's name, or leaves the object and returns null. The caller must read or skip the
   * value.
   */
  nextMember(): string | null {
    const isFirst = this.#isFresh;
    this.#isFresh = false;
    if (this.#accept(OBJECT_CLOSE)) return null;
    if (!isFirst) this.#expect(0x2c, "a comma or the end of an object");
    const name = this.string();
    this.#expect(0x3a, "a colon");
    return name;
  }

  /**
   * A fast path for an expected member. Consumes `member`, a quoted name and colon without whitespace, if it
   * comes next. Otherwise consumes nothing and returns false.
   */
  acceptMember(member: Literal): boolean {
    const start = this.#isFresh ? this.#offset : this.#offset + 1;
    if (!this.#isFresh && this.#bytes[this.#offset] !== COMMA) return false;
    if (!this.#isAt(member, start)) return false;
    this.#offset = start + member.length;
    this.#isFresh = false;
    return true;
  }

  /** Consumes `expected` if it comes next and the parser is not at the start of an object. */
  acceptLiteral(expected: Literal): boolean {
    if (this.#isFresh || !this.#isAt(expected, this.#offset)) return false;
    this.#offset += expected.length;
    return true;
  }

  /** Enters an array. Iterate over it with `nextItem`. */
  enterArray(): void {
    this.#expect(ARRAY_OPEN, "an array");
    this.#isFresh = true;
  }

  /**
   * Reports whether another item follows, and leaves the array if not. The caller must read or skip the item.
   */
  nextItem(): boolean {
    const isFirst = this.#isFresh;
    this.#isFresh = false;
    if (isFirst && this.#accept(ARRAY_CLOSE)) return false;
    if (isFirst || this.#accept(COMMA)) return true;
    this.#expect(ARRAY_CLOSE, "the end of an array");
    return false;
  }

  /** Calls `readMember` for each member of an object. The callback must read or `skip` the value. */
  object(readMember: (name: string) => void): void {
    this.#nest();
    this.enterObject();
    for (let name = this.nextMember(); name !== null; name = this.nextMember()) readMember(name);
    this.#nesting--;
  }

  /** Calls `readItem` for each item of an array. The callback must read or `skip` the item. */
  array(readItem: () => void): void {
    this.#nest();
    this.enterArray();
    while (this.nextItem()) readItem();
    this.#nesting--;
  }

  /** Consumes `null` if it comes next, and reports whether it did. */
  acceptNull(): boolean {
    if (this.#peek() !== 0x6e) return false;
    this.#word("null");
    return true;
  }

  /** Whether a string comes next. */
  isAtString(): boolean {
    return this.#peek() === 0x22;
  }

  boolean(): boolean {
    const isTrue = this.#peek() === 0x74;
    this.#word(isTrue ? "true" : "false");
    return isTrue;
  }

  /** Reads a safe integer. */
  integer(): number {
    const value = this.#wholeNumber();
    if (!Number.isSafeInteger(value)) throw this.error("E_SHAPE", "expected a whole number below 2^53");
    return value;
  }

  /** Reads a counter. etcd's unsigned counters can underflow, so an out-of-range value reads as 0. */
  count(): number {
    const value = this.#wholeNumber();
    return Number.isSafeInteger(value) && value > 0 ? value : 0;
  }

  #wholeNumber(): number {
    const sign = this.#accept(0x2d) ? -1 : 1;
    const bytes = this.#bytes;
    const start = this.#offset;
    let value = 0;
    let at = start;
    for (let digit = digitAt(bytes, at); digit <= 9; digit = digitAt(bytes, ++at)) value = value * 10 + digit;
    this.#offset = at;
    if (at === start) throw this.error("E_SHAPE", "expected a whole number");
    return value === 0 ? 0 : sign * value;
  }

  /** Reads a string written by `quoteStored`. Other lone surrogates and invalid UTF-8 become U+FFFD. */
  string(): string {
    return this.#scannedText(this.#scanString());
  }

  /** Reads a string in the form that the store keeps for a value. */
  value(): StoredValue {
    if (this.#isAtRawValue()) return this.#rawValue();
    const isPlain = this.#scanString();
    const [start, end] = [this.#stringStart, this.#offset - 1];
    const mayBeBinary = this.#hasSurrogate && end - start >= BINARY_MIN_BYTES;
    return (mayBeBinary ? unquoteBinary(this.#bytes, start, end) : null) ?? this.#scannedText(isPlain);
  }

  #isAtRawValue(): boolean {
    return this.hasRawValues && this.#peek() === HASH;
  }

  #rawValue(): RawValue {
    this.#offset++;
    const sizeBytes = this.integer();
    this.#expect(COMMA, "a comma");
    const length = this.integer();
    this.#expect(0x3a, "a colon");
    if (sizeBytes > this.unreadBytes) throw this.error("E_SYNTAX", "unterminated raw value");
    if (length > sizeBytes || !isSmallerAsBytes(sizeBytes, length))
      throw this.error("E_SHAPE", "invalid raw value");
    this.#offset += sizeBytes;
    return new RawValue(latin1Of(this.#bytes.subarray(this.#offset - sizeBytes, this.#offset)), length);
  }

  #scannedText(isPlain: boolean): string {
    const start = this.#stringStart;
    const end = this.#offset - 1;
    if (isPlain && end - start <= SHORT_STRING_LENGTH) return shortAscii(this.#bytes, start, end);
    const text = this.#decoder.decode(this.#bytes.subarray(start, end));
    return isPlain || !text.includes("\\") ? text : this.#unescape(text);
  }

  /** Skips one value of any type. */
  skip(): void {
    switch (this.#peek()) {
      case OBJECT_OPEN:
        return this.object(() => this.skip());
      case ARRAY_OPEN:
        return this.array(() => this.skip());
      case QUOTE:
        this.#scanString();
        return;
      case 0x6e:
        return this.#word("null");
      case 0x74:
        return this.#word("true");
      case 0x66:
        return this.#word("false");
    }
    if (this.#isAtRawValue()) this.#rawValue();
    else this.#skipNumber();
  }

  /** Checks that only whitespace remains. */
  end(): void {
    this.#skipSpace();
    if (this.#offset < this.#bytes.length) throw this.error("E_SYNTAX", "text after the end");
  }

  /** Creates an error at the current offset. */
  error(code: StoreDataError["code"], message: string): StoreDataError {
    return new StoreDataError(code, message, this.#goneBytes + this.#offset);
  }

  /** Consumes a string and reports whether it is ASCII without escapes. */
  #scanString(): boolean {
    this.#expect(QUOTE, "a string");
    this.#stringStart = this.#offset;
    const bytes = this.#bytes;
    const view = this.#view;
    const lastWord = bytes.length - 4;
    let isPlain = true;
    this.#hasSurrogate = false;
    for (let end = this.#offset; end < bytes.length; end++) {
      while (end <= lastWord && isPlainText(view.getInt32(end, true))) end += 4;
      const byte = bytes[end] ?? 0;
      if (byte === QUOTE) {
        this.#offset = end + 1;
        return isPlain;
      }
      if (byte < 0x20 && end < bytes.length) throw this.error("E_SYNTAX", "control character in a string");
      if (byte === BACKSLASH && bytes[++end] === SMALL_U && bytes[end + 1] === SMALL_D)
        this.#hasSurrogate = true;
      if (byte === BACKSLASH || byte >= 0x80) isPlain = false;
    }
    throw this.error("E_SYNTAX", "unterminated string");
  }

  /** Compares a literal four bytes at a time. The last word may overlap the previous one. */
  #isAt({ words, length }: Literal, start: number): boolean {
    const view = this.#view;
    const lastWord = start + length - 4;
    if (lastWord + 4 > view.byteLength) return false;
    for (let i = 0, at = start; i < words.length; i++, at += 4) {
      if (view.getInt32(at < lastWord ? at : lastWord, true) !== words[i]) return false;
    }
    return true;
  }

  #nest(): void {
    if (++this.#nesting > MAX_NESTING) throw this.error("E_DEPTH", `more than ${MAX_NESTING} levels`);
  }

  #expect(byte: number, what: string): void {
    if (!this.#accept(byte)) throw this.error("E_SYNTAX", `expected ${what}`);
  }

  #accept(byte: number): boolean {
    if (this.#peek() !== byte) return false;
    this.#offset++;
    return true;
  }

  /** Returns the next non-whitespace byte, or 0 at the end of the input. */
  #peek(): number {
    const next = this.#bytes[this.#offset] ?? 0;
    if (next > 0x20) return next;
    this.#skipSpace();
    return this.#bytes[this.#offset] ?? 0;
  }

  #skipSpace(): void {
    for (;;) {
      const byte = this.#bytes[this.#offset];
      if (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return;
      this.#offset++;
    }
  }

  #word(word: string): void {
    for (let i = 0; i < word.length; i++) {
      if (this.#bytes[this.#offset + i] !== word.charCodeAt(i))
        throw this.error("E_SYNTAX", `expected ${word}`);
    }
    this.#offset += word.length;
  }

  #skipNumber(): void {
    const start = this.#offset;
    while (isNumberByte(this.#bytes[this.#offset] ?? 0)) this.#offset++;
    if (this.#offset === start) throw this.error("E_SYNTAX", "expected a value");
  }

  /** Unescapes one string with `JSON.parse`. */
  #unescape(text: string): string {
    try {
      const value: unknown = JSON.parse(`"${text}"`);
      const unescaped = String(value);
      return unescaped.isWellFormed() ? unescaped : unescaped.replace(NO_CHARACTERS, "\ufffd");
    } catch {
      // Drop the original error: its message quotes the string, and values must not appear in logs.
      throw this.error("E_SYNTAX", "bad escape in a string");
    }
  }
}

function shortAscii(bytes: Uint8Array, start: number, end: number): string {
  let text = "";
  let at = start;
  if (end - start >= 8) {
    const [a = 0, b = 0, c = 0, d = 0] = [bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]];
    const [e = 0, f = 0, g = 0, h = 0] = [bytes[at + 4], bytes[at + 5], bytes[at + 6], bytes[at + 7]];
    text = String.fromCharCode(a, b, c, d, e, f, g, h);
    at += 8;
  }
  for (; at < end; at++) text += String.fromCharCode(bytes[at] ?? 0);
  return text;
}

/** Precompiled text for `acceptMember` and `acceptLiteral`. */
export interface Literal {
  /** The text as 32-bit words. The last word holds the last four bytes. */
  readonly words: Int32Array;
  readonly length: number;
}

/** Compiles `text`, which must be at least four ASCII characters. */
export function literal(text: string): Literal {
  const view = viewOf(new TextEncoder().encode(text));
  const length = view.byteLength;
  const words = Int32Array.from({ length: Math.ceil(length / 4) }, (_, i) =>
    view.getInt32(Math.min(4 * i, length - 4), true),
  );
  return { words, length };
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}

/** Reports whether all four bytes of `word` are ASCII other than a quote, backslash or control character. */
function isPlainText(word: number): boolean {
  const quote = word ^ 0x2222_2222;
  const backslash = word ^ 0x5c5c_5c5c;
  const special =
    ((word - 0x2020_2020) & ~word) |
    ((quote - 0x0101_0101) & ~quote) |
    ((backslash - 0x0101_0101) & ~backslash) |
    word;
  return (special & 0x8080_8080) === 0;
}

/** Returns the digit at `at`, or a value above 9 if it is not a digit. */
function digitAt(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) - 0x30) >>> 0;
}

function isNumberByte(byte: number): boolean {
  return (
    (byte >= 0x30 && byte <= 0x39) ||
    byte === 0x2d ||
    byte === 0x2b ||
    byte === 0x2e ||
    (byte | 0x20) === 0x65
  );
}
