// Converts a data directory that `etcdutl snapshot restore` has written from one of kv's snapshots, so that a runbook
// for etcd also restores kv. The result is that of `kvctl restore`, except that the leases survive, as in etcd.
//
// The database has all inputs of the conversion, and is removed last. An interrupted conversion therefore starts again.

import { pathsOf, readLog, Wal, WalError, type SnapshotPosition } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { BoltError, readBolt } from "../backend/bolt-reader.ts";
import { readV3Database, type V3Member } from "../backend/cluster-metadata.ts";
import { readKvMeta } from "../backend/database-reader.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { BackupError } from "../maintenance/backup-format.ts";
import { loadDatabase } from "../maintenance/etcd-snapshot.ts";
import { restoreState, type RestoreOptions } from "../maintenance/restore.ts";
import type { StartContext } from "./bootstrap.ts";

/** What etcdutl uses without `--initial-cluster`. */
const DEFAULT_CLUSTER = "default=http://localhost:2380";

/** Changes nothing if the directory is of any other kind, or a server has used it. @throws {StartError | WalError} */
export async function maybeConvertRestored(context: StartContext): Promise<void> {
  const { config, paths, fileSystem, logger } = context;
  if ((await fileSystem.status(paths.v3Database)) === null) return;
  const found = readRestored(paths.v3Database);
  if (found === null || !(await isUnused(found.positions, context))) return;
  try {
    const { store, header, isOutdated } = loadDatabase(paths.v3Database);
    if (isOutdated) return;
    const options = {
      dataDir: config.dataDir,
      walDir: config.walDir ?? "",
      ...membership(found.members, context),
    };
    // etcdutl writes other bytes on each member, so the header identifies the snapshot.
    const loaded = { store, header, sha256: JSON.stringify(header), keepsLeases: true };
    const mayReplace = (): Promise<boolean> => isUnused(found.positions, context);
    const { clusterId, memberId } = await restoreState(async () => loaded, options, {
      ...context,
      mayReplace,
    });
    logger.notice("converted the snapshot that etcdutl restored", {
      takenAt: header.time,
      clusterId,
      memberId,
    });
  } catch (cause) {
    if (!(cause instanceof BackupError)) throw cause;
    const fields = { code: "restored-snapshot-unusable", reason: cause.message };
    throw new StartError("E_DATA_DIR", "cannot convert the snapshot that etcdutl restored", {
      cause,
      fields,
    });
  }
}

/** Returns null unless the database descends from a snapshot of kv. `positions` are etcdutl's and a conversion's. */
function readRestored(path: string): { members: readonly V3Member[]; positions: SnapshotPosition[] } | null {
  try {
    const meta = readBolt(path, readKvMeta);
    if (meta === null) return null;
    const { members } = readV3Database(path);
    const positions = [
      { index: members.length, term: 1 },
      { index: meta.raftIndex, term: meta.raftTerm },
    ];
    return members.length === 0 ? null : { members, positions };
  } catch (error) {
    // `checkDataDir` rejects such a database, unless --take-over-v3-data says that it is not needed.
    if (error instanceof BoltError || (error instanceof Error && "syscall" in error)) return null;
    throw error;
  }
}

/** Reports whether the raft snapshot and the WAL are missing, or end at one of the positions. */
async function isUnused(
  positions: readonly SnapshotPosition[],
  { config, paths, fileSystem }: StartContext,
): Promise<boolean> {
  try {
    const at = (
      await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true, lazySnapshot: true })
    )?.meta;
    if (at !== undefined && !positions.some(({ index, term }) => index === at.index && term === at.term))
      return false;
    for (const directory of new Set([paths.wal, pathsOf(config.dataDir).wal])) {
      if (!(await Wal.exists(directory, fileSystem))) continue;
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

function membership(members: readonly V3Member[], { config }: StartContext): Partial<RestoreOptions> {
  const initialCluster = members
    .flatMap(({ name, peerURLs }) => peerURLs.map((url) => `${name}=${url}`))
    .join();
  if (initialCluster === DEFAULT_CLUSTER) return {};
  const own = members.find(
    ({ peerURLs }) =>
      members.length === 1 || peerURLs.some((url) => config.initialAdvertisePeerUrls.includes(url)),
  );
  const name = members.some((member) => member.name === config.name)
    ? config.name
    : (own?.name ?? config.name);
  return { name, initialCluster, initialClusterToken: members.map(({ id }) => id).join() };
}
