// Converts the path, query and form of a key request into a Request. The order of the checks is part of the
// API, because the first failure is reported. Hot path.

import { ErrorCode, EtcdError } from "@kv/store";
import { MAX_PATH_DEPTH, parseTimestamp } from "@kv/store/internal";
import {
  KEYS_NAMESPACE,
  newRequest,
  type Request,
  type RequestMethod,
  type Uint64,
} from "../../../entries/v2/request.ts";
import { flatConcat, flatCopy } from "@kv/shared/flat-string";
import { KeyForm } from "./key-form.ts";
import { SLICE_UNITS } from "../../../scheduling/time-slicing.ts";

/** A form with only a short value that needs no decoding. */
const PLAIN_VALUE_FORM = /^value=[^&;%+\x80-\uffff]{0,256}$/;

/** HTTP methods of the keys API. */
export type KeyMethod = Exclude<RequestMethod, "QGET" | "SYNC">;

/** A key request in which only the key is decoded. */
export interface RawKeyRequest {
  readonly method: KeyMethod;
  /** The decoded, clean path after `/v2/keys`. It is empty or starts with a slash, and may end with one. */
  readonly key: string;
  /** The raw query as a latin1 string. */
  readonly query: string;
  /** The form body as a latin1 string, or null if there is no form. */
  readonly form: string | null;
}

/** A validated key request. */
export interface KeyRequest {
  readonly request: Request;
  /**
   * Omit the nodes from the response to a successful write, as etcd 3.4.23 does. etcd 2.3.8 lacks this
   * option.
   */
  readonly noValueOnSuccess: boolean;
}

/**
 * Validates and decodes a key request.
 *
 * `now` returns Unix nanoseconds and is called only if there is a TTL. The expiration is replicated, so it
 * wraps around as a signed 64-bit number, like etcd's.
 *
 * @throws {EtcdError} 201, 202, 203, 209, 210, 211 or 212, with index 0.
 */
export function parseKeyRequest(raw: RawKeyRequest, now: () => bigint): KeyRequest {
  if (raw.query === "" && (raw.form === null || PLAIN_VALUE_FORM.test(raw.form))) {
    const request = newRequest(raw.method, storePath(raw.key));
    if (raw.form !== null) request.val = flatCopy(raw.form, "value=".length);
    checkDepth(request.path);
    return { request, noValueOnSuccess: false };
  }
  const form = new KeyForm();
  if (raw.form !== null) form.read(raw.form);
  form.read(raw.query);
  return keyRequestOf(raw, form, now);
}

/** Reports whether the query requests a quorum read. False for a malformed query. */
export function requestsQuorum(query: string): boolean {
  const form = new KeyForm();
  try {
    form.read(query);
  } catch (error) {
    if (error instanceof EtcdError) return false;
    throw error;
  }
  return form.quorum !== null && parseBoolean(form.quorum) === true;
}

/** Reports whether the request is long enough to need time-sliced parsing. */
export function isLongKeyRequest({ query, form }: RawKeyRequest): boolean {
  return query.length + (form === null ? 0 : form.length) > SLICE_UNITS;
}

/** Like `parseKeyRequest`, but yields after each slice. */
export function* parseInSlices(raw: RawKeyRequest, now: () => bigint): Generator<void, KeyRequest, void> {
  const form = new KeyForm();
  if (raw.form !== null) yield* form.readInSlices(raw.form);
  yield* form.readInSlices(raw.query);
  return keyRequestOf(raw, form, now);
}

function keyRequestOf(raw: RawKeyRequest, form: KeyForm, now: () => bigint): KeyRequest {
  const request = newRequest(raw.method, storePath(raw.key));
  request.prevIndex = parseIndex("prevIndex", form.prevIndex);
  request.since = parseIndex("waitIndex", form.waitIndex);
  request.recursive = parseFlag("recursive", form.recursive);
  request.sorted = parseFlag("sorted", form.sorted);
  request.wait = parseFlag("wait", form.wait);
  request.dir = parseFlag("dir", form.dir);
  request.quorum = parseFlag("quorum", form.quorum);
  request.stream = parseFlag("stream", form.stream);
  if (request.wait && raw.method !== "GET") throw invalidField('"wait" can only be used with GET requests');
  if (form.prevValue === "") {
    throw new EtcdError(ErrorCode.PrevValueRequired, '"prevValue" cannot be empty', 0);
  }
  request.prevValue = form.prevValue ?? "";
  const noValueOnSuccess = parseFlag("noValueOnSuccess", form.noValueOnSuccess);
  const ttl = parseTtl(form.ttl);
  request.prevExist = parseOptionalFlag("prevExist", form.prevExist);
  request.refresh = parseOptionalFlag("refresh", form.refresh);
  request.val = form.value ?? "";
  if (form.encodedTexts !== null) request.encodedTexts = form.encodedTexts;
  if (request.refresh === true) checkRefresh(request.val, ttl);
  checkDepth(request.path);
  if (ttl !== null) request.expiration = expirationNanos(now(), ttl);
  if (form.expiresBy !== null) request.expiration = limitExpiration(request.expiration, ttl, form.expiresBy);
  return { request, noValueOnSuccess };
}

