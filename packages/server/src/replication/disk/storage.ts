// The storage of a member: raft's stable storage plus fsync metrics, purging and a check for a deleted WAL.

import type { SnapshotFiles, StableStorage } from "@kv/raft/node";
import type { DiskStorage } from "@kv/wal";
import type { ServerConfig } from "../../config/config.ts";
import type { DurationHistogram } from "../../stats/metrics.ts";

/** The space for old snapshots, from which `kvctl rollback` replays the WAL. */
export const HISTORY_SNAPSHOT_BYTES = 256_000_000;

/** Over 12 hours of 100-byte values at 30 entries per second. It is a size because segments shrink with memory. */
export const HISTORY_WAL_BYTES = 320_000_000;

/** Holds a member's WAL and snapshots. A failed save is fatal: the raft node stops the member. */
export interface MemberStorage extends StableStorage {
  readonly fsyncDurations: DurationHistogram;
  readonly snapshotFiles: SnapshotFiles;
  /** Durably marks the WAL as a data format that older programs reject. */
  readonly raiseFormat: DiskStorage["raiseFormat"];
  /** Deletes WAL segments and snapshots that are no longer needed, and returns their names. */
  purge(
    limits: Pick<ServerConfig, "maxSnapshots" | "maxWals"> & { readonly gapIndex?: number },
    historyBytes?: number,
    minWalBytes?: number,
  ): Promise<readonly string[]>;
  /** Whether a restart would find the WAL. Writes to a deleted file succeed, so they do not reveal this. */
  hasLog(): Promise<boolean>;
  /** @internal Absent without a data directory. */
  readonly listFiles?: DiskStorage["listFiles"];
  /** @internal Absent without a data directory. */
  readonly spoolSnapshot?: DiskStorage["spoolSnapshot"];
}

/** Adapts the storage of `@kv/wal`. */
export function diskStorage(
  disk: DiskStorage,
  fsyncDurations: DurationHistogram,
  hasLog: () => Promise<boolean>,
): MemberStorage {
  return {
    fsyncDurations,
    hasLog,
    snapshotFiles: disk.snapshotFiles,
    spoolSnapshot: disk.spoolSnapshot,
    save: (batch) => disk.save(batch),
    saveSnapshot: (snapshot) => disk.saveSnapshot(snapshot),
    raiseFormat: (format) => disk.raiseFormat(format),
    listFiles: () => disk.listFiles(),
    close: () => disk.close(),
    purge: ({ maxSnapshots, maxWals, gapIndex = 0 }, historyBytes = 0, minWalBytes = 0) =>
      disk.purge(
        { maxSnapshots, maxSegments: maxWals, historyBytes, minWalBytes, gapIndex },
        { isSlow: true },
      ),
  };
}
