// Quotes JSON strings exactly as etcd does. JSON.stringify escapes fewer characters, so responses and
// snapshots would differ from etcd's. Hot path.

import { isStrayByte } from "@kv/shared/byte-strings";

// Matches any character that may need escaping. That includes surrogates, which are escaped unless paired.
const NEEDS_ESCAPE = /[^ !#-%'-;=?-[\]-\u2027\u202a-\ud7ff\ue000-\uffff]/;

/** The characters, other than lone surrogates, that Go escapes differently from `JSON.stringify`. */
const GO_ONLY_ESCAPES = ["<", ">", "&", "\u2028", "\u2029", "\b", "\f"];

/** `JSON.stringify` allocates a string for each control character, which is slow if there are many. */
const CONTROL = /[^\t\n\r -\uffff]/;

/** From this length on, use native string search, which scans many characters at a time. */
const LONG_TEXT = 256;
/**
 * Up to this length, `JSON.stringify` is never slower than `escape`. The worst case, all control characters,
 * is 1.5 ms.
 */
const LONG_TEXT_MAX = 131_072;

/**
 * Quotes text as a JSON string with Go's escaping.
 *
 * Escapes `"`, `\`, control characters, `<`, `>`, `&`, U+2028 and U+2029. Stray bytes (see `bytesToText`) and
 * other lone surrogates become `\ufffd`.
 */
export function quoteJson(text: string): string {
  if (text.length < LONG_TEXT && !NEEDS_ESCAPE.test(text)) return `"${text}"`;
  return isForRuntime(text) ? JSON.stringify(text) : `"${escape(text)}"`;
}

/**
 * Like `quoteJson`, but preserves a stray byte by escaping its surrogate. `JsonReader` restores the byte, so
 * a member that loads a snapshot has the same keys and values as its peers. Go reads U+FFFD, as it does from
 * its own snapshots.
 */
export function quoteStored(text: string): string {
  return text.isWellFormed() ? quoteJson(text) : `"${escape(text, true)}"`;
}

function isForRuntime(text: string): boolean {
  if (!text.isWellFormed() || GO_ONLY_ESCAPES.some((character) => text.includes(character))) return false;
  return text.length <= LONG_TEXT_MAX || !CONTROL.test(text);
}

/** The maximum number of bytes that `quoteJsonInto` writes per UTF-16 unit, as in `\u0000`. */
export const QUOTED_UNIT_MAX_BYTES = 6;

/**
 * The number of UTF-16 units escaped at a time, which keeps the scratch buffer small enough for the CPU
 * cache.
 */
const CHUNK_UNITS = 4_096;

const bytes = new Uint8Array(CHUNK_UNITS * QUOTED_UNIT_MAX_BYTES);
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/**
 * Escapes text through a byte buffer. Allocating a string per escape would take seconds in the worst case.
 */
function escape(text: string, keepsBytes: boolean = false): string {
  let quoted = "";
  for (let start = 0; start < text.length;) {
    const end = chunkEnd(text, start, CHUNK_UNITS);
    quoted += decoder.decode(bytes.subarray(0, quoteJsonInto(bytes, text, start, end, keepsBytes)));
    start = end;
  }
  return quoted;
}

/** Returns the end of a chunk of at most `size` (2 or more) UTF-16 units from `start`, never splitting a surrogate pair. */
export function chunkEnd(text: string, start: number, size: number): number {
  const end = start + size;
  if (end >= text.length) return text.length;
  return (text.charCodeAt(end - 1) & 0xfc00) === 0xd800 ? end - 1 : end;
}

/**
 * Writes `text[start, end)` as UTF-8 without quotes, escaped as by `quoteJson` or, with `keepsBytes`,
 * `quoteStored`.
 *
 * @param out Must have `QUOTED_UNIT_MAX_BYTES` of capacity per UTF-16 unit.
 * @returns The number of bytes written.
 */
export function quoteJsonInto(
  out: Uint8Array,
  text: string,
  start: number,
  end: number,
  keepsBytes: boolean = false,
): number {
  let size = 0;
  for (let i = start; i < end; i++) {
    const unit = text.charCodeAt(i);
    if (unit < 0x80) {
      const escaped = ASCII_ESCAPES[unit] ?? 0;
      if (escaped === 0) {
        out[size++] = unit;
        continue;
      }
      out[size++] = BACKSLASH;
      out[size++] = escaped;
      if (escaped === SMALL_U) size = putHex(out, size, unit);
    } else if (unit < 0x800) {
      out[size++] = 0xc0 | (unit >> 6);
      out[size++] = 0x80 | (unit & 0x3f);
    } else if (unit >= 0xd800 && unit <= 0xdfff) {
      const next = i + 1 < end ? text.charCodeAt(i + 1) : 0;
      if (unit <= 0xdbff && (next & 0xfc00) === 0xdc00) {
        const code = 0x10000 + ((unit & 0x3ff) << 10) + (next & 0x3ff);
        out[size++] = 0xf0 | (code >> 18);
        out[size++] = 0x80 | ((code >> 12) & 0x3f);
        out[size++] = 0x80 | ((code >> 6) & 0x3f);
        out[size++] = 0x80 | (code & 0x3f);
        i++;
      } else {
        size = putEscape(out, size, keepsBytes && isStrayByte(unit) ? unit : 0xfffd);
      }
    } else if (unit === 0x2028 || unit === 0x2029) {
      size = putEscape(out, size, unit);
    } else {
      out[size++] = 0xe0 | (unit >> 12);
      out[size++] = 0x80 | ((unit >> 6) & 0x3f);
      out[size++] = 0x80 | (unit & 0x3f);
    }
  }
  return size;
}

const BACKSLASH = 0x5c;
const SMALL_U = 0x75;

/** For each ASCII character, the byte that follows the backslash in its escape, or 0 if it needs none. */
const ASCII_ESCAPES = Uint8Array.from({ length: 0x80 }, (_, unit) => {
  if (unit === 0x22 || unit === BACKSLASH) return unit;
  if (unit === 0x0a) return 0x6e;
  if (unit === 0x0d) return 0x72;
  if (unit === 0x09) return 0x74;
  return unit < 0x20 || unit === 0x3c || unit === 0x3e || unit === 0x26 ? SMALL_U : 0;
});

function putEscape(out: Uint8Array, size: number, unit: number): number {
  out[size] = BACKSLASH;
  out[size + 1] = SMALL_U;
  return putHex(out, size + 2, unit);
}

function putHex(out: Uint8Array, size: number, unit: number): number {
  for (let shift = 12; shift >= 0; shift -= 4) {
    const digit = (unit >> shift) & 0xf;
    out[size++] = digit < 10 ? 0x30 + digit : 0x61 + digit - 10;
  }
  return size;
}
