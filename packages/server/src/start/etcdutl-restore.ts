// Converts a data directory that `etcdutl snapshot restore` has written from one of kv's snapshots, so that a runbook
// for etcd also restores kv. The result is that of `kvctl restore`, except that the leases survive, as in etcd.
//
// The conversion first saves the members in a state file, and removes the database after it has written everything else.
// An interrupted conversion therefore starts again.

import { Store } from "@kv/store";
import { pathsOf, readLog, scanLog, Wal, WalError, type SnapshotPosition } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { z } from "zod";
import { BoltError, readBolt } from "../backend/bolt-reader.ts";
import { readKvMeta } from "../backend/database-reader.ts";
import type { KvMeta } from "../backend/records.ts";
import { NAMESPACES, storedMembers } from "../cluster/cluster.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { BackupError } from "../maintenance/backup-format.ts";
import { loadDatabase } from "../maintenance/etcd-snapshot.ts";
import { restoreState, type Membership } from "../datadir/restore.ts";
import type { StartContext } from "./bootstrap.ts";
import { StateFile } from "../datadir/state-file.ts";

const RESTORED = z.object({
  members: z
    .array(z.object({ id: z.string(), name: z.string(), peerUrls: z.array(z.string()).readonly() }))
    .readonly(),
  /** The member ID in etcdutl's WAL. A conversion that kvd 1.3 began has none. */
  ownId: z.string().optional(),
});

type Restored = z.infer<typeof RESTORED>;

/** What etcdutl uses without `--initial-cluster`. */
const DEFAULT_PEER_URL = "http://localhost:2380";

/** Changes nothing if the directory is of any other kind, or a server has used it. @throws {StartError | WalError} */
export async function maybeConvertRestored(context: StartContext): Promise<void> {
  const { config, paths, fileSystem, logger } = context;
  if ((await fileSystem.status(paths.v3Database)) === null) return;
  const meta = kvMetaOf(paths.v3Database);
  if (meta === null) return;
  const stateFile = new StateFile(context, "restored-members", RESTORED);
  const restored = (await stateFile.read()) ?? (await restoredMembers(context));
  const { members } = restored;
  const [restoredAt, convertedAt] = [
    { index: members.length, term: 1 },
    { index: meta.raftIndex, term: meta.raftTerm },
  ];
  if (members.length === 0 || !(await isUnused([restoredAt, convertedAt], context))) return;
  try {
    const { store, header, isOutdated } = loadDatabase(paths.v3Database);
    if (isOutdated) return;
    const membership = membershipOf(restored, context);
    const options = {
      dataDir: config.dataDir,
      walDir: config.walDir ?? "",
      initialClusterToken: members.map(({ id }) => id).join(),
    };
    // etcdutl writes other bytes on each member, so the header identifies the snapshot.
    const loaded = { store, header, sha256: JSON.stringify(header), keepsLeases: true };
    const mayReplace = async (): Promise<boolean> => {
      if (!(await isUnused([restoredAt, convertedAt], context))) return false;
      await stateFile.write(restored);
      return true;
    };
    const { clusterId, memberId } = await restoreState(async () => loaded, options, {
      ...context,
      membership,
      mayReplace,
    });
    await stateFile.remove();
    logger.notice("converted the snapshot that etcdutl restored", {
      takenAt: header.time,
      clusterId,
      memberId,
    });
  } catch (cause) {
    throw cause instanceof BackupError ? unusable(cause.message) : cause;
  }
}

function unusable(reason: string): StartError {
  const fields = { code: "restored-snapshot-unusable", reason };
  return new StartError("E_DATA_DIR", "cannot convert the snapshot that etcdutl restored", { fields });
}

/** Returns null unless the database descends from a snapshot of kv. */
function kvMetaOf(path: string): KvMeta | null {
  try {
    return readBolt(path, readKvMeta);
  } catch (error) {
    // `checkDataDir` rejects such a database, unless --take-over-v3-data says that it is not needed.
    if (error instanceof BoltError || (error instanceof Error && "syscall" in error)) return null;
    throw error;
  }
}

/** Reads the members from etcdutl's raft snapshot, if that is the newest. etcd 3.4 does not write them to the database. */
async function restoredMembers(context: StartContext): Promise<Restored> {
  const { paths, fileSystem, now } = context;
  const snapshot = await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true });
  if (snapshot?.meta.term !== 1 || snapshot.data === null) return { members: [] };
  const directory = (await walDirectories(context)).at(-1);
  if (directory === undefined) throw unusable(`${paths.wal} has no WAL`);
  const store = new Store({ namespaces: NAMESPACES, now });
  store.recover(snapshot.data);
  const { metadata } = await scanLog(directory, { at: snapshot.meta, fileSystem });
  return { members: storedMembers(store), ownId: metadata?.nodeId };
}

/** etcdutl may have run without the member's `--wal-dir`. */
async function walDirectories({ config, paths, fileSystem }: StartContext): Promise<string[]> {
  const found: string[] = [];
  for (const directory of new Set([paths.wal, pathsOf(config.dataDir).wal]))
    if (await Wal.exists(directory, fileSystem)) found.push(directory);
  return found;
}

/** Reports whether the raft snapshot and the WAL are missing, or end at one of the positions. */
async function isUnused(positions: readonly SnapshotPosition[], context: StartContext): Promise<boolean> {
  const { paths, fileSystem } = context;
  try {
    const at = (
      await new Snapshotter(paths.snap, { fileSystem }).load({ readOnly: true, lazySnapshot: true })
    )?.meta;
    if (at !== undefined && !positions.some(({ index, term }) => index === at.index && term === at.term))
      return false;
    for (const directory of await walDirectories(context)) {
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

/**
 * Finds this member among etcdutl's, which have no names. Returns undefined for etcdutl's default member, so that the
 * directory gets the checks of one that was restored without `--initial-cluster`.
 */
function membershipOf({ members, ownId }: Restored, { config }: StartContext): Membership | undefined {
  if (members.length === 1 && members[0]?.peerUrls.join() === DEFAULT_PEER_URL) return undefined;
  const advertised = members.find(
    ({ peerUrls }) =>
      members.length === 1 || peerUrls.some((url) => config.initialAdvertisePeerUrls.includes(url)),
  );
  const own = members.find(({ id }) => id === ownId) ?? advertised;
  if (own === undefined) throw unusable("no restored member has a URL of --initial-advertise-peer-urls");
  if (own !== (advertised ?? own))
    throw unusable(
      `it was restored for ${own.peerUrls.join()}, but kvd advertises another member's peer URL`,
    );
  return { own, members };
}
