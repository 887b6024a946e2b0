// Implements raft's `StableStorage` on a WAL and a snapshot directory, and defines the order of writes
// between them.

import type { Entry, HardState, Snapshot, SnapshotMeta } from "@kv/raft";
import type { SaveBatch, SnapshotFiles, StableStorage } from "@kv/raft/node";
import { messageOf } from "@kv/shared/error-message";
import type { DirectoryLock } from "../lock.ts";
import type { WalLogger, SaveOptions } from "../options.ts";
import type { Snapshotter } from "../snap/snapshotter.ts";
import type { SpoolSnapshot } from "../snap/spool.ts";
import { replayInChunks, type StoredFile } from "../stored-file.ts";
import type { Wal } from "../wal.ts";
import type { SnapshotPosition } from "../record.ts";

/** How many snapshots and segments to keep, including those in use. 0 keeps all. */
export interface Retention {
  readonly maxSnapshots: number;
  readonly maxSegments: number;
  /**
   * The space for one more snapshot per segment, from which past states can be replayed. Default: 0.
   *
   * @internal
   */
  readonly historyBytes?: number;
  /**
   * Keeps more than `maxSegments` until the full segments have this size. Default: 0.
   *
   * @internal
   */
  readonly minWalBytes?: number;
  /**
   * The raft index after a gap in the WAL. No replay crosses a gap, so `historyBytes` treats it as the start of a
   * segment. Default: 0.
   *
   * @internal
   */
  readonly gapIndex?: number;
  /**
   * Keeps more than `maxSegments` if a start from the oldest snapshot needs them. Until there are `maxSnapshots`,
   * that is the whole WAL. Default: false.
   *
   * @internal
   */
  readonly keepsFallback?: boolean;
}

/** The components of a `DiskStorage`, which takes ownership of them. */
export interface DiskParts {
  readonly wal: Wal;
  readonly snapshotter: Snapshotter;
  readonly lock: DirectoryLock | null;
  readonly kept: Retention;
  readonly logger: WalLogger | null;
}

/** Durable storage for `runNode`. Any write failure is fatal and stops the node. */
export class DiskStorage implements StableStorage {
  /**
   * Pass this to `runNode` to keep snapshot state on disk instead of in memory. The transport must be able to
   * send a snapshot from its `source`, as `@kv/rafthttp` does.
   */
  readonly snapshotFiles: SnapshotFiles;
  /** Writes an incoming snapshot to a temporary file, which `save` then renames. @internal */
  readonly spoolSnapshot: SpoolSnapshot;
  readonly #parts: DiskParts;

  constructor(parts: DiskParts) {
    this.#parts = parts;
    this.spoolSnapshot = parts.snapshotter.spool.receive;
    this.snapshotFiles = {
      save: (meta, state) => this.#saveFile(meta, () => parts.snapshotter.save(meta, state)),
      source: (meta, sizeBytes) => parts.snapshotter.source(meta, sizeBytes),
    };
  }

  /** Saves a batch, starting with its received snapshot if it has one. */
  save(batch: SaveBatch & SaveOptions): Promise<void> {
    if (batch.snapshot !== null) return this.#saveReceived(batch.snapshot, batch);
    return this.#parts.wal.save(batch.hardState, batch.entries, batch.mustSync, batch);
  }

