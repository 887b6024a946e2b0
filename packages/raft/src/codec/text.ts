// Lossless conversion between bytes and strings. Each byte b that is not part of valid UTF-8 maps to the lone
// surrogate U+DC00+b and back, so any byte sequence survives a round trip through a string. Hot path.

const ESCAPE_FIRST = 0xdc80;
const ESCAPE_LAST = 0xdcff;
const ESCAPE_BASE = 0xdc00;
const REPLACEMENT = 0xfffd;
const CONTINUATION = 0x80;

// Up to this many code units, a plain loop is faster than TextEncoder and TextDecoder. Both take 50 to 70 ns
// at 50 units; at 200 units the loop takes 290 ns and the built-in 85 ns.
const SHORT_TEXT = 48;

/** The maximum encoded size of one UTF-16 code unit. */
export const TEXT_UNIT_MAX_BYTES = 3;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true, fatal: true });

/**
 * Encodes `text` into `target` at offset `at` and returns the end offset. The caller must reserve enough
 * space.
 *
 * Lone surrogates that do not represent an escaped byte become U+FFFD.
 */
export function writeText(target: Uint8Array, at: number, text: string): number {
  if (text.length <= SHORT_TEXT || !text.isWellFormed()) return writeByUnit(target, at, text);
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
  const bytes = source.subarray(start, end);
  try {
    return decoder.decode(bytes);
  } catch {
    return readEscaped(bytes); // invalid UTF-8: the slow path preserves the invalid bytes
  }
}

function writeByUnit(target: Uint8Array, at: number, text: string): number {
  let end = at;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x80) {
      target[end++] = code;
    } else if (code >= ESCAPE_FIRST && code <= ESCAPE_LAST && !isPair(text, i)) {
      target[end++] = code - ESCAPE_BASE;
    } else if (isPair(text, i)) {
      end = writeCodePoint(target, end, text.codePointAt(i)!);
      i++;
    } else {
      end = writeCodePoint(target, end, code >= 0xd800 && code <= 0xdfff ? REPLACEMENT : code);
    }
  }
  return end;
}

function writeCodePoint(target: Uint8Array, at: number, point: number): number {
  let end = at;
  if (point < 0x800) {
    target[end++] = 0xc0 | (point >> 6);
  } else {
    if (point < 0x1_0000) {
      target[end++] = 0xe0 | (point >> 12);
    } else {
      target[end++] = 0xf0 | (point >> 18);
      target[end++] = CONTINUATION | ((point >> 12) & 63);
    }
    target[end++] = CONTINUATION | ((point >> 6) & 63);
  }
  target[end++] = CONTINUATION | (point & 63);
  return end;
}

// Returns whether a surrogate pair starts at i.
function isPair(text: string, i: number): boolean {
  const code = text.charCodeAt(i);
  if (code < 0xd800 || code > 0xdbff) return false;
  const next = text.charCodeAt(i + 1); // NaN past the end
  return next >= 0xdc00 && next <= 0xdfff;
}

function readEscaped(bytes: Uint8Array): string {
  const parts: string[] = [];
  let validStart = 0;
  let i = 0;
  while (i < bytes.length) {
    const length = sequenceLength(bytes, i);
    if (length > 0) {
      i += length;
      continue;
    }
    if (i > validStart) parts.push(decoder.decode(bytes.subarray(validStart, i)));
    parts.push(String.fromCharCode(ESCAPE_BASE + bytes[i]!));
    i++;
    validStart = i;
  }
  if (i > validStart) parts.push(decoder.decode(bytes.subarray(validStart, i)));
  return parts.join("");
}

// Returns the length of the valid UTF-8 sequence at i, or 0 if there is none (Unicode table 3-7).
function sequenceLength(bytes: Uint8Array, i: number): number {
  const lead = bytes[i]!;
  if (lead < 0x80) return 1;
  if (lead < 0xc2 || lead > 0xf4) return 0;
  const second = bytes[i + 1] ?? 0;
  let lowest = 0x80;
  let highest = 0xbf;
  if (lead === 0xe0) lowest = 0xa0;
  if (lead === 0xed) highest = 0x9f;
  if (lead === 0xf0) lowest = 0x90;
  if (lead === 0xf4) highest = 0x8f;
  if (second < lowest || second > highest) return 0;
  if (lead < 0xe0) return 2;
  if (!isContinuation(bytes[i + 2])) return 0;
  if (lead < 0xf0) return 3;
  return isContinuation(bytes[i + 3]) ? 4 : 0;
}

function isContinuation(byte: number | undefined): boolean {
  return byte !== undefined && (byte & 0xc0) === CONTINUATION;
}
