// The character classes of HTTP (RFC 9110 §5.5 and §5.6.2).
// The tests are false for NaN, which `charCodeAt` returns past the end.

export const TAB = 0x09;
export const LF = 0x0a;
export const CR = 0x0d;
export const BLANK = 0x20;
export const COLON = 0x3a;
export const DELETE = 0x7f;

const TOKEN = /[!#$%&'*+.^_`|~0-9A-Za-z-]/;
const IS_TOKEN = Array.from({ length: 256 }, (_, code) => TOKEN.test(String.fromCharCode(code)));

/** Matches a field and its CRLF at `lastIndex` of a Latin-1 text, several times as fast as a loop over its characters. */
export const FIELD_LINE: RegExp = new RegExp(String.raw`${TOKEN.source}+:[\t -~\x80-\xff]*\r\n`, "y");

/** Reports whether `code` may occur in a method or field name. */
export function isToken(code: number): boolean {
  return IS_TOKEN[code] === true;
}

/** Reports whether the byte `code` may occur in a field value. */
export function isFieldValue(code: number): boolean {
  return code >= BLANK ? code !== DELETE : code === TAB;
}
