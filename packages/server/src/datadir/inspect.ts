// Collects the evidence of who wrote a data directory, without changing it. classify.ts draws the conclusion.
//
// Evidence that needs more than a listing is read only if a flag or etcd 3's database makes it matter, so that a plain
// restart opens no file here.

import * as nodePath from "node:path";
import { setImmediate } from "node:timers/promises";
import { checkWalPresent, pathsOf, readLog, scanLog, Wal, WalError } from "@kv/wal";
import { detectDataDir, isWalFile, listOrEmpty, StagedSwitch } from "@kv/wal/internal";
import type { DataDirPaths, FileSystem } from "@kv/wal";
import { Snapshotter } from "@kv/wal/snap";
import { mayHaveV3Data } from "../backend/database-loader.ts";
import { newStore } from "../cluster/cluster.ts";
import type { ServerConfig } from "../config/config.ts";
import { levelOfWalFormat } from "../config/feature-level.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { readEtcdutlRestore, type EtcdutlRestore } from "./etcdutl-files.ts";
import { findReplacementMarker, hasMarker } from "./markers.ts";
import type { DataDir } from "./state-file.ts";

/** The settings on which the treatment of a directory depends. */
export type DataDirFlags = Pick<
  ServerConfig,
  | "dataDir"
  | "walDir"
  | "replaceEtcd3"
  | "takeOverV3Data"
  | "forceNewCluster"
  | "featureLevel"
  | "initialFeatureLevel"
  | "etcd3Peers"
>;

export interface DataDirFacts {
  readonly paths: DataDirPaths;
  /** Whether the files are where etcd 2.0.0 put them. */
  readonly isOldLayout: boolean;
  /** The names in the WAL directory. Empty if it has only temporary files, or those of a file system. */
  readonly walFiles: readonly string[];
  /** Set if there is a snapshot but no WAL. */
  readonly lostWalError: WalError | null;
  /** The data directory's own WAL directory, if it has segments while --wal-dir points elsewhere. */
  readonly unusedWal: string | null;
  readonly isInsideWalDir: boolean;
  readonly hasSnapDir: boolean;
  readonly isTakeoverCommitted: boolean;
  /** The content of etcd 3's database. An unreadable one counts as `v3-data`. */
  readonly database: "missing" | "empty" | "v3-data";
  readonly etcdutlRestore: EtcdutlRestore | null;
  /** The writer of the last WAL segment. Null if that does not matter, or for etcd 2 and level 0, which leave no trace. */
  readonly lastWriter: "kv" | "etcd3" | null;
  /** Whether kv has served the v2 keys alongside etcd's v3 data. Null if that does not matter. */
  readonly hasServedV2: boolean | null;
}

type InspectContext = DataDir & { readonly config: DataDirFlags };

/** Covers every entry, so that a scan reads only the last segment. */
const END = { index: Number.MAX_SAFE_INTEGER, term: 0 };

/** @throws {StartError | WalError} If the layout is unknown, or a file that matters cannot be read. */
export async function inspect(context: InspectContext): Promise<DataDirFacts> {
  const { config, paths, fileSystem } = context;
  const layout = await detectDataDir(config.dataDir, fileSystem, { walDir: config.walDir ?? "" });
  const walFiles = (await Wal.exists(paths.wal, fileSystem)) ? await fileSystem.list(paths.wal) : [];
  const hasFiles = walFiles.length > 0;
  const isTakeoverCommitted = await StagedSwitch.isCommitted(paths, fileSystem);
  const database = await databaseOf(context);
  const mayBeRestored = database !== "missing" && !isTakeoverCommitted;
  const hidesV3Data = config.takeOverV3Data && database === "v3-data" && Boolean(config.featureLevel);
  return {
    paths,
    isOldLayout: layout === "member-2.0.0",
    walFiles,
    lostWalError: hasFiles ? null : await lostWalErrorOf(context),
    // An unused directory that cannot be read does not stop a restart.
    unusedWal: await (hasFiles ? findUnusedWal(context).catch(() => null) : findUnusedWal(context)),
    isInsideWalDir: isInside(paths.wal, paths.member),
    hasSnapDir: (await fileSystem.status(paths.snap)) !== null,
    isTakeoverCommitted,
    database,
    etcdutlRestore: mayBeRestored ? await readEtcdutlRestore(context) : null,
    lastWriter: config.replaceEtcd3 && !isTakeoverCommitted ? await lastWriterOf(database, context) : null,
    hasServedV2: hidesV3Data && hasFiles ? await isWrittenByKv(context) : null,
  };
}

