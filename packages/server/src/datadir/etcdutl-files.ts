// Recognizes a data directory that `etcdutl snapshot restore` has written from one of kv's snapshots, and that no server
// has used since. It is a part of the inspection, and changes nothing.

import { dirname } from "node:path";
import { pathsOf, readLog, scanLog, Wal, WalError, type SnapshotPosition } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { BoltError, readBolt } from "../backend/bolt-reader.ts";
import { readKvMeta } from "../backend/database-reader.ts";
import type { KvMeta } from "../backend/records.ts";
import { newStore, storedMembers } from "../cluster/cluster.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { BackupError } from "../maintenance/backup-format.ts";
import { loadDatabase } from "../maintenance/etcd-snapshot.ts";
import { marker, type Markers } from "./markers.ts";
import type { DataDir } from "./state-file.ts";

export interface EtcdutlRestore {
  readonly restored: Markers["restored-members"];
  /** Where the raft log ends before the conversion and after it. */
  readonly positions: readonly SnapshotPosition[];
  readonly database: ReturnType<typeof loadDatabase>;
}

/** Returns null if the directory, which must have a database, is of any other kind. @throws {StartError | WalError} */
export async function readEtcdutlRestore(dataDir: DataDir): Promise<EtcdutlRestore | null> {
  const path = dataDir.paths.v3Database;
  const meta = kvMetaOf(path);
  if (meta === null) return null;
  const restored = (await marker(dataDir, "restored-members").read()) ?? (await restoredMembers(dataDir));
  const positions = [
    { index: restored.members.length, term: 1 },
    { index: meta.raftIndex, term: meta.raftTerm },
  ];
  if (restored.members.length === 0 || !(await isUnused(positions, dataDir))) return null;
  try {
    const database = loadDatabase(path);
    return database.isOutdated ? null : { restored, positions, database };
  } catch (error) {
    throw error instanceof BackupError ? unusable(error.message) : error;
  }
}

export function unusable(reason: string): StartError {
  const fields = { code: "restored-snapshot-unusable", reason };
  return new StartError("E_DATA_DIR", "cannot convert the snapshot that etcdutl restored", { fields });
}

/** Returns null unless the database descends from a snapshot of kv. */
function kvMetaOf(path: string): KvMeta | null {
  try {
    return readBolt(path, readKvMeta);
  } catch (error) {
    // `classify` rejects such a database, unless --take-over-v3-data says that it is not needed.
    if (error instanceof BoltError || (error instanceof Error && "syscall" in error)) return null;
    throw error;
  }
}

/** Reads the members from etcdutl's raft snapshot, if that is the newest. etcd 3.4 does not write them to the database. */
async function restoredMembers(dataDir: DataDir): Promise<EtcdutlRestore["restored"]> {
  const { paths, fileSystem } = dataDir;
  const snapshot = await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true });
  if (snapshot?.meta.term !== 1 || snapshot.data === null) return { members: [] };
  const directory = (await walDirectories(dataDir)).at(-1);
  if (directory === undefined) throw unusable(`${paths.wal} has no WAL`);
  const store = newStore();
  store.recover(snapshot.data);
  const { metadata } = await scanLog(directory, { at: snapshot.meta, fileSystem });
  return { members: storedMembers(store), ownId: metadata?.nodeId };
}

/** etcdutl may have run without the member's `--wal-dir`. */
async function walDirectories({ paths, fileSystem }: DataDir): Promise<string[]> {
  const found: string[] = [];
  for (const directory of new Set([paths.wal, pathsOf(dirname(paths.member)).wal]))
    if (await Wal.exists(directory, fileSystem)) found.push(directory);
  return found;
}

/** Reports whether the raft snapshot and the WAL are missing, or end at one of the positions. */
export async function isUnused(positions: readonly SnapshotPosition[], dataDir: DataDir): Promise<boolean> {
  const { paths, fileSystem } = dataDir;
  try {
    const at = (
      await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true, lazySnapshot: true })
    )?.meta;
    if (at !== undefined && !positions.some(({ index, term }) => index === at.index && term === at.term))
      return false;
    for (const directory of await walDirectories(dataDir)) {
      if (at === undefined) return false;
      const { entries, hardState } = await readLog(directory, { at, fileSystem });
      if (entries.length > 0 || hardState.term !== at.term) return false;
    }
    return true;
  } catch (error) {
    if (error instanceof WalError && error.systemCode === null) return false; // such as the WAL of the previous cluster
    throw error;
  }
}
