// Turns a configuration and a data directory into the state that a member starts from.
//
//   WAL exists                 -> restart (or force-new-cluster.ts): IDs, membership and keys come from disk
//   no WAL, state "new"        -> new-cluster.ts: every member computes the same first entries
//   no WAL, state "existing"   -> join.ts: IDs come from the running cluster, and the raft log starts empty
//   no WAL, state "auto"       -> auto.ts: either of the two, depending on what the peers report

import { randomInt } from "node:crypto";
import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import { MemoryStorage } from "@kv/raft";
import type { HttpHandler } from "@kv/rafthttp";
import { Store } from "@kv/store";
import {
  createStorage,
  detectDataDir,
  migrateDataDir,
  pathsOf,
  reopenStorage,
  SEGMENT_SIZE_BYTES,
  WalError,
} from "@kv/wal";
import type { DataDirPaths, FileSystem, OpenedStorage, StorageOptions } from "@kv/wal";
import { checkDataDir, watchWalDir } from "../datadir/inspect.ts";
import { firstStartFile } from "../guards/first-contact.ts";
import type { StartPlan, Bootstrapped } from "../replication/bootstrapped.ts";
import { updateForceMarker } from "./force-check.ts";
import { openLogId } from "../guards/log-id.ts";
import { checkRestored } from "./restored.ts";
import { systemClock, type Clock } from "../runtime/clock.ts";
import { NAMESPACES } from "../cluster/cluster.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { NEWER_KVD_REQUIRED, requiresNewerKvd } from "../cluster/versions.ts";
import { WATCH_HISTORY_BYTES, type ServerConfig } from "../config/config.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { Logger } from "../runtime/logger.ts";
import { walSegmentBytes } from "../memory/allocation.ts";
import { processLimits } from "../memory/process-limits.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { joinStateFile, planAuto } from "./auto.ts";
import { recordReplacement } from "../datadir/markers.ts";
import { openAfterEtcd35 } from "./etcd35-replay.ts";
import { maybeConvertRestored } from "./etcdutl-restore.ts";
import { forceNewCluster, maybeRaiseRestored } from "./force-new-cluster.ts";
import { checkAutoLevel, readInitialLevel, recordInitialLevel } from "./initial-level.ts";
import { joinCluster } from "./join.ts";
import { bootstrapPlan, planNewCluster } from "./new-cluster.ts";
import { diskStorage } from "../replication/storage.ts";
import { maybeTakeOver } from "./takeover/takeover.ts";
import { startClock } from "./waiting.ts";

