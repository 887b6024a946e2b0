// Single-pass parser for the request line and headers. It rejects anything that is not a valid token, field
// value or CRLF, so that no other parser can disagree about where a request ends (request smuggling). Hot
// path.

import type { HttpHeaders } from "@kv/rafthttp/http";
import { parseTarget, type Target } from "../target.ts";
import { BLANK, COLON, DELETE, FIELD_LINE, isToken, TAB } from "./characters.ts";

/** Status code for a rejected head. The connection is then closed. */
export type HeadError = 400 | 501 | 505;

/** The parsed Expect header. */
export type Expectation = "nothing" | "continue" | "unknown";

/** The `bodyLength` of a chunked body. */
export const CHUNKED = -1;

const VERSION_LENGTH = " HTTP/1.1".length;

/** Maximum number of digits in a Content-Length. */
const LENGTH_DIGITS_MAX = 15;

const DIGIT_0 = 0x30;
const DIGIT_9 = 0x39;
/** The bit that converts an ASCII letter to lower case. */
const SMALL = 0x20;

/** A parsed request head. Fields are looked up on demand. */
export class RequestHead {
  readonly method: string;
  /** null for `OPTIONS *`. */
  readonly target: Target | null;
  readonly isHttp10: boolean;
  readonly isKeepAlive: boolean;
  /** Body length in bytes: 0 if there is no body, or `CHUNKED`. */
  readonly bodyLength: number;
  readonly expectation: Expectation;
  readonly #text: string;
  readonly #fieldsStart: number;

  constructor(
    line: { readonly method: string; readonly target: Target | null; readonly isHttp10: boolean },
    fields: Fields,
    text: string,
    fieldsStart: number,
  ) {
    this.method = line.method;
    this.target = line.target;
    this.isHttp10 = line.isHttp10;
    this.isKeepAlive = line.isHttp10 ? fields.keepsAlive && !fields.closes : !fields.closes;
    this.bodyLength = fields.bodyLength;
    this.expectation = line.isHttp10 ? "nothing" : fields.expectation;
    this.#text = text;
    this.#fieldsStart = fieldsStart;
  }

  /**
   * Whether this is a keep-alive HTTP/1.1 GET without a body or Expect header, and so eligible for the fast
   * path.
   */
  get isPlainGet(): boolean {
    const isAlone = this.bodyLength === 0 && this.expectation === "nothing";
    return this.method === "GET" && !this.isHttp10 && this.isKeepAlive && isAlone;
  }

  /** Returns the raw text after the target, including the final empty line. */
  afterTarget(): string {
    return `${this.#text.slice(this.#fieldsStart - "\r\n".length - VERSION_LENGTH)}\r\n`;
  }

  /** Returns the first value of a field. `name` must be lower case. */
  field(name: string): string | undefined {
    const text = this.#text;
    for (let at = this.#fieldsStart; at < text.length; at = text.indexOf("\n", at) + 1) {
      const nameEnd = at + name.length;
      if (text.charCodeAt(nameEnd) === COLON && isName(text, at, name))
        return trimmed(text, nameEnd + 1, text.indexOf("\r", nameEnd));
    }
    return undefined;
  }

  /** Returns all fields in their original order and case. */
  fields(): HttpHeaders {
    const text = this.#text;
    const fields: [string, string][] = [];
    for (let at = this.#fieldsStart; at < text.length; at = text.indexOf("\n", at) + 1) {
      const colon = text.indexOf(":", at);
      fields.push([text.slice(at, colon), trimmed(text, colon + 1, text.indexOf("\r", colon))]);
    }
    return fields;
  }
}

/** Parses the head in `bytes[start, end)`, which includes the last header's CRLF but not the empty line. */
export function parseHead(bytes: Buffer, start: number, end: number): RequestHead | HeadError {
  const text = bytes.toString("latin1", start, end);
  const lineEnd = text.indexOf("\r\n");
  const methodEnd = tokenEnd(text, 0);
  if (methodEnd === 0 || text.charCodeAt(methodEnd) !== BLANK) return 400;
  const targetStart = methodEnd + 1;
  const targetEnd = lineEnd - VERSION_LENGTH;
  if (!isTarget(text, targetStart, targetEnd)) return 400;
  const isHttp10 = text.startsWith(" HTTP/1.0", targetEnd);
  if (!isHttp10 && !text.startsWith(" HTTP/1.1", targetEnd))
    return /^ HTTP\/\d\.\d$/.test(text.slice(targetEnd, lineEnd)) ? 505 : 400;

  const fields = readFields(text, lineEnd + 2);
  if (typeof fields === "number") return fields;
  const rejection = fields.check(isHttp10);
  if (rejection !== null) return rejection;

  const method = methodIn(text, methodEnd);
  // Decode separately: a slice of `text` that ends up in the store would retain the whole head.
  const url = bytes.toString("latin1", start + targetStart, start + targetEnd);
  const target = parseTarget(url);
  if (target === null && !(method === "OPTIONS" && url === "*")) return 400;
  return new RequestHead({ method, target, isHttp10 }, fields, text, lineEnd + 2);
}

/**
 * Cache of the most recently parsed fields. Consecutive requests often have identical headers, even across
 * clients.
 */
let lastText = "";
let lastFields: Fields | null = null;