/** Returns the store path of a key: with the namespace, and without a trailing slash. */
function storePath(key: string): string {
  const end = key.endsWith("/") ? key.length - 1 : key.length;
  return flatConcat(KEYS_NAMESPACE, key.slice(0, end));
}

/** Rejects a path that is too deep. The store would too, but only after replicating the request. */
function checkDepth(path: string): void {
  if (path.length <= MAX_PATH_DEPTH) return; // too short to exceed the limit
  let count = 0;
  for (let at = path.indexOf("/"); at >= 0; at = path.indexOf("/", at + 1)) count++;
  if (count > MAX_PATH_DEPTH) throw invalidField(`key has more than ${MAX_PATH_DEPTH} levels`);
}

function checkRefresh(value: string, ttl: Uint64 | null): void {
  if (value !== "") {
    throw new EtcdError(ErrorCode.RefreshValue, "A value was provided on a refresh", 0);
  }
  if (ttl === null) throw new EtcdError(ErrorCode.RefreshTtlRequired, "No TTL value set", 0);
}

function expirationNanos(now: bigint, ttlSeconds: Uint64): bigint {
  return BigInt.asIntN(64, now + BigInt(ttlSeconds) * 1_000_000_000n);
}

/** Applies `expiresBy`, with which an update keeps a key's exact expiration although `ttl` is in whole seconds. */
function limitExpiration(expiration: bigint, ttl: Uint64 | null, expiresBy: string): bigint {
  const limit = parseTimestamp(expiresBy);
  if (limit === null || limit <= 0n || ttl === null)
    throw invalidField('"expiresBy" needs a timestamp and "ttl"');
  return limit < expiration ? limit : expiration;
}

function parseIndex(name: string, text: string | null): Uint64 {
  if (text === null) return 0;
  const index = parseUint64(text);
  if (index === null) {
    throw new EtcdError(ErrorCode.IndexNotANumber, `invalid value for "${name}"`, 0);
  }
  return index;
}

function parseTtl(text: string | null): Uint64 | null {
  if (text === null || text === "") return null;
  const ttl = parseUint64(text);
  if (ttl === null) throw new EtcdError(ErrorCode.TtlNotANumber, 'invalid value for "ttl"', 0);
  return ttl;
}

function parseFlag(name: string, text: string | null): boolean {
  if (text === null) return false;
  const flag = parseBoolean(text);
  if (flag === null) throw invalidField(`invalid value for "${name}"`);
  return flag;
}

function parseOptionalFlag(name: string, text: string | null): boolean | null {
  if (text === null) return null;
  const flag = parseBoolean(text);
  // etcd omits the quotes for these parameters
  if (flag === null) throw invalidField(`invalid value for ${name}`);
  return flag;
}

function invalidField(cause: string): EtcdError {
  return new EtcdError(ErrorCode.InvalidField, cause, 0);
}

function parseBoolean(text: string): boolean | null {
  switch (text) {
    case "1":
    case "t":
    case "T":
    case "true":
    case "TRUE":
    case "True":
      return true;
    case "0":
    case "f":
    case "F":
    case "false":
    case "FALSE":
    case "False":
      return false;
    default:
      return null;
  }
}

const UINT64_MAX_DIGITS = 20;
const UINT64_MAX = (1n << 64n) - 1n;

/** Parses a decimal number up to 2^64 − 1. Leading zeros are allowed. */
function parseUint64(text: string): Uint64 | null {
  if (text === "") return null;
  let value = 0;
  let leadingZeros = 0;
  for (let at = 0; at < text.length; at++) {
    const digit = text.charCodeAt(at) - 0x30;
    if (digit < 0 || digit > 9) return null;
    if (value === 0 && digit === 0) leadingZeros++;
    else if (at - leadingZeros >= UINT64_MAX_DIGITS) return null;
    value = value * 10 + digit;
  }
  if (value <= Number.MAX_SAFE_INTEGER) return value;
  const exact = BigInt(text.slice(leadingZeros));
  return exact <= UINT64_MAX ? exact : null;
}