export interface BootstrapDeps {
  readonly logger: Logger;
  readonly fileSystem: FileSystem;
  /** Unix time in nanoseconds, used only to print TTLs. */
  readonly now: () => bigint;
  /** Yields to the event loop during long work. Default: `setImmediate`. */
  readonly yieldLoop?: () => Promise<void>;
  /** This and the following are described in `ServerDeps`. */
  readonly clock?: Clock;
  readonly random?: ((n: number) => number) | undefined;
  readonly onWaiting?: ((peerHandler: HttpHandler) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The inputs of every start-up step. */
export interface StartContext extends BootstrapDeps {
  readonly config: ServerConfig;
  readonly paths: DataDirPaths;
  readonly clock: Clock;
  readonly random: (n: number) => number;
}

const PLANNERS = { new: planNewCluster, join: joinCluster, auto: planAuto };

/** Opens or creates the member's storage. @throws {StartError} without harming the data. */
export async function bootstrap(config: ServerConfig, deps: BootstrapDeps): Promise<Bootstrapped> {
  const { fileSystem, logger, random = (n: number) => randomInt(n) } = deps;
  const clock = startClock(deps.clock ?? systemClock, config);
  const layout = { walDir: config.walDir ?? "" };
  const context = { ...deps, config, clock, random, paths: pathsOf(config.dataDir, layout) };
  const fsyncDurations = slowHistogram();
  const onFsync = (durationMs: number): void => fsyncDurations.observe(durationMs / 1_000);
  const segmentSizeBytes = config.walSegmentBytes ?? walSegmentBytes(processLimits(), SEGMENT_SIZE_BYTES);
  // A background task purges old files, so the storage must not do it with each snapshot.
  const options = { fileSystem, logger, onFsync, segmentSizeBytes, maxSnapshots: 0, maxSegments: 0 };
  try {
    if ((await detectDataDir(config.dataDir, fileSystem, layout)) === "member-2.0.0") {
      await migrateDataDir(config.dataDir, fileSystem);
      logger.info("migrated the etcd 2.0.0 layout into the member directory");
    }
    await maybeConvertRestored(context);
    const converted = config.replaceEtcd3 ? await maybeTakeOver(context) : null;
    if (await checkDataDir(context)) return await restart(context, options, fsyncDurations, converted);
    const mode = config.initialClusterState === "existing" ? "join" : config.initialClusterState;
    const plan = await PLANNERS[mode](context);
    if (config.replaceEtcd3) await recordReplacement(context);
    if (mode === "auto" || plan.known.length > 1)
      await firstStartFile(context).write({ mode, initialMembers: plan.peers === null ? [] : plan.known });
    // With `auto`, a founding member that is slower than the others joins too.
    if (mode !== "join") await recordInitialLevel(context, plan.clusterId);
    const initialLevel = await readInitialLevel(context, plan.clusterId);
    const logId = await openLogId(context, null);
    const metadata = { nodeId: plan.id, clusterId: plan.clusterId };
    const { stable } = await createStorage(context.paths, { ...options, metadata });
    const firstStart = await continueFirstStart(context).catch(async (error: unknown) => {
      await stable.close();
      throw error;
    });
    await updateForceMarker(context);
    const storage = diskStorage(stable, fsyncDurations, await watchWalDir(context));
    return { ...plan, ...emptyState(deps.now), storage, firstStart, initialLevel, logId };
  } catch (error) {
    throw error instanceof WalError ? asStartError(error) : error;
  }
}

/** The state of a member that has no WAL yet. */
export function emptyState(now: () => bigint): Omit<Bootstrapped, keyof StartPlan | "storage"> {
  const store = new Store({ namespaces: NAMESPACES, now });
  return { store, memory: new MemoryStorage(), isRestart: false };
}

async function restart(
  context: StartContext,
  options: StorageOptions,
  fsyncDurations: DurationHistogram,
  converted: Store | null,
): Promise<Bootstrapped> {
  const { config, paths, logger, now, yieldLoop = yieldToEventLoop } = context;
  const open = (): Promise<OpenedStorage> => reopenStorage(paths, { ...options, lazySnapshot: true });
  const opened = await (config.takeOverV3Data ? openAfterEtcd35(open, context) : open());
  const { stable, metadata, snapshot, memory } = opened;
  try {
    // Uncommitted entries count too: the stored commit index lags, and --force-new-cluster commits them.
    for (const entry of opened.log.entries) checkClusterVersion(clusterVersionIn(entry));
    const plan = opened.isNew && !config.forceNewCluster ? await resumeBootstrap(opened, context) : null;
    const store = converted ?? new Store({ namespaces: NAMESPACES, now });
    if (snapshot !== null && converted === null) {
      const state =
        snapshot.source?.readReusingBuffer?.() ??
        snapshot.source?.read() ??
        snapshot.data ??
        new Uint8Array();
      store.changes.limit(config.watchHistoryBytes ?? WATCH_HISTORY_BYTES); // for its removed directories
      // A large snapshot takes seconds to load, and the process must stay responsive.
      await store.recoverInSlices(state, { pause: () => yieldLoop() });
      checkClusterVersion(store.peek(VERSION_PATH));
      logger.info("recovered store from snapshot", { raftIndex: snapshot.meta.index });
    }
    const initialLevel = await readInitialLevel(context, metadata.clusterId);
    if (initialLevel === 0) checkAutoLevel(opened, store, context);
    const isRestored = !config.forceNewCluster && (await checkRestored(opened, store, context));
    const raised = isRestored ? await maybeRaiseRestored(opened, store, context) : null;
    const forced = config.forceNewCluster ? await forceNewCluster(opened, store, context) : null;
    if (config.replaceEtcd3) await recordReplacement(context);
    await updateForceMarker(context);
    return {
      ...(plan ?? { id: metadata.nodeId, clusterId: metadata.clusterId, peers: null, known: [] }),
      ...(forced ?? raised ?? { memory }),
      storage: diskStorage(stable, fsyncDurations, await watchWalDir(context)),
      store,
      isRestart: plan === null,
      firstStart: await continueFirstStart(context),
      format: opened.log.format,
      logId: await openLogId(context, metadata.nodeId),
      initialLevel,
    };
  } catch (error) {
    await stable.close();
    throw error;
  }
}

/** Discards the nonce, now that the WAL has the member's ID, and reads the marker of the first start. */
async function continueFirstStart(context: StartContext): Promise<Bootstrapped["firstStart"]> {
  await joinStateFile(context).remove();
  const marker = firstStartFile(context);
  const stored = await marker.read();
  return stored === null ? undefined : { mode: stored.mode, removeMarker: () => marker.remove() };
}

function checkClusterVersion(clusterVersion: string | null): void {
  if (!requiresNewerKvd(clusterVersion)) return;
  const { message, code } = NEWER_KVD_REQUIRED;
  throw new StartError("E_VERSION", message, { fields: { code, clusterVersion } });
}

/**
 * Repeats the bootstrap if the first start ended before it wrote the initial members. A single member would
 * otherwise wait for a leader forever. Returns null if the membership has to come from peers.
 */
async function resumeBootstrap(
  { metadata }: OpenedStorage,
  context: StartContext,
): Promise<StartPlan | null> {
  const { config, logger } = context;
  const marker = await firstStartFile(context).read();
  if (marker?.mode === "auto")
    return marker.initialMembers.length === 0 ? null : bootstrapPlan(metadata.nodeId, marker.initialMembers);
  if (config.initialClusterState !== "new") return null;
  let reason = "the flags now describe a different cluster";
  try {
    const plan = await planNewCluster(context);
    if (plan.id === metadata.nodeId && plan.clusterId === metadata.clusterId) return plan;
  } catch (error) {
    if (!(error instanceof StartError)) throw error;
    reason = error.message;
  }
  const fields = { code: "bootstrap-interrupted", reason };
  logger.warn("the first start was interrupted: waiting for a peer to send the membership", fields);
  return null;
}

/** Wraps a WAL error in etcd's message, whose prefix operators match. */
function asStartError(cause: WalError): StartError {
  const options = (code: string) => ({ cause, fields: { code, walError: cause.code } });
  // After a system error (disk, permissions, space) the WAL itself may be intact.
  if (cause.code === "E_LOCKED" || cause.systemCode !== null) {
    const code = cause.code === "E_LOCKED" ? "data-dir-locked" : "wal-io-error";
    return new StartError("E_DATA_DIR", `open wal error: ${cause.message}`, options(code));
  }
  // A layout error at a record is a format record from a later release.
  if (cause.code === "E_LAYOUT" && cause.at !== null)
    return new StartError("E_VERSION", cause.message, options(NEWER_KVD_REQUIRED.code));
  if (cause.code === "E_LAYOUT")
    return new StartError("E_DATA_DIR", cause.message, options("data-dir-layout"));
  const code = cause.code === "E_LOG_LOST" ? "wal-lost" : "wal-corrupt";
  return new StartError("E_LOG", `read wal error (${cause.message}) and cannot be repaired`, options(code));
}
