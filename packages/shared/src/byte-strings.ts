// Represents byte strings as JavaScript strings without loss. etcd keys and values are arbitrary bytes. A
// "stray byte", one that is not part of valid UTF-8, is stored as the lone surrogate U+DC00 + byte.

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The code unit of the stray byte b is this plus b. */
export const STRAY_BYTE_BASE = 0xdc00;

/** The bits above the lowest seven, which all stray bytes share. */
const STRAY_BLOCK = (STRAY_BYTE_BASE + 0x80) >> 7;

/**
 * Decodes bytes losslessly: `textToBytes` restores them exactly.
 *
 * Valid UTF-8 decodes as usual, including a byte order mark. Any other byte b becomes the code unit U+DC00 +
 * b. The result does not retain `bytes`.
 */
export function bytesToText(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    // The input is invalid UTF-8. TextDecoder does not report where, so decode all of it manually.
    return decodeWithStrayBytes(bytes);
  }
}

/**
 * Encodes text as UTF-8, restoring the stray bytes of `bytesToText`. Other lone surrogates (outside
 * U+DC80…U+DCFF) become U+FFFD.
 */
export function textToBytes(text: string): Uint8Array {
  if (text.isWellFormed()) return encoder.encode(text);
  return encodeWithStrayBytes(text);
}

/**
 * Compares two strings by their bytes, as Go does, and returns a negative number, zero or a positive number.
 * The order differs from `<` for characters above U+FFFF and for stray bytes.
 */
export function compareText(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  let i = 0;
  while (i < shared && a.charCodeAt(i) === b.charCodeAt(i)) i++;
  if (i === shared) return a.length - b.length;
  const x = a.charCodeAt(i);
  const y = b.charCodeAt(i);
  if (!isSurrogate(x) && !isSurrogate(y)) return x - y;
  const start = i > 0 && isHighSurrogate(a.charCodeAt(i - 1)) ? i - 1 : i;
  // A character has at most four bytes, so the next few code units decide the order.
  const end = start + 8;
  return compareBytes(textToBytes(a.slice(start, end)), textToBytes(b.slice(start, end)));
}

/** Sorts `items` in place by the byte order of `textOf`, which must differ for different items. */
export function sortByText<T>(items: T[], textOf: (item: T) => string): T[] {
  // Without surrogates, the fast native comparison of UTF-16 units matches byte order.
  const isPlain = !items.some((item) => /[\ud800-\udfff]/.test(textOf(item)));
  items.sort(
    isPlain ? (a, b) => (textOf(a) < textOf(b) ? -1 : 1) : (a, b) => compareText(textOf(a), textOf(b)),
  );
  return items;
}

function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shared = Math.min(a.length, b.length);
  for (let i = 0; i < shared; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

function isSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdfff;
}

function isHighSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdbff;
}

/** Reports whether a lone code unit represents a stray byte. */
export function isStrayByte(code: number): boolean {
  return code >= STRAY_BYTE_BASE + 0x80 && code <= STRAY_BYTE_BASE + 0xff;
}

/** The number of code units converted per call. They are passed as arguments, so they must fit on the stack. */
const CHUNK_UNITS = 1_024;

/** Like `bytesToText`, for input that is known to be invalid UTF-8. It stays fast even if every byte is stray. */
export function decodeWithStrayBytes(bytes: Uint8Array): string {
  const utf16 = new Uint8Array(2 * bytes.length);
  const end = writeUtf16(utf16, 0, bytes);
  // Passing a typed array as arguments costs three times as much as a plain array.
  const units: number[] = [];
  let text = "";
  for (let at = 0; at < end;) {
    let count = 0;
    for (; count < CHUNK_UNITS && at < end; at += 2)
      units[count++] = (utf16[at] ?? 0) | ((utf16[at + 1] ?? 0) << 8);
    if (count < units.length) units.length = count;
    text += Reflect.apply(String.fromCharCode, null, units);
  }
  return text;
}

/** Writes `bytesToText(bytes)` as UTF-16LE, at most two bytes per input byte, and returns the end offset. Hot path. */
export function writeUtf16(out: Uint8Array, start: number, bytes: Uint8Array): number {
  let end = start;
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at] ?? 0;
    // One branch covers ASCII and the bytes that start no sequence, because binary data alternates between them.
    const length = lead < 0xc2 ? 0 : sequenceLength(bytes, at);
    if (length === 0) {
      out[end++] = lead;
      out[end++] = (lead >> 7) * (STRAY_BYTE_BASE >> 8);
      at++;
      continue;
    }
    let unit = codePointIn(bytes, at, length);
    if (unit > 0xffff) {
      const high = 0xd800 + ((unit - 0x10000) >> 10);
      out[end++] = high & 0xff;
      out[end++] = high >> 8;
      unit = 0xdc00 + (unit & 0x3ff);
    }
    out[end++] = unit & 0xff;
    out[end++] = unit >> 8;
    at += length;
  }
  return end;
}

/** Decodes a valid UTF-8 sequence of two to four bytes. */
function codePointIn(bytes: Uint8Array, i: number, length: number): number {
  let code = (bytes[i] ?? 0) & (0x7f >> length);
  for (let k = 1; k < length; k++) code = (code << 6) | ((bytes[i + k] ?? 0) & 0x3f);
  return code;
}

function encodeWithStrayBytes(text: string): Uint8Array {
  const out = new Uint8Array(text.length * 3);
  return out.slice(0, writeByteString(out, 0, text));
}

/** Writes `textToBytes(text)`, which has at most three bytes per code unit, and returns the end offset. Hot path. */
export function writeByteString(out: Uint8Array, start: number, text: string): number {
  const { length } = text;
  let end = start;
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i);
    const block = unit >> 7;
    // One branch covers ASCII and stray bytes, because binary data alternates between them unpredictably.
    if (block * (block - STRAY_BLOCK) === 0) {
      out[end++] = unit & 0xff;
    } else if (unit < 0x800) {
      out[end++] = 0xc0 | (unit >> 6);
      out[end++] = 0x80 | (unit & 0x3f);
    } else {
      const code = isSurrogate(unit) ? pairAt(text, i) : unit;
      if (code > 0xffff) {
        out[end++] = 0xf0 | (code >> 18);
        out[end++] = 0x80 | ((code >> 12) & 0x3f);
        i++;
      } else {
        out[end++] = 0xe0 | (code >> 12);
      }
      out[end++] = 0x80 | ((code >> 6) & 0x3f);
      out[end++] = 0x80 | (code & 0x3f);
    }
  }
  return end;
}

/** Returns the code point of a surrogate pair, or U+FFFD for a lone surrogate. */
function pairAt(text: string, i: number): number {
  const code = text.codePointAt(i) ?? 0;
  return code > 0xffff ? code : 0xfffd;
}

/** Returns the length of the valid UTF-8 sequence at `i` (RFC 3629), or 0 if it is invalid. */
export function sequenceLength(bytes: Uint8Array, i: number): number {
  const lead = bytes[i] ?? 0;
  if (lead < 0x80) return 1;
  if (lead < 0xc2 || lead > 0xf4) return 0;
  const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  // The second byte excludes overlong forms, surrogates and code points above U+10FFFF.
  const low = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80;
  const high = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf;
  const second = bytes[i + 1] ?? 0;
  if (second < low || second > high) return 0;
  for (let k = 2; k < length; k++) {
    const next = bytes[i + k] ?? 0;
    if (next < 0x80 || next > 0xbf) return 0;
  }
  return length;
}