function readFields(text: string, start: number): Fields | HeadError {
  const fieldsText = text.slice(start);
  if (lastFields !== null && fieldsText === lastText) return lastFields;
  const fields = new Fields();
  for (let at = start; at < text.length;) {
    FIELD_LINE.lastIndex = at;
    if (!FIELD_LINE.test(text)) return 400;
    const nameEnd = text.indexOf(":", at);
    const valueEnd = FIELD_LINE.lastIndex - 2;
    const rejection = fields.read(text, at, nameEnd, valueEnd);
    if (rejection !== null) return rejection;
    at = valueEnd + 2;
  }
  lastText = fieldsText;
  lastFields = fields;
  return fields;
}

/** The fields that determine framing and connection reuse. */
class Fields {
  bodyLength = 0;
  keepsAlive = false;
  closes = false;
  expectation: Expectation = "nothing";
  #hostCount = 0;
  #hasLength = false;
  #isChunked = false;

  read(text: string, at: number, nameEnd: number, valueEnd: number): HeadError | null {
    switch (nameEnd - at) {
      case 4:
        if (isName(text, at, "host")) this.#hostCount++;
        return null;
      case 6:
        if (isName(text, at, "expect")) this.#readExpectation(trimmed(text, nameEnd + 1, valueEnd));
        return null;
      case 10:
        if (isName(text, at, "connection")) this.#readConnection(trimmed(text, nameEnd + 1, valueEnd));
        return null;
      case 14:
        if (!isName(text, at, "content-length")) return null;
        return this.#readLength(trimmed(text, nameEnd + 1, valueEnd));
      case 17:
        if (!isName(text, at, "transfer-encoding")) return null;
        return this.#readCoding(text.slice(nameEnd + 1, valueEnd));
      default:
        return null;
    }
  }

  /** Runs the checks that need all fields. */
  check(isHttp10: boolean): HeadError | null {
    if (this.#hostCount > 1 || (this.#hostCount === 0 && !isHttp10)) return 400;
    // RFC 9112 §6.1: an old intermediary may not support chunking and would forward the body as a request.
    if (this.#isChunked && (this.#hasLength || isHttp10)) return 400;
    return null;
  }

  #readExpectation(value: string): void {
    const isKnown = value.toLowerCase() === "100-continue";
    if (this.expectation !== "unknown") this.expectation = isKnown ? "continue" : "unknown";
  }

  #readConnection(value: string): void {
    for (const option of value.toLowerCase().split(",")) {
      const name = option.trim();
      if (name === "close") this.closes = true;
      else if (name === "keep-alive") this.keepsAlive = true;
    }
  }

  /**
   * Parses Content-Length. Rejects even an identical duplicate, because an intermediary may have used the
   * other one.
   */
  #readLength(value: string): HeadError | null {
    if (this.#hasLength || value.length === 0 || value.length > LENGTH_DIGITS_MAX) return 400;
    let length = 0;
    for (let at = 0; at < value.length; at++) {
      const digit = value.charCodeAt(at);
      if (digit < DIGIT_0 || digit > DIGIT_9) return 400;
      length = length * 10 + (digit - DIGIT_0);
    }
    this.#hasLength = true;
    this.bodyLength = length;
    return null;
  }

  /**
   * Parses Transfer-Encoding. Tabs are valid whitespace but are rejected, because some parsers treat them as
   * part of the name.
   */
  #readCoding(value: string): HeadError | null {
    if (this.#isChunked || value.includes("\t")) return 400;
    // String.trim would strip more characters than HTTP allows as whitespace.
    if (trimmed(value, 0, value.length).toLowerCase() !== "chunked") return 501;
    this.#isChunked = true;
    this.bodyLength = CHUNKED;
    return null;
  }
}

/** Returns the method. Common methods are interned literals, which compare by pointer. */
function methodIn(text: string, end: number): string {
  switch (end) {
    case 3:
      if (text.startsWith("GET")) return "GET";
      if (text.startsWith("PUT")) return "PUT";
      break;
    case 4:
      if (text.startsWith("POST")) return "POST";
      break;
    case 6:
      if (text.startsWith("DELETE")) return "DELETE";
      break;
  }
  return text.slice(0, end);
}

function tokenEnd(text: string, start: number): number {
  let at = start;
  while (isToken(text.charCodeAt(at))) at++;
  return at;
}

/**
 * A target must be non-empty, without spaces or control characters. Bytes above 0x7f are accepted, as in
 * etcd.
 */
function isTarget(text: string, start: number, end: number): boolean {
  for (let at = start; at < end; at++) {
    const code = text.charCodeAt(at);
    if (code <= BLANK || code === DELETE) return false;
  }
  return start < end;
}

function isName(text: string, start: number, name: string): boolean {
  for (let at = 0; at < name.length; at++) {
    const code = text.charCodeAt(start + at);
    const small = code >= 0x41 && code <= 0x5a ? code | SMALL : code;
    if (small !== name.charCodeAt(at)) return false;
  }
  return true;
}

/** Returns the slice without leading and trailing spaces and tabs. */
function trimmed(text: string, start: number, end: number): string {
  let from = start;
  let to = end;
  while (from < to && isGap(text.charCodeAt(from))) from++;
  while (to > from && isGap(text.charCodeAt(to - 1))) to--;
  return text.slice(from, to);
}

function isGap(code: number): boolean {
  return code === BLANK || code === TAB;
}
