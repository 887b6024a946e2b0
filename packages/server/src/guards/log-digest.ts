// Samples the committed entries of a raft log, to compare it with that of a peer.
//
// Requests cannot match by coincidence, because each has a unique request ID or the leader's time. The empty entry of a
// new leader can, but a log with only such entries has no data to lose. Conf changes are skipped: each member writes
// the first ones itself, with the names that it was given for its peers.

import { createHash } from "node:crypto";
import { EntryType, type Entry, type MemoryStorage } from "@kv/raft";
import type { LogDigest } from "../cluster/peer-reports.ts";
import { timeOf } from "../entries/sync-time.ts";

/**
 * A digest has each of the first 64 entries in memory, and after those one entry per interval. A new or restored
 * cluster may have no entry at an interval yet. The count starts at the first entry in memory, because a restored log
 * starts at any index.
 */
const DENSE_SAMPLE_COUNT = 64;
const SAMPLE_INTERVAL = 512;
/** Bounds the search for a SYNC entry. */
const SYNC_DISTANCE_MAX = 16_384;
const HASH_LENGTH = 16;
/** A request starts with its ID; the rest can be megabytes. */
const HEAD_BYTES = 256;

/**
 * Samples the committed requests that are still in memory. Uses the storage's commit index: raft's can be
 * higher while the storage still holds an old leader's entries, until the new leader's are saved.
 * Also samples the indexes of `other`, a peer's digest.
 */
export function digestLog(log: MemoryStorage, other: LogDigest = {}): LogDigest {
  const digest: Record<string, string> = {};
  const [first, last] = [log.firstIndex(), Math.min(log.initialState().hardState.commit, log.lastIndex())];
  const indexes = new Set(Object.keys(other).map(Number).filter(Number.isInteger));
  const denseEnd = first + DENSE_SAMPLE_COUNT - 1;
  for (let index = first; index <= last;) {
    indexes.add(index);
    index = index < denseEnd ? index + 1 : (Math.floor(index / SAMPLE_INTERVAL) + 1) * SAMPLE_INTERVAL;
  }
  for (const index of indexes) {
    const entry = index >= first && index <= last ? entryAt(log, index) : undefined;
    if (entry?.type === EntryType.Normal)
      digest[index] = `${entry.term}:${hashOf(entry.data?.subarray(0, HEAD_BYTES) ?? "")}`;
  }
  return digest;
}

/** The lowest index that both digests contain with different values, or at which their terms contradict each other. */
export function firstDifference(own: LogDigest, other: LogDigest): number | null {
  const indexes = Object.keys({ ...own, ...other })
    .map(Number)
    .filter(Number.isInteger)
    .toSorted((a, b) => a - b);
  const termAt = (index = -1): number => Number.parseInt(own[index] ?? other[index] ?? "0", 10);
  const differs = (index: number, at: number): boolean => {
    const isInBoth = index in own && index in other;
    // Within one log, terms never decrease.
    const hasLowerTerm = termAt(index) < termAt(indexes[at - 1]);
    return hasLowerTerm || (isInBoth && own[index] !== other[index]);
  };
  return indexes.find(differs) ?? null;
}

/** Returns the leader's time in the last committed SYNC entry, or NaN if that is not in memory. */
export function lastSyncMs(log: MemoryStorage): number {
  const { commit } = log.initialState().hardState;
  const last = Math.min(commit, log.lastIndex());
  for (let index = last; index >= Math.max(log.firstIndex(), last - SYNC_DISTANCE_MAX); index--) {
    const entry = entryAt(log, index);
    const unixMs = entry && timeOf(entry);
    if (unixMs) return unixMs;
  }
  return Number.NaN;
}

/** What a member reports about the end of its committed log. */
export interface LogEnd {
  readonly commit: number;
  /** See `lastSyncMs`. */
  readonly syncMs: number;
  readonly hasLogId: boolean;
  readonly isServing: boolean;
}

/**
 * Reports whether, of two logs without a common entry, the longer one appears to be from an earlier cluster. That is no
 * proof: a member can lag, and a clock can step back.
 */
export function isAnachronism(a: LogEnd, b: LogEnd): boolean {
  const [longer, shorter] = a.commit > b.commit ? [a, b] : [b, a];
  if (a.commit === b.commit) return false;
  // A log whose cluster has a quorum is the current one.
  if (longer.isServing) return false;
  const hasBothTimes = !Number.isNaN(longer.syncMs) && !Number.isNaN(shorter.syncMs);
  if (hasBothTimes) return longer.syncMs < shorter.syncMs;
  const isShorterEstablished = shorter.hasLogId || shorter.isServing;
  return isShorterEstablished;
}

/** Hashes the first request of a cluster. Returns null unless the log has it, and it is committed. */
export function hashFirstRequest(log: MemoryStorage, appliedIndex: number = 0): string | null {
  if (log.firstIndex() !== 1) return null;
  const { commit } = log.initialState().hardState;
  // A follower applies entries before it has stored their commit index.
  for (let index = 1; index <= Math.min(Math.max(commit, appliedIndex), log.lastIndex()); index++) {
    const entry = entryAt(log, index);
    if (entry?.type === EntryType.Normal && entry.data?.length) return hashOf(entry.data);
  }
  return null;
}

export function hashOf(data: Uint8Array | string): string {
  return createHash("sha256").update(data).digest("hex").slice(0, HASH_LENGTH);
}

function entryAt(log: MemoryStorage, index: number): Entry | undefined {
  const entries = log.entries(index, index + 1, Number.POSITIVE_INFINITY);
  return typeof entries === "object" && "length" in entries ? entries[0] : undefined;
}
