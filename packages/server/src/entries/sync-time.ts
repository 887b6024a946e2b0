// Reads the leader's clock from a raft entry.

import type { Entry } from "@kv/raft";
import { v2RequestIn } from "./summary.ts";

/** A SYNC entry is smaller than this, so larger entries need no decoding to find the time. */
const SYNC_BYTES_MAX = 128;
/** The Y of "SYNC". Most other small entries lack this byte, and need no decoding either. */
const LETTER_Y = 0x59;
const NANOS_PER_MS = 1_000_000n;

/** Returns the leader's clock in a SYNC entry, in Unix milliseconds and rounded up, or null if the entry has no time. */
export function timeOf(entry: Entry): number | null {
  if (entry.data === null || entry.data.length > SYNC_BYTES_MAX || !entry.data.includes(LETTER_Y))
    return null;
  const request = v2RequestIn(entry);
  if (request?.method !== "SYNC" || request.time <= 0n) return null;
  return Number((request.time + NANOS_PER_MS - 1n) / NANOS_PER_MS);
}
