// From a configuration and a directory to what a running member needs: a new cluster, joining one
// that runs, or the restart of this member.
//
//   log there                 -> restart:   ids, membership and state come from the disk
//   none, state "new"         -> bootstrap: every member computes the same first entries
//   none, state "existing"    -> join:      ids come from the cluster, the log starts empty

import { resolve as resolvePath } from "node:path";
import { MemoryStorage, type BootstrapPeer, type NodeId } from "@kv/raft";
import { Store } from "@kv/store";
import {
  createStorage,
  detectDataDir,
  migrateDataDir,
  pathsOf,
  refuseLostLog,
  reopenStorage,
  Wal,
  WalError,
  type DataDirPaths,
  type FileSystem,
  type OpenedStorage,
  type StorageOptions,
} from "@kv/wal";
import { Cluster, NAMESPACES } from "../cluster/cluster.ts";
import { releaseOf, type ServerConfig } from "../config.ts";
import { StartError } from "../errors.ts";
import { leaveAlone } from "./force-new-cluster.ts";
import { isInside } from "./is-inside.ts";
import { joinCluster } from "./join.ts";
import { isFlagLeft, noteForced } from "./left-flag.ts";
import type { Logger } from "../logger.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import { planNewCluster, type NewClusterPlan } from "./new-cluster.ts";
import { formerOthers } from "./beside.ts";
import { membersAfter, refuseWhileOthersLead } from "./others-run.ts";
import type { Member } from "../server-api.ts";
import { MemberDisk, type MemberStorage } from "./storage.ts";
import { openSettled } from "./upgraded-log.ts";

/** What a member starts from. */
export interface Bootstrapped {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly storage: MemberStorage;
  readonly store: Store;
  readonly memory: MemoryStorage;
  /** Of the snapshot that the store was loaded from; 0 without one. */
  readonly applied: { readonly index: number; readonly term: number };
  /** The first members of a new cluster, ascending by id; null otherwise. */
  readonly peers: readonly BootstrapPeer[] | null;
  /** Members known before the own log names them: from a running cluster, or from the list of a new one. */
  readonly known: readonly Member[];
  readonly isRestart: boolean;
  /** Those whom this member was parted from, if it has just begun a cluster of its own. */
  readonly formerOthers?: readonly Member[];
}

export interface BootstrapDeps {
  readonly logger: Logger;
  readonly fileSystem: FileSystem;
  /** Unix time in nanoseconds, for printed TTLs only. */
  readonly now: () => bigint;
}

/**
 * Opens or creates everything a member needs.
 *
 * @throws {StartError} why it cannot start, in etcd's words; nothing is harmed then.
 */
export async function bootstrap(config: ServerConfig, deps: BootstrapDeps): Promise<Bootstrapped> {
  const { fileSystem } = deps;
  const paths = pathsOf(config.dataDir, { walDir: config.walDir ?? "" });
  try {
    const kind = await detectDataDir(config.dataDir, fileSystem, { walDir: config.walDir ?? "" });
    if (kind === "member-2.0.0") {
      await migrateDataDir(config.dataDir, fileSystem);
      deps.logger.info("moved the directories of 2.0.0 into the member directory");
    }
    if (!config.takeOverV3Data) await refuseV3Data(paths, fileSystem);
    await refuseSharedPlace(paths, fileSystem);
    if (await Wal.exists(paths.wal, fileSystem)) {
      await tellOfOtherLog(config, paths, deps);
      return await restart(config, paths, deps);
    }
    await refuseToLeaveLog(config, paths, fileSystem);
    await refuseLostLog(paths, fileSystem);
    await tellOfNothing(config, paths, deps);
  } catch (error) {
    throw asStartError(error);
  }
  const plan =
    config.initialClusterState === "new"
      ? await planNewCluster(config, deps.logger)
      : await joinCluster(config, deps.logger);
  try {
    const fsyncDurations = slowHistogram();
    const { stable } = await createStorage(paths, {
      ...storageOptions(deps, fsyncDurations),
      metadata: { nodeId: plan.id, clusterId: plan.clusterId },
    });
    await noteForced(paths, config.forceNewCluster, deps);
    const storage = new MemberDisk(stable, fsyncDurations, await lookForLog(paths, fileSystem));
    return { ...plan, ...emptyState(deps.now), storage };
  } catch (error) {
    throw asStartError(error);
  }
}

/** Where the data directory has a log of its own, while --wal-dir puts the log elsewhere; null without one. */
async function otherLog(
  { dataDir }: ServerConfig,
  { wal }: DataDirPaths,
  fileSystem: FileSystem,
): Promise<string | null> {
  const inside = pathsOf(dataDir).wal;
  const [used, other] = await Promise.all([wal, inside].map((path) => fileSystem.status(path)));
  if (other?.isDirectory !== true) return null;
  // One may be a link to the other.
  if (used?.inode === other.inode && used.deviceId === other.deviceId) return null;
  return (await fileSystem.list(inside)).some((name) => name.endsWith(".wal")) ? inside : null;
}

