// Creates or reopens the WAL and the snapshots of a directory that needs no conversion.
//
//   no WAL, "new" or unset     -> new-cluster.ts: every member computes the same first entries
//   no WAL, state "existing"   -> join.ts: IDs come from the running cluster, and the raft log starts empty
//   no WAL, state "auto"       -> auto.ts: either of the two, depending on what the peers report
//   WAL exists                 -> restart (or force-new-cluster.ts): IDs, membership and keys come from disk

import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import { allocate, budgetBytes, walSegmentBytes, processLimits } from "@kv/http/internal/memory";
import { MemoryStorage } from "@kv/raft";
import type { Store } from "@kv/store";
import { reopenStorage } from "@kv/wal";
import { createStorage, SEGMENT_SIZE_BYTES, stateOf } from "@kv/wal/internal";
import type { OpenedStorage, StorageOptions } from "@kv/wal";
import { checkPeersTakeoverMtls, checkTakeoverMtls } from "../auth/takeover/takeover-mtls.ts";
import { newStore } from "../cluster/cluster.ts";
import { NEWER_KVD_REQUIRED, requiresNewerKvd } from "../cluster/versions.ts";
import { limitChangeLog } from "../config/config.ts";
import { isRestored } from "../datadir/classify.ts";
import { watchWalDir } from "../datadir/inspect.ts";
import { marker, openLogId, recordReplacement, updateForceMarker } from "../datadir/markers.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { StartError } from "../errors/fatal-errors.ts";
import type { Bootstrapped, StartPlan } from "../replication/bootstrapped.ts";
import { diskStorage } from "../replication/disk/storage.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";
import { planAuto } from "./auto.ts";
import type { StartContext } from "./context.ts";
import { openAfterEtcd35 } from "./etcd35-replay.ts";
import { forceNewCluster, maybeRaiseRestored } from "./force-new-cluster.ts";
import { checkAutoLevel, hasRaisedLevel, readFounding, recordFounding } from "./initial-level.ts";
import { joinCluster } from "./join.ts";
import { bootstrapPlan, planNewCluster } from "./new-cluster.ts";
import { checkRestored } from "./restored.ts";

const PLANNERS = { new: planNewCluster, join: joinCluster, auto: planAuto };

/** @throws {StartError | WalError} */
export async function startEmpty(context: StartContext): Promise<Bootstrapped> {
  const { config } = context;
  const fsyncDurations = slowHistogram();
  const mode = config.initialClusterState === "existing" ? "join" : (config.initialClusterState ?? "new");
  const plan = await PLANNERS[mode](context);
  if (plan.peers === null) await checkPeersTakeoverMtls(plan, config);
  if (config.replaceEtcd3) await recordReplacement(context);
  if (mode === "auto" || plan.known.length > 1)
    await marker(context, "first-start").write({
      mode,
      initialMembers: plan.peers === null ? [] : plan.known,
    });
  // With `auto`, a founding member that is slower than the others joins too.
  if (mode !== "join") await recordFounding(context, plan.clusterId, mode);
  const founding = await readFounding(context, plan.clusterId);
  const logId = await openLogId(context, null);
  const metadata = { nodeId: plan.id, clusterId: plan.clusterId };
  const { stable } = await createStorage(context.paths, {
    ...storageOptions(context, fsyncDurations),
    metadata,
  });
  const firstStart = await continueFirstStart(context).catch(async (error: unknown) => {
    await stable.close();
    throw error;
  });
  await updateForceMarker(context, config.forceNewCluster);
  const storage = diskStorage(stable, fsyncDurations, await watchWalDir(context));
  return { ...plan, ...emptyState(context.now), storage, firstStart, founding, logId };
}

/** The state of a member that has no WAL yet. */
export function emptyState(now: () => bigint): Omit<Bootstrapped, keyof StartPlan | "storage"> {
  const store = newStore(now);
  return { store, memory: new MemoryStorage(), isRestart: false };
}

