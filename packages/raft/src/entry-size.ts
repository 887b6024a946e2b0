// Entry size accounting. Message and apply limits count encoded bytes; the limit on uncommitted entries
// counts payload bytes.

import { entrySize } from "./codec/entry.ts";
import type { Entry } from "./types.ts";

/** The memory overhead of one entry, excluding its data. */
export const ENTRY_BYTES = 256;

/** Returns the total encoded size of `entries` in bytes. */
export function entriesSizeBytes(entries: readonly Entry[]): number {
  let sizeBytes = 0;
  for (let i = 0; i < entries.length; i++) sizeBytes += entrySize(entries[i]!);
  return sizeBytes;
}

/** Returns the total payload size of `entries` in bytes. */
export function payloadSizeBytes(entries: readonly Entry[]): number {
  let sizeBytes = 0;
  for (let i = 0; i < entries.length; i++) sizeBytes += entries[i]!.data?.length ?? 0;
  return sizeBytes;
}

/**
 * Returns the largest `end` ≤ `hi` such that positions [lo, end) of `entries` encode to at most
 * `maxSizeBytes`. The range includes at least one entry if lo < hi.
 */
export function limitSize(entries: readonly Entry[], lo: number, hi: number, maxSizeBytes: number): number {
  if (lo >= hi) return lo;
  let sizeBytes = entrySize(entries[lo]!);
  for (let end = lo + 1; end < hi; end++) {
    sizeBytes += entrySize(entries[end]!);
    if (sizeBytes > maxSizeBytes) return end;
  }
  return hi;
}
