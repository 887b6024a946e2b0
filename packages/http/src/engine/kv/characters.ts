// The character classes of HTTP (RFC 9110 §5.5 and §5.6.2).
// The tests are false for NaN, which `charCodeAt` returns past the end.

export const TAB = 0x09;
export const LF = 0x0a;
export const CR = 0x0d;
export const BLANK = 0x20;
export const COLON = 0x3a;
export const DELETE = 0x7f;

const IS_TOKEN = Array.from({ length: 256 }, (_, code) =>
  /^[!#$%&'*+.^_`|~0-9A-Za-z-]$/.test(String.fromCharCode(code)),
);

/** Reports whether `code` may occur in a method or field name. */
export function isToken(code: number): boolean {
  return IS_TOKEN[code] === true;
}

/** Reports whether the byte `code` may occur in a field value. */
export function isFieldValue(code: number): boolean {
  return code >= BLANK ? code !== DELETE : code === TAB;
}