/** Whether a member has run from these directories. The WAL then defines the membership. @throws {WalError} */
export async function hasWal(
  { dataDir, walDir }: Pick<DataDirFlags, "dataDir" | "walDir">,
  fileSystem: FileSystem,
): Promise<boolean> {
  // The second path is etcd 2.0.0's layout.
  for (const directory of walDir === null ? [pathsOf(dataDir).wal, nodePath.join(dataDir, "wal")] : [walDir])
    if ((await listOrEmpty(fileSystem, directory, "data")).some((name) => name.endsWith(".wal"))) return true;
  return false;
}

/** Reads the last WAL segment without a lock. @throws {WalError} */
export function scanLastSegment({ paths, fileSystem }: DataDir): ReturnType<typeof scanLog> {
  return scanLog(paths.wal, { at: END, fileSystem, visitor: { isDone: () => false } });
}

async function databaseOf({ paths, fileSystem }: DataDir): Promise<DataDirFacts["database"]> {
  const status = await fileSystem.status(paths.v3Database);
  if (status === null) return "missing";
  return status.sizeBytes > 0 && (await mayHaveV3Data(paths.v3Database, fileSystem)) ? "v3-data" : "empty";
}

async function lostWalErrorOf({ paths, fileSystem }: DataDir): Promise<WalError | null> {
  try {
    await checkWalPresent(paths, fileSystem);
    return null;
  } catch (error) {
    if (error instanceof WalError && error.code === "E_LOG_LOST") return error;
    throw error;
  }
}

async function lastWriterOf(
  database: DataDirFacts["database"],
  context: InspectContext,
): Promise<DataDirFacts["lastWriter"]> {
  const { config, fileSystem } = context;
  if (database === "v3-data") return null;
  if (database === "missing" && (await findReplacementMarker(config.dataDir, fileSystem)) !== null)
    return null;
  const scan = await scanLastSegment(context);
  return scan.format === undefined ? (scan.hasPadding ? "etcd3" : null) : "kv";
}

/** Releases before 1.3 leave no file of their own, but they replace etcd 3's cluster version. */
async function isWrittenByKv(dataDir: DataDir): Promise<boolean> {
  const { paths, fileSystem } = dataDir;
  if (await hasMarker(dataDir, "log-id")) return true;
  const snapshot = await new Snapshotter(paths.snap, { fileSystem }).load({
    readOnly: true,
    lazySnapshot: true,
  });
  const log = await readLog(paths.wal, { at: snapshot?.meta ?? { index: 0, term: 0 }, fileSystem });
  if (levelOfWalFormat(log.format) > 0) return true;
  let version = log.entries.map(clusterVersionIn).findLast((found) => found !== null) ?? null;
  const state = version === null ? (snapshot?.source?.read() ?? snapshot?.data) : null;
  if (state) {
    const store = newStore();
    await store.recoverInSlices(state, { pause: () => setImmediate() });
    version = store.peek(VERSION_PATH);
  }
  return version !== null && !version.startsWith("3.");
}

async function findUnusedWal({ config, paths, fileSystem }: InspectContext): Promise<string | null> {
  const inside = pathsOf(config.dataDir).wal;
  const [used, other] = await Promise.all([paths.wal, inside].map((path) => fileSystem.status(path)));
  // One path may be a symlink to the other.
  if (other?.isDirectory !== true || isSameFile(used ?? null, other)) return null;
  return (await fileSystem.list(inside)).some(isWalFile) ? inside : null;
}

/**
 * Returns a check of whether a restart would still find the WAL that is open now. A disk that is mounted late
 * hides it, and so does a copy that replaces it.
 */
export async function watchWalDir({ paths, fileSystem }: DataDir): Promise<() => Promise<boolean>> {
  const directory = nodePath.resolve(paths.wal); // the program may change its working directory
  const opened = await fileSystem.status(directory);
  return async () =>
    isSameFile(await fileSystem.status(directory), opened) && Wal.exists(directory, fileSystem);
}

type FileStatus = Awaited<ReturnType<FileSystem["status"]>>;

function isSameFile(a: FileStatus, b: FileStatus): boolean {
  return a?.inode === b?.inode && a?.deviceId === b?.deviceId;
}

/** Whether `path` is `directory` or below it. */
export function isInside(
  directory: string,
  path: string,
  platform: typeof nodePath.posix = nodePath,
): boolean {
  const relative = platform.relative(directory, path);
  // Between two Windows drives there is no relative path, and `relative` returns the absolute one.
  return !relative.startsWith("..") && !platform.isAbsolute(relative);
}