/** `converted` is the state of the snapshot, if that is in memory. @throws {StartError | WalError} */
export async function restart(context: StartContext, converted: Store | null): Promise<Bootstrapped> {
  const { config, paths, logger, now, yieldLoop = yieldToEventLoop } = context;
  const fsyncDurations = slowHistogram();
  const options = storageOptions(context, fsyncDurations);
  const open = (): Promise<OpenedStorage> => reopenStorage(paths, { ...options, lazySnapshot: true });
  const opened = await (config.takeOverV3Data ? openAfterEtcd35(open, context) : open());
  const { stable, metadata, snapshot, memory } = opened;
  try {
    // Uncommitted entries count too: the stored commit index lags, and --force-new-cluster commits them.
    for (const entry of opened.log.entries) checkClusterVersion(clusterVersionIn(entry));
    const plan = opened.isNew && !config.forceNewCluster ? await resumeBootstrap(opened, context) : null;
    const store = converted ?? newStore(now);
    if (snapshot !== null && converted === null) {
      // The snapshot's change log is loaded within these limits. It may be from a leader with more memory.
      store.limitHistory(allocate(budgetBytes(processLimits(), "single")).historyBytes);
      store.changes.favorSmallEvents();
      limitChangeLog(store, config);
      // A large snapshot takes seconds to load, and the process must stay responsive.
      await store.recoverInSlices(stateOf(snapshot), { pause: () => yieldLoop() });
      checkClusterVersion(store.peek(VERSION_PATH));
      checkTakeoverMtls(store, config);
      logger.info("recovered store from snapshot", { raftIndex: snapshot.meta.index });
    }
    const founding = await readFounding(context, metadata.clusterId);
    checkAutoLevel(config, founding, () => hasRaisedLevel(opened, store));
    const isNew = !config.forceNewCluster && isRestored(opened, store);
    if (isNew) await checkRestored(metadata, store, context);
    const raised = isNew ? await maybeRaiseRestored(opened, store, context) : null;
    const forced = config.forceNewCluster ? await forceNewCluster(opened, store, context) : null;
    if (config.replaceEtcd3) await recordReplacement(context);
    await updateForceMarker(context, config.forceNewCluster);
    return {
      ...(plan ?? { id: metadata.nodeId, clusterId: metadata.clusterId, peers: null, known: [] }),
      ...(forced ?? raised ?? { memory }),
      storage: diskStorage(stable, fsyncDurations, await watchWalDir(context)),
      store,
      isRestart: plan === null,
      firstStart: await continueFirstStart(context),
      format: opened.log.format,
      logId: await openLogId(context, metadata.nodeId),
      founding,
    };
  } catch (error) {
    await stable.close();
    throw error;
  }
}

/** Discards the nonce, now that the WAL has the member's ID, and reads the marker of the first start. */
async function continueFirstStart(context: StartContext): Promise<Bootstrapped["firstStart"]> {
  await marker(context, "join-state").remove();
  const file = marker(context, "first-start");
  const stored = await file.read();
  return stored === null ? undefined : { ...stored, removeMarker: () => file.remove() };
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
  const first = await marker(context, "first-start").read();
  if (first?.mode === "auto")
    return first.initialMembers.length === 0 ? null : bootstrapPlan(metadata.nodeId, first.initialMembers);
  if ((config.initialClusterState ?? "new") !== "new") return null;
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

function storageOptions(
  { config, fileSystem, logger }: StartContext,
  fsyncDurations: DurationHistogram,
): StorageOptions {
  const onFsync = (durationMs: number): void => fsyncDurations.observe(durationMs / 1_000);
  const segmentSizeBytes = config.walSegmentBytes ?? walSegmentBytes(processLimits(), SEGMENT_SIZE_BYTES);
  // A background task purges old files, so the storage must not do it with each snapshot.
  return {
    fileSystem,
    logger,
    onFsync,
    segmentSizeBytes,
    preallocate: true,
    maxSnapshots: 0,
    maxSegments: 0,
  };
}