  /**
   * Durably saves a snapshot, first its WAL record and then its file. Then purges files beyond the retention
   * limits.
   */
  saveSnapshot(snapshot: Snapshot): Promise<void> {
    const { meta, data, source } = snapshot;
    const { snapshotter } = this.#parts;
    return this.#saveFile(meta, () =>
      data === null && source !== undefined
        ? snapshotter.saveFrom(meta, source)
        : snapshotter.save(meta, data ?? new Uint8Array()),
    );
  }

  /** See {@link Wal.raiseFormat}. */
  raiseFormat(format: 2 | 3 | 4 | 5): Promise<void> {
    return this.#parts.wal.raiseFormat(format);
  }

  async #saveFile({ index, term }: SnapshotMeta, save: () => Promise<void>): Promise<void> {
    const { wal, kept, logger } = this.#parts;
    await wal.saveSnapshotRecord({ index, term });
    await save();
    await wal.release(index);
    try {
      await this.purge(kept);
    } catch (error) {
      // A failed purge is not fatal. The next snapshot retries it.
      const reason = messageOf(error);
      logger?.warn("cannot purge old WAL segments or snapshots", { code: "purge-failed", reason });
    }
  }

  /**
   * Removes the oldest snapshots and released segments beyond the retention limits. With `isSlow`, large
   * snapshots are deleted over several seconds, or until `close`, so that saves do not stall.
   *
   * @returns The names of the removed files.
   * @throws {WalError} `E_IO`
   */
  async purge(
    retention: Retention,
    { isSlow = false }: { readonly isSlow?: boolean } = {},
  ): Promise<readonly string[]> {
    const { wal, snapshotter } = this.#parts;
    const { maxSnapshots, historyBytes = 0, minWalBytes = 0, gapIndex = 0 } = retention;
    const starts = wal.segmentIndexes;
    const segmentIndexes =
      gapIndex > (starts[0] ?? 0) ? [...starts, gapIndex].toSorted((a, b) => a - b) : starts;
    const snapshots =
      historyBytes > 0
        ? await snapshotter.purgeKeeping(maxSnapshots, { segmentIndexes, limitBytes: historyBytes })
        : await snapshotter.purge({ maxSnapshots, isSlow });
    let { maxSegments } = retention;
    if (maxSegments > 0 && minWalBytes > 0)
      maxSegments = Math.max(maxSegments, await wal.countSegmentsHolding(minWalBytes));
    if (maxSegments > 0 && retention.keepsFallback === true)
      maxSegments = Math.max(maxSegments, await this.#countFallbackSegments(maxSnapshots));
    return [...snapshots, ...(await wal.purge({ maxSegments }))];
  }

  async #countFallbackSegments(maxSnapshots: number): Promise<number> {
    const { wal, snapshotter } = this.#parts;
    const oldestIndex = (await snapshotter.listFiles()).at(-maxSnapshots)?.position.index ?? 0;
    const starts = wal.segmentIndexes;
    return (
      starts.length -
      Math.max(
        0,
        starts.findLastIndex((start) => start < oldestIndex),
      )
    );
  }

  /**
   * Lists the files, oldest first. The segments are listed last, so they have the record of every snapshot.
   *
   * @internal
   */
  async listFiles(): Promise<{
    readonly snapshots: readonly StoredFile[];
    readonly segments: readonly StoredFile[];
    /** See `replayInChunks`. */
    readonly replay: (at: SnapshotPosition) => AsyncIterable<readonly Entry[]>;
  }> {
    const { wal, snapshotter } = this.#parts;
    const snapshots = await snapshotter.listFiles();
    const segments = await wal.listFiles();
    return { snapshots, segments, replay: (at) => replayInChunks(segments, at) };
  }

  /** Closes the WAL cleanly and unlocks the directory. */
  async close(): Promise<void> {
    const { wal, snapshotter, lock } = this.#parts;
    snapshotter.stopThrottling();
    try {
      await snapshotter.spool.close();
      await wal.close();
    } finally {
      await lock?.release();
    }
  }

  async #saveReceived(snapshot: Snapshot, batch: SaveBatch & SaveOptions): Promise<void> {
    await this.saveSnapshot(snapshot);
    await this.#parts.wal.save(hardStateAt(batch.hardState, snapshot), batch.entries, true);
  }
}

/** Raises the commit index to a received snapshot's index, because replay from that snapshot starts there. */
function hardStateAt(hardState: HardState | null, snapshot: Snapshot): HardState | null {
  if (hardState === null || hardState.commit >= snapshot.meta.index) return hardState;
  return { ...hardState, commit: snapshot.meta.index };
}
