// Decides when a snapshot is worth its cost, which grows with the size of the state.

import { ENTRY_BYTES } from "../entry-size.ts";

/** The entry data that triggers a snapshot of a small state. */
export const SNAPSHOT_LOG_BYTES: number = 64 * 1024 * 1024;

/**
 * A large state is snapshotted after one entry per this many bytes of its size. Writing 2 KiB costs about as
 * much CPU as replaying two entries at startup, and competes with WAL writes for the disk.
 */
const STATE_BYTES_PER_ENTRY = 2_048;

/**
 * The default schedule of `SnapshotPolicy`, for programs that call `createSnapshot` themselves.
 *
 * A small state is due after `minEntries` entries or 64 MiB. To limit write amplification, a large state waits
 * for one entry per 2 KiB, or for as many log bytes as its own size. The raft log stays in memory until then, so
 * the wait ends once it exceeds both `minEntries` and 64 MiB, or `maxMemoryBytes`.
 */
export function isSnapshotDue(interval: {
  /** The number of entries applied since the last snapshot. */
  readonly entryCount: number;
  /** The size of those entries' data. */
  readonly logBytes: number;
  /** The size of the last snapshot, or 0. */
  readonly stateBytes: number;
  readonly minEntries: number;
  /** The memory limit for those entries. Each counts as its data plus 256 bytes. */
  readonly maxMemoryBytes: number;
}): boolean {
  const { entryCount, logBytes, stateBytes, minEntries, maxMemoryBytes } = interval;
  if (logBytes + ENTRY_BYTES * entryCount > maxMemoryBytes) return true;
  if (logBytes > Math.max(SNAPSHOT_LOG_BYTES, stateBytes)) return true;
  if (entryCount < minEntries) return false;
  return logBytes > SNAPSHOT_LOG_BYTES || entryCount > stateBytes / STATE_BYTES_PER_ENTRY;
}
