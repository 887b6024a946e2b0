// Percent-encodes keys and values for URLs and forms. Both are byte strings. A Uint8Array is sent unchanged.
// A string is sent as UTF-8, except that lone surrogates U+DC80 to U+DCFF represent the raw bytes 0x80 to
// 0xff.

import { textToBytes } from "@kv/shared/byte-strings";
import { ClientError } from "../errors.ts";

/** A value to write. A string is sent as UTF-8, and a Uint8Array is sent unchanged. */
export type Value = string | Uint8Array;

/** Query or form parameters. They are sent sorted by name. */
export type Parameters = Readonly<Record<string, Value | number | boolean | undefined>>;

/** A lookup table with 1 for each byte in the set. */
type ByteSet = Readonly<Uint8Array>;

const HEX = "0123456789ABCDEF";
const PERCENT = 0x25;
const BLANK = 0x20;
const ESCAPE_LENGTH = "%00".length;

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

/** Matches a clean key without a trailing slash. Components that start with a dot take the slow path. */
const CLEAN_KEY = /^(?:\/[^/.][^/]*){0,64}$/;

const UNRESERVED = asciiSet("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~");
// Characters that need no escaping in a path: RFC 3986 pchar and the separator, but not "?", "#" or "%".
const PATH_SAFE = asciiSet("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~/$&+,:;=@");

/**
 * Normalizes a key to one slash before each component. The root is "".
 *
 * @throws {ClientError} E_CONFIG for the components `.` and `..`, which the server would resolve to another key
 */
export function cleanKey(key: string): string {
  if (CLEAN_KEY.test(key)) return key;
  const components = key.split("/").filter((component) => component !== "");
  if (components.includes(".") || components.includes(".."))
    throw new ClientError("E_CONFIG", `the key ${JSON.stringify(key)} must not contain . or ..`, { key });
  return components.map((component) => `/${component}`).join("");
}

/**
 * Rejects an empty name in the key of a recursive delete. With an empty ID, `"/tenants/" + id` names all tenants.
 *
 * @throws {ClientError} E_CONFIG
 */
export function checkSubtreeKey(key: string, allowTrailingSlash = false): void {
  if (key !== "" && !key.includes("//") && (allowTrailingSlash || !key.endsWith("/"))) return;
  const message = `a recursive delete rejects ${JSON.stringify(key)}, because a name in it is empty`;
  throw new ClientError("E_CONFIG", message, { key });
}

/**
 * Returns the URL path for a key. Cleaning it here avoids a redirect from the server. A trailing slash is
 * kept, because the permission `/a/*` covers `/a/` but not `/a`.
 */
export function keyPath(key: string): string {
  return encode(cleanKey(key) + (key.endsWith("/") ? "/" : ""), PATH_SAFE, "%20");
}

/** Rejects values that bypass the types, such as parsed JSON objects, which would be written as empty values. */
export function isValue(value: unknown): boolean {
  if (typeof value === "object")
    return ArrayBuffer.isView(value) && "BYTES_PER_ELEMENT" in value && value.BYTES_PER_ELEMENT === 1;
  return value !== undefined;
}

/** @throws {ClientError} E_CONFIG unless `value` is a value */
export function checkValue(key: string, value: unknown): void {
  if (isValue(value)) return;
  throw new ClientError("E_CONFIG", `the value of ${key} must be text or bytes, got ${String(value)}`, {
    key,
  });
}

/** Encodes parameters as `application/x-www-form-urlencoded`, sorted by name. Omits undefined values. */
export function encodeParameters(parameters: Parameters): string {
  let encoded = "";
  for (const name of Object.keys(parameters)
    .filter((one) => parameters[one] !== undefined)
    .toSorted()) {
    const value = parameters[name];
    const text = encode(typeof value === "object" ? value : String(value), UNRESERVED, "+");
    encoded += `${encoded === "" ? "" : "&"}${name}=${text}`;
  }
  return encoded;
}

/**
 * Encodes into a buffer. Building a multi-megabyte string byte by byte would cause seconds of garbage
 * collection.
 */
function encode(value: Value, safe: ByteSet, blank: string): string {
  if (typeof value === "string" && isSafe(value, safe)) return value;
  const bytes = typeof value === "string" ? textToBytes(value) : value;
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]!; // i < length
    length += safe[byte] === 1 ? 1 : byte === BLANK ? blank.length : ESCAPE_LENGTH;
  }
  const encoded = new Uint8Array(length);
  let at = 0;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]!; // i < length
    if (safe[byte] === 1) encoded[at++] = byte;
    else if (byte === BLANK) for (let j = 0; j < blank.length; j++) encoded[at++] = blank.charCodeAt(j);
    else {
      encoded[at++] = PERCENT;
      encoded[at++] = HEX.charCodeAt(byte >> 4);
      encoded[at++] = HEX.charCodeAt(byte & 15);
    }
  }
  return DECODER.decode(encoded);
}

function isSafe(text: string, safe: ByteSet): boolean {
  for (let i = 0; i < text.length; i++) if (safe[text.charCodeAt(i)] !== 1) return false;
  return true;
}

/** Encodes a value as standard base64. */
export function base64(value: Value): string {
  const bytes = typeof value === "string" ? textToBytes(value) : value;
  return bytes.toBase64();
}

function asciiSet(characters: string): ByteSet {
  const set = new Uint8Array(256);
  for (const byte of ENCODER.encode(characters)) set[byte] = 1;
  return set;
}
