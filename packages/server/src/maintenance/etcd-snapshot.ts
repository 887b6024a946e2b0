// The file that `etcdctl snapshot save` writes: a database of etcd 3, followed by its SHA-256.

import { createHash } from "node:crypto";
import { fstatSync, readSync } from "node:fs";
import type { SnapshotBlob } from "../api/maintenance-api.ts";
import { AuthError } from "../auth/accounts/auth-error.ts";
import { BoltError, boltSizeBytes, numberIn, readBolt } from "../backend/bolt-reader.ts";
import { measureBolt, writeBolt } from "../backend/bolt-writer.ts";
import { readDatabase, UnsupportedDatabaseError } from "../backend/database-reader.ts";
import { surveyDatabase, type Survey } from "../backend/database-survey.ts";
import type { DatabaseWriter } from "../backend/database-writer.ts";
import { BASE_LEVEL } from "../config/feature-level.ts";
import { runSliced, withoutPauses } from "../scheduling/time-slicing.ts";
import { BackupError, checkedHeader, NO_TIME, type LoadedBackup } from "./backup-format.ts";

/** The content of a snapshot. */
export interface EtcdSnapshot extends LoadedBackup {
  /** Whether the snapshot descends from one of kv, but has only what etcd stores, because etcd has changed it. */
  readonly isOutdated: boolean;
}

const CHECKSUM_BYTES = 32;
const READ_BYTES = 1024 * 1024;

/** The length of a database is a multiple of this, by which etcd's tools recognize the checksum. */
const SECTOR_BYTES = 512;

/** gRPC clients limit a message to 4 MiB by default, and a page can be larger. */
const BLOB_BYTES = 128 * 1024;

/** Yields a snapshot in blobs, and awaits `pause` after each slice of work. */
export async function* encodeEtcdSnapshot(
  database: DatabaseWriter,
  pause: () => Promise<void>,
): AsyncGenerator<SnapshotBlob, void, void> {
  const buckets = await runSliced(database.prepare(), pause);
  const layout = await runSliced(measureBolt(buckets), pause);
  const hash = createHash("sha256");
  let remainingBytes = layout.sizeBytes;
  for (const pages of writeBolt(buckets, layout)) {
    for (let at = 0; at < pages.length; at += BLOB_BYTES) {
      const blob = pages.subarray(at, at + BLOB_BYTES);
      hash.update(blob);
      remainingBytes -= blob.length;
      yield { blob, remainingBytes };
      await pause();
    }
  }
  yield { blob: hash.digest(), remainingBytes: 0 };
}

/** Verifies and loads the snapshot in a regular file. @throws {BackupError} */
export function readEtcdSnapshot(file: number): EtcdSnapshot {
  const sha256 = withBackupErrors(() => verifiedChecksum(file));
  return { ...loadDatabase(file), sha256 };
}

/** Verifies and surveys a snapshot, and loads it too if its keys fit into the budget. @throws {BackupError} */
export function surveyEtcdSnapshot(
  file: number,
  budgetBytes: number,
): { survey: Survey; snapshot: EtcdSnapshot | null } {
  return withBackupErrors(() => {
    const sha256 = verifiedChecksum(file);
    const memoryBytes = budgetBytes / 2;
    const options = { v2: null, level: BASE_LEVEL, memoryBytes };
    const survey = readBolt(file, (open) => withoutPauses(surveyDatabase(open, options)));
    const fits = survey.neededBytes <= budgetBytes;
    return { survey, snapshot: fits ? { ...loadDatabase(file, memoryBytes), sha256 } : null };
  });
}

/** Loads a database, which need not have a checksum. @throws {BackupError} */
export function loadDatabase(
  source: string | number,
  scanBytes: number = Infinity,
): Omit<EtcdSnapshot, "sha256"> {
  return withBackupErrors(() =>
    readBolt(source, (open) => {
      const { store, origin, isOutdated } = readDatabase(open, scanBytes);
      const fields = origin ?? {
        level: store.featureLevel,
        clusterId: "",
        raftIndex: Math.max(1, numberIn(open("meta"), "consistent_index")),
        raftTerm: Math.max(1, numberIn(open("meta"), "term")),
        time: NO_TIME,
      };
      // Without the snapshot's time, members that are restored separately could not agree on TTLs.
      return {
        store,
        header: checkedHeader({ ...fields, index: store.index }),
        keepsLeases: origin === null,
        isOutdated,
      };
    }),
  );
}

function verifiedChecksum(file: number): string {
  const { size } = fstatSync(file);
  const databaseBytes = size < SECTOR_BYTES ? SECTOR_BYTES : boltSizeBytes(file);
  if (size >= databaseBytes && size % SECTOR_BYTES === 0)
    throw new BackupError(
      "E_TRUNCATED",
      "the snapshot has no checksum: it is truncated, or a copy of member/snap/db. Use etcdctl snapshot save",
    );
  const end = size - CHECKSUM_BYTES;
  if (end < databaseBytes) throw new BackupError("E_TRUNCATED", "the snapshot is truncated");
  const hash = createHash("sha256");
  const buffer = Buffer.allocUnsafe(READ_BYTES);
  const read = (at: number, length: number): Buffer =>
    buffer.subarray(0, readSync(file, buffer, 0, length, at));
  for (let at = 0; at < end; at += READ_BYTES) hash.update(read(at, Math.min(READ_BYTES, end - at)));
  const sha256 = hash.digest("hex");
  if (sha256 !== read(end, CHECKSUM_BYTES).toString("hex"))
    throw new BackupError("E_CORRUPT", "the snapshot is corrupt: checksum mismatch");
  return sha256;
}

function withBackupErrors<T>(read: () => T): T {
  try {
    return read();
  } catch (cause) {
    if (cause instanceof BoltError)
      throw new BackupError("E_CORRUPT", `the snapshot is corrupt: ${cause.message}`, { cause });
    if (cause instanceof UnsupportedDatabaseError || cause instanceof AuthError)
      throw new BackupError("E_FORMAT", `the snapshot cannot be loaded: ${cause.message}`, { cause });
    throw cause;
  }
}
