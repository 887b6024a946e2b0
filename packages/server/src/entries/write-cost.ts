// Estimates the memory that long values and paths need when they are printed.

import {
  DIRECTORY_BYTES,
  FILE_BYTES,
  peekText,
  QUOTED_UNIT_MAX_BYTES,
  quoteJson,
  storedBytes,
  stringBytes,
  type StoredValue,
} from "@kv/store/internal";
import { nextIteration, sliceEnd } from "../scheduling/time-slicing.ts";
import type { Request } from "./v2/request.ts";

/** Longer strings are scanned for characters that JSON escapes. */
const UNSCANNED_PATH_UNITS = 64 * 1024;
const UNSCANNED_VALUE_UNITS = 384 * 1024;

const QUOTE_UNITS = 2;

/** Finds the first character that `quoteJson` may escape. */
const MAY_BE_ESCAPED = /[^ !#-%'-;=?-[\]-\u2027]/;

/** The units that `quoteJson` adds to each ASCII character. */
const ADDED_UNITS = Uint8Array.from(
  { length: 0x80 },
  (_, unit) => quoteJson(String.fromCharCode(unit)).length - 3,
);

/** Returns what the store counts for a file, or for a directory if `value` is null, without its path. */
export function contentBytes(value: StoredValue | null): number {
  return value === null ? DIRECTORY_BYTES : FILE_BYTES + storedBytes(value);
}

/** Returns by how much `valueBytes` exceeds what the store counts for a value. */
export function escapeBytes(value: StoredValue, measured?: Request["measured"]): number {
  if (value.length <= UNSCANNED_VALUE_UNITS) return 0;
  return (measured?.val === value ? measured.costBytes : valueBytes(peekText(value))) - storedBytes(value);
}

/** Returns an upper bound of `escapeBytes`, without a scan. */
export function escapeBound(value: StoredValue): number {
  if (value.length <= UNSCANNED_VALUE_UNITS) return 0;
  return QUOTE_UNITS + QUOTED_UNIT_MAX_BYTES * value.length - storedBytes(value);
}

/** Computes the cost of a long value over several event-loop iterations, so that `escapeBytes` need not scan it. */
export async function measureInSlices(request: Request): Promise<void> {
  const { val } = request;
  if (val.length <= UNSCANNED_VALUE_UNITS) return;
  let units = QUOTE_UNITS;
  for (let start = 0; start < val.length;) {
    await nextIteration();
    const end = sliceEnd(val, start, UNSCANNED_VALUE_UNITS);
    units += quotedUnits(val.slice(start, end)) - QUOTE_UNITS;
    start = end;
  }
  request.measured = { val, costBytes: Math.max(stringBytes(val), units) };
}

/**
 * Returns the memory that a value needs. A long value counts with its size in JSON if that is larger, because a member
 * holds the whole quoted value while it reads a snapshot or prints a response.
 */
export function valueBytes(value: string): number {
  const sizeBytes = stringBytes(value);
  return value.length <= UNSCANNED_VALUE_UNITS ? sizeBytes : Math.max(sizeBytes, quotedUnits(value));
}

/**
 * Returns the cost of a key and all its parent directories. It grows with depth times length, because snapshots and
 * recursive listings print the full path at every level.
 */
export function expandedPathBytes(path: string): number {
  let units = path.length;
  let directoryCount = 0;
  for (let slash = path.indexOf("/", 1); slash !== -1; slash = path.indexOf("/", slash + 1)) {
    units += slash;
    directoryCount++;
  }
  const bytesPerUnit =
    units <= UNSCANNED_PATH_UNITS ? 1 : Math.max(stringBytes(path), quotedUnits(path)) / path.length;
  return directoryCount * DIRECTORY_BYTES + Math.ceil(units * bytesPerUnit);
}

/** Returns `quoteJson(text).length`. Building that string can block the event loop for most of a second. */
function quotedUnits(text: string): number {
  const { length } = text;
  let units = length + QUOTE_UNITS;
  const first = text.search(MAY_BE_ESCAPED);
  if (first < 0) return units;
  for (let at = first; at < length; at++) {
    const unit = text.charCodeAt(at);
    if (unit < 0x80) units += ADDED_UNITS[unit] ?? 0;
    else if ((unit & 0xfc00) === 0xd800 && (text.charCodeAt(at + 1) & 0xfc00) === 0xdc00) at++; // a surrogate pair
    else if ((unit & 0xf800) === 0xd800 || unit === 0x2028 || unit === 0x2029)
      units += QUOTED_UNIT_MAX_BYTES - 1;
  }
  return units;
}