/** A backup that was put back while the log is elsewhere: the former log would take its keys to where they were. */
async function tellOfOtherLog(
  config: ServerConfig,
  paths: DataDirPaths,
  { fileSystem, logger }: BootstrapDeps,
): Promise<void> {
  // A directory that is not used and cannot be looked into keeps nobody from starting.
  const unused = await otherLog(config, paths, fileSystem).catch(() => null);
  if (unused === null) return;
  logger.warn(
    "there is a second log, which is not used because of --wal-dir: if a backup was restored, its keys need that one",
    { used: paths.wal, unused },
  );
}

/** Whoever gives a member another place for its log, and leaves the log where it is, would find all keys gone. */
async function refuseToLeaveLog(
  config: ServerConfig,
  paths: DataDirPaths,
  fileSystem: FileSystem,
): Promise<void> {
  const left = await otherLog(config, paths, fileSystem);
  if (left === null) return;
  throw new StartError(
    "E_DATA_DIR",
    `there is no log in ${paths.wal}, but one in ${left}: stop the service, which would start in the middle of it, and move these files to where --wal-dir says; or start without that flag. If a disk is only not mounted there, mount it: the second log is an old one then`,
  );
}

/** A log needs a directory for itself: what else is in it would be taken for a log, and called damaged or locked. */
async function refuseSharedPlace({ wal, member }: DataDirPaths, fileSystem: FileSystem): Promise<void> {
  const names = (await Wal.exists(wal, fileSystem)) ? await fileSystem.list(wal) : [];
  const isAbove = isInside(wal, member);
  if (names.some((name) => name.includes(".wal")) || (names.length === 0 && !isAbove)) return;
  const found = isAbove ? "the data directory is in it" : `there is no log in it, but ${names.join(", ")}`;
  throw new StartError(
    "E_DATA_DIR",
    `${wal} cannot hold the log: ${found}. A log needs an empty directory (--wal-dir)`,
  );
}

/** Where somebody counts on keys, a member that begins without any has to say so: it looks healthy. */
async function tellOfNothing(
  config: ServerConfig,
  { wal, snap }: DataDirPaths,
  { fileSystem, logger }: BootstrapDeps,
): Promise<void> {
  // The first start makes it, so there was one. The flag is for a log that is there.
  if (!config.forceNewCluster && (await fileSystem.status(snap)) === null) return;
  logger.warn(
    `there is no log in ${wal}: this member begins without any keys. If it should have some, stop it now: its log is elsewhere (--wal-dir, --data-dir), or on a disk that is not mounted`,
  );
}

/** The state of a member that has no log yet. */
export function emptyState(
  now: () => bigint,
): Pick<Bootstrapped, "store" | "memory" | "applied" | "isRestart"> {
  return {
    store: new Store({ namespaces: NAMESPACES, now }),
    memory: new MemoryStorage(),
    applied: { index: 0, term: 0 },
    isRestart: false,
  };
}

/** What v3 clients have written would silently be missing. */
async function refuseV3Data(paths: DataDirPaths, fileSystem: FileSystem): Promise<void> {
  if ((await fileSystem.status(paths.v3Database)) === null) return;
  throw new StartError(
    "E_V3_DATA",
    "experimental-v3demo cannot be disabled once it is enabled: this directory holds v3 data, which is not served here; --take-over-v3-data starts with its v2 part. Copy the directory first: etcd 3 does not start on it afterwards",
  );
}

/** Old files are removed when the flags say so, not with each snapshot. */
function storageOptions(deps: BootstrapDeps, fsyncDurations: DurationHistogram): StorageOptions {
  return {
    fileSystem: deps.fileSystem,
    logger: deps.logger,
    onFsync: (durationMs) => fsyncDurations.observe(durationMs / 1_000),
    maxSnapshots: 0,
    maxSegments: 0,
  };
}

/**
 * Tells whether the log that is open is still what a restart would find: a disk that is mounted late hides it behind another
 * one, and so does a copy that is put in its place. The program may change its working directory.
 */
async function lookForLog({ wal }: DataDirPaths, fileSystem: FileSystem): Promise<() => Promise<boolean>> {
  const directory = resolvePath(wal);
  const open = await fileSystem.status(directory);
  return async () => {
    const found = await fileSystem.status(directory);
    const isSame = found?.inode === open?.inode && found?.deviceId === open?.deviceId;
    return isSame && Wal.exists(directory, fileSystem);
  };
}

