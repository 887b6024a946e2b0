// The member that was asked carries out the request that it holds, all others and its next life the one in the log. So
// what it holds must be what the bytes give back. Hot path: one call per write.

import { bytesToText, textToBytes } from "@kv/store";
import type { Request, Uint64 } from "./request.ts";

/**
 * A copy of a request, as it is when it was written to the log and read again. Whoever asks may use the object for the next one.
 *
 * @throws {TypeError} for a field of which the log cannot keep the value.
 */
export function checkedRequest(request: Request): Request {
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
  return own;
}

/** Half of a pair of surrogates has no bytes, and stray bytes may be UTF-8 when they stand together. */
function textOf(value: unknown, field: string, { encodedTexts }: Request): string {
  if (typeof value !== "string") throw refusal(field, "a string");
  return value.isWellFormed() || encodedTexts?.has(value) === true ? value : bytesToText(textToBytes(value));
}

/** The store compares indexes with `===`, for which 5n is not 5. */
function indexOf(value: unknown, field: string): Uint64 {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  if (typeof value !== "bigint" || BigInt.asUintN(64, value) !== value)
    throw refusal(field, "a whole number from 0 to 2^64 - 1, from 2^53 on a bigint");
  return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
}

function instantOf(value: unknown, field: string): bigint {
  if (typeof value === "bigint" && (value === 0n || BigInt.asIntN(64, value) === value)) return value;
  throw refusal(field, "Unix nanoseconds as a bigint, no later than April 2262, or 0n");
}

function choiceOf(value: unknown): boolean | null {
  return value === null || value === undefined ? null : Boolean(value);
}

function refusal(field: string, wanted: string): TypeError {
  return new TypeError(`${field} of a request has to be ${wanted}`);
}
