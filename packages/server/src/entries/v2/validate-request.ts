// Validates and normalizes a request before it is proposed. The proposing member applies the request object, while
// its peers and a later replay decode the entry, so the object must equal what its bytes decode to.

import { bytesToText, ErrorCode, EtcdError, textToBytes } from "@kv/store";
import { expandedPathBytes } from "../write-cost.ts";
import type { Request, Uint64 } from "./request.ts";

/**
 * The most that one key may cost, summed over the full paths of all its levels. This allows a 1 MB key in a few
 * directories, or 1,000 levels with names of 12 characters.
 */
export const KEY_MAX_BYTES: number = 8 * 1024 * 1024;

/** No path this short can reach `KEY_MAX_BYTES`. */
const UNCHECKED_PATH_UNITS = 1_024;

/**
 * Returns a copy of the request as it would be after encoding and decoding. The caller may reuse its own object.
 *
 * @throws {TypeError} if the raft log cannot represent the value of a field.
 * @throws {EtcdError} 209 if a PUT or POST names a key that is both very deep and very long.
 */
export function validateRequest(request: Request): Request {
  const own = { ...request };
  own.path = textOf(request.path, "path", request);
  own.val = textOf(request.val, "val", request);
  own.prevValue = textOf(request.prevValue, "prevValue", request);
  own.prevIndex = indexOf(request.prevIndex, "prevIndex");
  own.since = indexOf(request.since, "since");
  own.expiration = instantOf(request.expiration, "expiration");
  own.time = instantOf(request.time, "time");
  own.prevExist = choiceOf(request.prevExist);
  own.refresh = choiceOf(request.refresh);
  if (own.path.length > UNCHECKED_PATH_UNITS) checkKeyCost(own);
  return own;
}

/** Reads and deletes are exempt, so that a key from an earlier release can still be read and removed. */
function checkKeyCost({ method, path }: Request): void {
  if ((method !== "PUT" && method !== "POST") || expandedPathBytes(path) <= KEY_MAX_BYTES) return;
  const cause = `key is too long for its depth: the paths of all its levels exceed ${KEY_MAX_BYTES} bytes`;
  throw new EtcdError(ErrorCode.InvalidField, cause, 0);
}

/** Re-encodes ill-formed text: a lone surrogate has no UTF-8 form, and adjacent stray bytes may form a character. */
function textOf(value: unknown, field: string, { encodedTexts }: Request): string {
  if (typeof value !== "string") throw invalidField(field, "a string");
  return value.isWellFormed() || encodedTexts?.has(value) === true ? value : bytesToText(textToBytes(value));
}

/** The store compares indexes with `===`, for which 5n is not 5. */
function indexOf(value: unknown, field: string): Uint64 {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  if (typeof value !== "bigint" || BigInt.asUintN(64, value) !== value)
    throw invalidField(field, "a whole number from 0 to 2^64 - 1, from 2^53 on a bigint");
  return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
}

function instantOf(value: unknown, field: string): bigint {
  if (typeof value === "bigint" && (value === 0n || BigInt.asIntN(64, value) === value)) return value;
  throw invalidField(field, "Unix nanoseconds as a bigint, no later than April 2262, or 0n");
}

function choiceOf(value: unknown): boolean | null {
  return value === null || value === undefined ? null : Boolean(value);
}

function invalidField(field: string, wanted: string): TypeError {
  return new TypeError(`${field} of a request has to be ${wanted}`);
}
