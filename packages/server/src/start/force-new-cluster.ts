// --force-new-cluster: turns the raft log of a surviving member, or of a backup, into that of a single-member
// cluster by appending conf changes that remove all other members.
//
//   before   1 ... commit | writes | add d ...             cut at the first uncommitted conf change
//   after    1 ... commit | writes | remove b, remove c    all of it is marked committed
//
// At feature level 3, the result is saved as a snapshot instead, which also raises the store index.
//
// Writes after the commit index are kept because they may have been acknowledged: a member learns of a commit
// after it has written the entry, and a power loss can make it forget.
//
// @kv/wal has a generic version of this rewrite, which keeps uncommitted conf changes because it knows nothing
// of the state machine. This one drops them, because the applier would make an uncommitted removal of the
// survivor permanent, and it writes the member JSON that etcd expects.

import { setImmediate } from "node:timers/promises";
import { ConfChangeType, EntryType, MemoryStorage } from "@kv/raft";
import type { ConfState, Entry, HardState, NodeId, Snapshot } from "@kv/raft";
import { encodeConfChange } from "@kv/raft/codec";
import { compareNodeIds } from "@kv/raft/internal";
import type { Store } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { mayForceNewCluster } from "./force-check.ts";
import { hashFirstRequest } from "../guards/log-digest.ts";
import { drawLogId, spliceLogId } from "../guards/log-id.ts";
import { attributesPath, storedMembers } from "../cluster/cluster.ts";
import { VERSION_PATH } from "../entries/v2/request.ts";
import { ConfChangeFold } from "../cluster/conf-change-fold.ts";
import { encodeMemberContext, encodePromotionContext } from "../cluster/member.ts";
import { featureLevelOf } from "../config/feature-level.ts";
import { StartError } from "../errors/fatal-errors.ts";
import { indexFloorAt, keepShortScale, recoveredIndex } from "../replication/recovery/index-floor.ts";
import { startEpoch } from "../replication/recovery/recovery-epoch.ts";
import { clusterVersionIn } from "../entries/summary.ts";
import { StoredState } from "../stored/stored-state.ts";
import type { StartContext } from "./context.ts";
import type { Bootstrapped } from "../replication/bootstrapped.ts";
import { buildFirstSnapshot, firstConfState } from "../datadir/first-snapshot.ts";
import { openLogId } from "../datadir/markers.ts";
import { previousPeers } from "../guards/split-brain.ts";

interface RaftLog {
  readonly hardState: HardState;
  /** The entries after the snapshot. */
  readonly entries: readonly Entry[];
}

/** The default peer URLs of a restored backup, in etcd's order. */
const RESTORED_PEER_URLS = ["http://localhost:7001", "http://localhost:2380"];

/** Limits the entries applied between yields to the event loop. */
const SLICE_ENTRIES = 256;

/** Rewrites the WAL. Returns null if the flag is ignored. @throws {StartError} if the old cluster runs. */
export async function forceNewCluster(
  opened: OpenedStorage,
  store: Store,
  context: StartContext,
): Promise<Pick<Bootstrapped, "memory" | "previousPeers"> | null> {
  const { config, logger } = context;
  const { stable, log, snapshot } = opened;
  const { nodeId: id, clusterId } = opened.metadata;
  const committed = log.entries.filter(({ index }) => index <= log.hardState.commit);
  const fold = new ConfChangeFold(null, storedMembers(store)).applyEntries(committed);
  const members = [...fold.members.values()];
  if (!(await mayForceNewCluster({ id, clusterId, members }, committed, context))) return null;
  const urls = config.initialAdvertisePeerUrls;
  const { hardState, entries, appended } = buildSingleMemberLog(
    id,
    log,
    snapshot?.meta.confState ?? null,
    urls,
  );
  const versions = [store.peek(VERSION_PATH), ...entries.map(clusterVersionIn)];
  // A member that is already alone needs the floor too, because its directory may be an old copy.
  const hasFloor =
    config.initialClusterState === "auto" || versions.some((version) => featureLevelOf(version) > 0);
  const memory = new MemoryStorage();
  if (hasFloor) {
    const raised = await saveRaisedSnapshot(opened, { hardState, entries, appended }, store, context);
    memory.applySnapshot(raised);
    memory.setHardState({ ...hardState, commit: raised.meta.index });
  } else {
    if (snapshot !== null) memory.applySnapshot(snapshot);
    memory.setHardState(hardState);
    memory.append(entries);
  }
  if (hasFloor || appended.length > 0) {
    // etcd saves only the entries. With the hard state, a crash right after this leaves a single member.
    const batch = { hardState: memory.initialState().hardState, entries: hasFloor ? [] : appended };
    await stable.save({ ...batch, snapshot: null, mustSync: true });
    // While the raft log has its first request, a joining member derives the log ID from that.
    if (memory.firstIndex() > 1) await forkLogId(opened, context);
    // The member keeps its stored peer URLs. If they are stale, adding a second member loses quorum.
    const peerUrls = (fold.members.get(id)?.peerUrls ?? urls).join(",");
    const hint = "if peerUrls is stale, run kvctl member update before you add members";
    const fields = { code: "forced-new-cluster", member: id, peerUrls, hint };
    logger.notice("forced a single-member cluster: remove --force-new-cluster before the next start", fields);
  }
  return { memory, previousPeers: previousPeers(id, members, config) };
}

