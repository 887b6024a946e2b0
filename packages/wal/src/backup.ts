// Backs up a member's newest valid snapshot and the WAL after it, even while the member runs. The backup gets
// new member and cluster IDs so that it cannot be mistaken for its source. Restore it with force-new-cluster.
//
//   member/snap/%016x-%016x.snap     the snapshot, if any
//   member/wal/0-0.wal               crc, metadata, snapshot {0,0}, entries, state, snapshot record

import { nodeIdFromHalves } from "@kv/raft/internal";
import type { NodeId, Snapshot } from "@kv/raft";
import type { DataDirPaths } from "./data-dir.ts";
import { Encoder } from "./encoder.ts";
import { WalError } from "./errors.ts";
import type { FileSystem } from "./file-system.ts";
import { listSegments, readLog } from "./log-reader.ts";
import { BEGINNING, encodeMetadata } from "./record.ts";
import type { SnapshotPosition, WalMetadata } from "./record.ts";
import type { LogContent } from "./replay.ts";
import { segmentAt, type Segment } from "./segment.ts";
import { SegmentFile } from "./segment-file.ts";
import { Snapshotter } from "./snap/snapshotter.ts";

/** The source and target directories of a backup. */
export interface BackupPaths {
  readonly source: Pick<DataDirPaths, "wal" | "snap">;
  /** Must not contain a WAL or a snapshot. */
  readonly target: Pick<DataDirPaths, "wal" | "snap">;
}

/** Options for {@link backUp}. */
export interface BackupOptions {
  readonly fileSystem: FileSystem;
  /** Fills the array with random bytes. Used to generate the new IDs. */
  readonly random: (bytes: Uint8Array<ArrayBuffer>) => Uint8Array;
  /** Overwrites secrets in place before they are written. @internal */
  readonly redact?: (snapshot: Uint8Array | null, entries: LogContent["entries"]) => void;
  /** Called before each step. */
  readonly onStep?: (step: "read" | "write snapshot" | "write log") => void;
}

/** Describes a finished backup. */
export interface BackupSummary {
  /** The new member and cluster IDs. */
  readonly metadata: WalMetadata;
  /** The snapshot's index, or 0 if there is no snapshot. */
  readonly snapshotIndex: number;
  readonly entryCount: number;
  /** The commit index at the time of the backup. etcd drops later entries on restore. */
  readonly commit: number;
  readonly lastIndex: number;
}

/** A read can fail if it races with a running server's write or purge, but rarely twice in a row. */
const READ_ATTEMPTS_MAX = 3;

/**
 * Writes a durable backup. The source is never modified, and is fully read and validated before anything is
 * written.
 *
 * @throws {WalError} `E_EXISTS` if the target contains data, `E_FAILED` if a write fails, or any error of
 *   `readLog`.
 */
export async function backUp(places: BackupPaths, options: BackupOptions): Promise<BackupSummary> {
  const { fileSystem } = options;
  await checkTargetEmpty(places.target, fileSystem);
  options.onStep?.("read");
  const { snapshot, log } = await readSource(places.source, fileSystem);
  options.redact?.(snapshot?.data ?? null, log.entries);
  const metadata = { nodeId: newId(options.random), clusterId: newId(options.random) };
  await makeDirectories(places.target, fileSystem);
  if (snapshot !== null) {
    options.onStep?.("write snapshot");
    const snapshotter = new Snapshotter(places.target.snap, { fileSystem });
    await snapshotter.save(snapshot.meta, snapshot.data ?? new Uint8Array());
  }
  options.onStep?.("write log");
  await writeLog(places.target.wal, { ...log, metadata }, snapshot?.meta ?? BEGINNING, fileSystem);
  const snapshotIndex = snapshot?.meta.index ?? 0;
  return {
    metadata,
    snapshotIndex,
    entryCount: log.entries.length,
    commit: log.hardState.commit,
    lastIndex: snapshotIndex + log.entries.length,
  };
}

async function checkTargetEmpty(target: BackupPaths["target"], fileSystem: FileSystem): Promise<void> {
  const segments = await listSegments(target.wal, fileSystem);
  const snapshot = await new Snapshotter(target.snap, { fileSystem }).load({ readOnly: true });
  if (segments.length > 0 || snapshot !== null) {
    throw new WalError("E_EXISTS", "file already exists: the backup directory holds data already");
  }
}

async function readSource(
  source: BackupPaths["source"],
  fileSystem: FileSystem,
): Promise<{ readonly snapshot: Snapshot | null; readonly log: LogContent }> {
  const snapshotter = new Snapshotter(source.snap, { fileSystem });
  for (let attempt = 1; ; attempt++) {
    try {
      const snapshot = await snapshotter.load({ readOnly: true });
      const at = snapshot === null ? BEGINNING : snapshot.meta;
      return { snapshot, log: await readLog(source.wal, { at, fileSystem }) };
    } catch (error) {
      if (!(error instanceof WalError) || attempt === READ_ATTEMPTS_MAX) throw error;
    }
  }
}

async function makeDirectories(target: BackupPaths["target"], fileSystem: FileSystem): Promise<void> {
  try {
    await fileSystem.makeDirectory(target.snap);
    await fileSystem.makeDirectory(target.wal);
  } catch (cause) {
    throw new WalError("E_FAILED", "the backup directory cannot be created", { cause });
  }
}

export async function writeLog(
  directory: string,
  log: LogContent,
  at: SnapshotPosition,
  fileSystem: FileSystem,
  segment: Segment = segmentAt(0, 0),
): Promise<void> {
  const encoder = new Encoder(0);
  encoder.putCrc();
  encoder.putMetadata(encodeMetadata(log.metadata));
  encoder.putFormat(log.format ?? 1);
  encoder.putSnapshotPosition(BEGINNING);
  for (const entry of log.entries) encoder.putEntry(entry);
  if (log.hardState.term > 0) encoder.putState(log.hardState);
  encoder.putSnapshotPosition(at);
  try {
    const file = await SegmentFile.create(directory, segment, encoder.take(), fileSystem);
    await file.close();
  } catch (cause) {
    throw new WalError("E_FAILED", "the log of the backup cannot be written", { cause });
  }
}

function newId(random: BackupOptions["random"]): NodeId {
  const bytes = new DataView(random(new Uint8Array(8)).buffer);
  // Set the low bit, because ID 0 means "no node".
  return nodeIdFromHalves(bytes.getUint32(0), (bytes.getUint32(4) | 1) >>> 0);
}
