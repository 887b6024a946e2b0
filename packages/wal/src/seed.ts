// Creates a data directory that starts from a given snapshot, for restoring a backup.
//
// The snapshot is written first and the WAL last, each with an atomic rename. An interrupted run therefore leaves
// an empty directory, or a snapshot without a WAL, from which no node starts.

import { join } from "node:path";
import { NONE, type SnapshotMeta } from "@kv/raft";
import { writeLog } from "./backup.ts";
import { detectDataDir, pathsOf } from "./data-dir.ts";
import { WalError } from "./errors.ts";
import { listOrEmpty, type FileSystem } from "./file-system.ts";
import { lockDirectory } from "./lock.ts";
import type { WalMetadata } from "./record.ts";
import { UNFINISHED_SUFFIX } from "./segment.ts";
import { Snapshotter } from "./snap/snapshotter.ts";

/** A data directory and its WAL directory, which is `""` for the default. */
export interface SeedTarget {
  readonly dataDir: string;
  readonly walDir: string;
}

/** The initial content of a data directory. */
export interface Seed {
  readonly metadata: WalMetadata;
  readonly meta: SnapshotMeta;
  /** The snapshot's data. Each chunk is written before the next is requested. */
  readonly state: AsyncIterable<Uint8Array>;
  /**
   * The data format to mark the WAL with. Default: 1.
   *
   * @internal
   */
  readonly format?: number;
  /**
   * Makes the seed replace the content of an etcd 3 directory, if this returns true while the directory is locked. The
   * database is removed last, so that an interrupted run can be repeated.
   *
   * @internal
   */
  readonly mayReplace?: (() => Promise<boolean>) | undefined;
}

/**
 * Checks that a directory contains no data of a member or proxy, valid or not.
 *
 * @throws {WalError} `E_EXISTS`, or any error of `detectDataDir`.
 */
export async function checkDataDirEmpty(
  { dataDir, walDir }: SeedTarget,
  fileSystem: FileSystem,
): Promise<void> {
  const kind = await detectDataDir(dataDir, fileSystem, { walDir });
  if (kind !== "empty" && kind !== "member") throw containsData(dataDir);
  const { snap, wal } = pathsOf(dataDir, { walDir });
  for (const directory of new Set([snap, wal, pathsOf(dataDir).wal])) {
    const names = await listOrEmpty(fileSystem, directory, "data");
    if (names.some((name) => !name.endsWith(UNFINISHED_SUFFIX) && name !== "lost+found"))
      throw containsData(directory);
  }
}

/**
 * Durably writes a snapshot and a WAL that starts at it. The directory is locked meanwhile.
 *
 * @throws {WalError} `E_EXISTS` if the directory contains data, `E_LOCKED`, `E_FAILED`.
 */
export async function seedDataDir(
  target: SeedTarget,
  { metadata, meta, state, format = 1, mayReplace }: Seed,
  fileSystem: FileSystem,
): Promise<void> {
  const { member, snap, wal, v3Database } = pathsOf(target.dataDir, target);
  if (mayReplace === undefined) await checkDataDirEmpty(target, fileSystem);
  try {
    for (const directory of [snap, wal]) await fileSystem.makeDirectory(directory);
  } catch (cause) {
    throw new WalError("E_FAILED", "the data directory cannot be created", { cause });
  }
  const lock = await lockDirectory(member, fileSystem);
  try {
    // A node may have run before the lock was taken.
    if (mayReplace === undefined) await checkDataDirEmpty(target, fileSystem);
    else if ((await fileSystem.status(v3Database)) !== null && (await mayReplace())) {
      for (const directory of [wal, pathsOf(target.dataDir).wal, snap])
        await removeFiles(directory, /\.(?:wal|snap)$/, fileSystem);
    } else throw containsData(member);
    await new Snapshotter(snap, { fileSystem }).save(meta, state);
    const hardState = { term: meta.term, vote: NONE, commit: meta.index };
    await writeLog(wal, { metadata, hardState, entries: [], format }, meta, fileSystem);
    if (mayReplace !== undefined) await removeFiles(snap, /^db$/, fileSystem);
  } finally {
    await lock.release();
  }
}

async function removeFiles(directory: string, pattern: RegExp, fileSystem: FileSystem): Promise<void> {
  const names = (await listOrEmpty(fileSystem, directory, "data")).filter((name) => pattern.test(name));
  try {
    for (const name of names) await fileSystem.remove(join(directory, name));
    if (names.length > 0) await fileSystem.syncDirectory(directory);
  } catch (cause) {
    throw new WalError("E_FAILED", `a file in ${directory} cannot be removed`, { cause });
  }
}

function containsData(directory: string): WalError {
  return new WalError("E_EXISTS", `${directory} already contains data`);
}