/** Keeps two recoveries from one copy apart. By the half that stays, the transport recognizes the dropped members. */
async function forkLogId({ metadata, memory }: OpenedStorage, context: StartContext): Promise<void> {
  const file = await openLogId(context, metadata.nodeId);
  const previous = file.stored ?? hashFirstRequest(memory);
  if (previous !== null)
    await file.save({ member: metadata.nodeId, logId: spliceLogId(previous, drawLogId(context.random)) });
}

/**
 * Raises the index of a single member that was restored at level 0 and starts with `auto`, which moves it to level 3.
 * Returns null in any other case.
 */
export async function maybeRaiseRestored(
  opened: OpenedStorage,
  store: Store,
  context: StartContext,
): Promise<Pick<Bootstrapped, "memory"> | null> {
  if (context.config.initialClusterState !== "auto") return null;
  if (featureLevelOf(store.peek(VERSION_PATH)) > 0 || storedMembers(store).length > 1) return null;
  const raised = await saveRaisedSnapshot(opened, opened.log, store, context);
  const hardState = { ...opened.log.hardState, commit: raised.meta.index };
  await opened.stable.save({ hardState, entries: [], snapshot: null, mustSync: true });
  const memory = new MemoryStorage();
  memory.applySnapshot(raised);
  memory.setHardState(hardState);
  return { memory };
}

/**
 * Applies the single-member raft log to `store`, raises its index, and saves it as a snapshot after the end of the
 * WAL. The file appears atomically, so a crash leaves both the removals and the floor, or neither.
 */
async function saveRaisedSnapshot(
  { stable, metadata: { nodeId }, log, memory }: OpenedStorage,
  { hardState, entries, appended = [] }: RaftLog & { readonly appended?: readonly Entry[] },
  store: Store,
  { now, logger, yieldLoop = setImmediate }: StartContext,
): Promise<Snapshot> {
  const state = new StoredState(now, { from: { store, meta: memory.snapshot().meta } });
  for (const entry of entries.slice(0, entries.length - appended.length)) {
    state.apply(entry);
    if (entry.index % SLICE_ENTRIES === 0) await yieldLoop();
  }
  // The scale depends on the members that the appended entries remove.
  keepShortScale(store);
  const floor = indexFloorAt(store, Number(now() / 1_000_000n));
  for (const entry of appended) state.apply(entry);
  if (state.isRemoved(nodeId)) {
    const message = "cannot force a new cluster from a member that was removed";
    throw new StartError("E_CLUSTER_CONFIG", message, { fields: { code: "force-removed-member" } });
  }
  buildFirstSnapshot(store, {
    cluster: "keep",
    leases: "keep",
    // Only a backup's new ID has no name.
    tokenKey: store.peekNode(attributesPath(nodeId)) === null ? "drop" : "keep",
    records: {},
    index: () => startEpoch(store, recoveredIndex(store.index, floor, logger)),
  });
  const meta = {
    index: Math.max(hardState.commit, log.entries.at(-1)?.index ?? 0) + 1,
    term: hardState.term,
    confState: firstConfState([{ id: nodeId, isLearner: false }]),
  };
  let sizeBytes = 0;
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of store.freezeRaw().encode({ pause: yieldLoop, reuseBuffer: true })) {
      sizeBytes += chunk.length;
      yield chunk;
    }
  }
  await stable.snapshotFiles.save(meta, chunks());
  logger.info("raised the store index after a recovery", { index: store.index });
  return { meta, data: null, source: stable.snapshotFiles.source(meta, sizeBytes) };
}

/**
 * Computes the single-member raft log. `appended` is the part that is not in the WAL yet, and is empty if the
 * member is already alone. A backup has a new ID that no entry names, so it is added at `peerUrls`.
 */
export function buildSingleMemberLog(
  own: NodeId,
  { hardState, entries }: RaftLog,
  confState: ConfState | null,
  peerUrls: readonly string[] = RESTORED_PEER_URLS,
): RaftLog & { readonly appended: readonly Entry[] } {
  const end = entries.findIndex(({ type, index }) => index > hardState.commit && type !== EntryType.Normal);
  const kept = end === -1 ? entries : entries.slice(0, end);
  const lastIndex = Math.max(hardState.commit, kept.at(-1)?.index ?? 0);
  // Every entry needs a term, and a log that never had a leader has none.
  const term = Math.max(1, hardState.term, kept.at(-1)?.term ?? 0);
  // The fold includes rejected additions, which is harmless: removing a non-member has no effect.
  const changes = confChanges(own, new ConfChangeFold(confState).applyEntries(kept), peerUrls);
  const appended = changes.map((data, i) => ({
    type: EntryType.ConfChange,
    term,
    index: lastIndex + 1 + i,
    data,
  }));
  const commit = lastIndex + appended.length;
  return { hardState: { ...hardState, term, commit }, entries: [...kept, ...appended], appended };
}

function confChanges(
  own: NodeId,
  { voters, learners }: ConfChangeFold,
  urls: readonly string[],
): Uint8Array[] {
  const removals = [...learners, ...[...voters].toSorted(compareNodeIds)]
    .filter((id) => id !== own)
    .map((id) => encodeConfChange({ id: "0", type: ConfChangeType.RemoveNode, nodeId: id, context: null }));
  const add = (context: Uint8Array): Uint8Array =>
    encodeConfChange({ id: "0", type: ConfChangeType.AddNode, nodeId: own, context });
  if (voters.has(own)) return removals;
  if (learners.has(own)) return [add(encodePromotionContext(own)), ...removals];
  const peerUrls = urls.every((url) => RESTORED_PEER_URLS.includes(url)) ? RESTORED_PEER_URLS : urls;
  return [...removals, add(encodeMemberContext({ id: own, name: "", peerUrls, clientUrls: [] }))];
}