async function restart(
  config: ServerConfig,
  paths: DataDirPaths,
  deps: BootstrapDeps,
): Promise<Bootstrapped> {
  const fsyncDurations = slowHistogram();
  const options = { ...storageOptions(deps, fsyncDurations), leavesState: true };
  const open = (): Promise<OpenedStorage> => reopenStorage(paths, options);
  const found = await (config.takeOverV3Data ? openSettled(open, deps) : open());
  const { stable, metadata, snapshot } = found;
  try {
    const again = found.isNew && !config.forceNewCluster ? await planAgain(metadata, config, deps) : null;
    const store = new Store({ namespaces: NAMESPACES, now: deps.now });
    if (snapshot !== null) {
      const state = snapshot.source?.readLent() ?? snapshot.data ?? new Uint8Array();
      await store.recoverInSlices(state, { pause: eventLoopTurn });
      deps.logger.info("recovered store from snapshot", { raftIndex: snapshot.meta.index });
    }
    const { memory, formerOthers: others } = config.forceNewCluster
      ? await forceNewCluster(found, store, { ...deps, config, paths })
      : { memory: found.memory, formerOthers: [] };
    await noteForced(paths, config.forceNewCluster, deps);
    return {
      id: metadata.nodeId,
      clusterId: metadata.clusterId,
      storage: new MemberDisk(stable, fsyncDurations, await lookForLog(paths, deps.fileSystem)),
      store,
      memory,
      applied: { index: snapshot?.meta.index ?? 0, term: snapshot?.meta.term ?? 0 },
      peers: again?.peers ?? null,
      known: again?.known ?? [],
      isRestart: again === null,
      formerOthers: others,
    };
  } catch (error) {
    await stable.close();
    throw error;
  }
}

/**
 * The first members once more, for a log that does not name them yet: of a lone member nobody else ever would, and it would
 * wait for a leader for ever. Null when the others have to tell.
 */
async function planAgain(
  { nodeId, clusterId }: OpenedStorage["metadata"],
  config: ServerConfig,
  { logger }: BootstrapDeps,
): Promise<NewClusterPlan | null> {
  if (config.initialClusterState !== "new") return null;
  let reason = "the flags name another cluster now";
  try {
    const plan = await planNewCluster(config, logger);
    if (plan.id === nodeId && plan.clusterId === clusterId) return plan;
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    reason = error.message;
  }
  logger.warn(
    "the first start of this member was broken off, and others have to tell it who belongs to the cluster; if none does, empty its directory and start again",
    { reason },
  );
  return null;
}

interface ForcedDeps extends BootstrapDeps {
  readonly config: ServerConfig;
  readonly paths: DataDirPaths;
}

/** etcd writes the entries without a state; with it a crash right behind leaves a member that is alone already. */
async function forceNewCluster(
  { stable, memory: asItWas, metadata, log, snapshot }: OpenedStorage,
  store: Store,
  { config, paths, fileSystem, logger }: ForcedDeps,
): Promise<{ readonly memory: MemoryStorage; readonly formerOthers: readonly Member[] }> {
  const { nodeId, clusterId } = metadata;
  const cluster = new Cluster(clusterId, store, {
    onVersion: () => {},
    ownVersion: releaseOf(config).version,
    forgetsNewerVersions: true, // whether it can be served is seen later
  });
  cluster.recover();
  const committed = log.entries.filter(({ index }) => index <= log.hardState.commit);
  const members = membersAfter(cluster.members(), committed);
  if (await isFlagLeft(nodeId, { members, committed, config, paths, fileSystem })) {
    logger.error(
      "--force-new-cluster does nothing: it is left from the last start, and the cluster has other members now. If they are lost for good, start once without it, and then with it",
    );
    return { memory: asItWas, formerOthers: [] };
  }
  // That takes seconds, and whoever stops it here has a member that still waits for the others.
  if (members.size > 1) logger.notice("asking whether the other members run, before this one goes on alone");
  await refuseWhileOthersLead(nodeId, members, config);
  const confState = snapshot?.meta.confState ?? null;
  const peerUrls = config.initialAdvertisePeerUrls;
  const { hardState, entries, appended } = leaveAlone(nodeId, log, confState, peerUrls);
  if (appended.length > 0) {
    await stable.save({ hardState, entries: appended, snapshot: null, mustSync: true, isLone: false });
    logger.notice("this member is a cluster of its own now: start without --force-new-cluster from now on");
    // Where all machines got other addresses, it keeps the former one, and the first member that is added takes its majority.
    const known = members.get(nodeId)?.peerUrls ?? peerUrls;
    logger.notice(
      `members that are added look for it at ${known.join(",")}: if that is wrong, first kvctl member update ${nodeId} URL`,
    );
  }
  const memory = new MemoryStorage();
  if (snapshot !== null) memory.applySnapshot(snapshot);
  memory.setHardState(hardState);
  memory.append(entries);
  return { memory, formerOthers: formerOthers(nodeId, members, config) };
}

/** A large state takes seconds; who asks meanwhile is answered. */
function eventLoopTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

/** Operators match on the beginnings of these texts. */
function asStartError(error: unknown): Error {
  if (error instanceof StartError) return error;
  if (!(error instanceof WalError)) return error instanceof Error ? error : new Error(String(error));
  if (error.code === "E_LOCKED") {
    return new StartError("E_DATA_DIR", `open wal error: ${error.message}`, { cause: error });
  }
  // The disk, its rights or its space are at fault: the log behind it may be sound.
  if (error.systemCode !== null) {
    return new StartError("E_DATA_DIR", `open wal error: ${error.message}`, { cause: error });
  }
  if (error.code === "E_LAYOUT") return new StartError("E_DATA_DIR", error.message, { cause: error });
  return new StartError("E_LOG", `read wal error (${error.message}) and cannot be repaired`, {
    cause: error,
  });
}
