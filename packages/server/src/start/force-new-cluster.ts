// --force-new-cluster: turns the raft log of a surviving member, or of a backup, into that of a single-member
// cluster by appending conf changes that remove all other members.
//
//   before   1 ... commit | writes | add d ...             cut at the first uncommitted conf change
//   after    1 ... commit | writes | remove b, remove c    all of it is marked committed
//
// At feature level 1, a FLOOR entry precedes the removals, so that no crash leaves a single member without it.
//
// Writes after the commit index are kept because they may have been acknowledged: a member learns of a commit
// after it has written the entry, and a power loss can make it forget.
//
// @kv/wal has a generic version of this rewrite, which keeps uncommitted conf changes because it knows nothing
// of the state machine. This one drops them, because the applier would make an uncommitted removal of the
// survivor permanent, and it writes the member JSON that etcd expects.

import { ConfChangeType, EntryType, MemoryStorage } from "@kv/raft";
import type { ConfState, Entry, HardState, NodeId } from "@kv/raft";
import { compareNodeIds, encodeConfChange } from "@kv/raft/codec";
import type { Store } from "@kv/store";
import type { OpenedStorage } from "@kv/wal";
import { previousPeers, mayForceNewCluster } from "../checks/force-new-cluster.ts";
import { storedMembers, VERSION_PATH } from "../cluster/cluster.ts";
import { ConfChangeFold } from "../cluster/conf-change-fold.ts";
import { encodeMemberContext, encodePromotionContext } from "../cluster/member.ts";
import { featureLevelOf } from "../cluster/feature-level.ts";
import { encodeIndexFloor, indexFloorAt } from "../replica/index-floor.ts";
import { clusterVersionIn } from "../stored/entry-summary.ts";
import type { Bootstrapped, StartContext } from "./bootstrap.ts";

interface RaftLog {
  readonly hardState: HardState;
  /** The entries after the snapshot. */
  readonly entries: readonly Entry[];
}

/** The default peer URLs of a restored backup, in etcd's order. */
const RESTORED_PEER_URLS = ["http://localhost:7001", "http://localhost:2380"];

/** Rewrites the WAL. Returns null if the flag is ignored. @throws {StartError} if the old cluster runs. */
export async function forceNewCluster(
  { stable, metadata: { nodeId: id, clusterId }, log, snapshot }: OpenedStorage,
  store: Store,
  context: StartContext,
): Promise<Pick<Bootstrapped, "memory" | "previousPeers"> | null> {
  const { config, logger } = context;
  const committed = log.entries.filter(({ index }) => index <= log.hardState.commit);
  const fold = new ConfChangeFold(null, storedMembers(store)).applyEntries(committed);
  const members = [...fold.members.values()];
  if (!(await mayForceNewCluster({ id, clusterId, members }, committed, context))) return null;
  const urls = config.initialAdvertisePeerUrls;
  const versions = [store.peek(VERSION_PATH), ...keptEntries(log).map(clusterVersionIn)];
  // A member that is already alone needs the floor too, because its directory may be an old copy.
  const hasFloor = versions.some((version) => featureLevelOf(version) > 0);
  const { hardState, entries, appended } = buildSingleMemberLog(
    id,
    log,
    snapshot?.meta.confState ?? null,
    urls,
    hasFloor ? indexFloorAt(Number(context.now() / 1_000_000n)) : null,
  );
  if (appended.length > 0) {
    // etcd saves only the entries. With the hard state, a crash right after this leaves a single member.
    await stable.save({ hardState, entries: appended, snapshot: null, mustSync: true, isLone: false });
    // The member keeps its stored peer URLs. If they are stale, adding a second member loses quorum.
    const peerUrls = (fold.members.get(id)?.peerUrls ?? urls).join(",");
    const hint = "if peerUrls is stale, run kvctl member update before you add members";
    const fields = { code: "forced-new-cluster", member: id, peerUrls, hint };
    logger.notice("forced a single-member cluster: remove --force-new-cluster before the next start", fields);
  }
  const memory = new MemoryStorage();
  if (snapshot !== null) memory.applySnapshot(snapshot);
  memory.setHardState(hardState);
  memory.append(entries);
  return { memory, previousPeers: previousPeers(id, members, config) };
}

/**
 * Computes the single-member raft log. `appended` is the part that is not in the WAL yet, and is empty if the
 * member is already alone and `floor` is null. A backup has a new ID that no entry names, so it is added at
 * `peerUrls`.
 */
export function buildSingleMemberLog(
  own: NodeId,
  { hardState, entries }: RaftLog,
  confState: ConfState | null,
  peerUrls: readonly string[] = RESTORED_PEER_URLS,
  floor: number | null = null,
): RaftLog & { readonly appended: readonly Entry[] } {
  const kept = keptEntries({ hardState, entries });
  const lastIndex = Math.max(hardState.commit, kept.at(-1)?.index ?? 0);
  // Every entry needs a term, and a log that never had a leader has none.
  const term = Math.max(1, hardState.term, kept.at(-1)?.term ?? 0);
  // The fold includes rejected additions, which is harmless: removing a non-member has no effect.
  const changes = confChanges(own, new ConfChangeFold(confState).applyEntries(kept), peerUrls);
  const appended = [
    ...(floor === null ? [] : [{ type: EntryType.Normal, data: encodeIndexFloor({ atIndex: 0, floor }) }]),
    ...changes.map((data) => ({ type: EntryType.ConfChange, data })),
  ].map(({ type, data }, i) => ({ type, term, index: lastIndex + 1 + i, data }));
  const commit = lastIndex + appended.length;
  return { hardState: { ...hardState, term, commit }, entries: [...kept, ...appended], appended };
}

function keptEntries({ hardState, entries }: RaftLog): readonly Entry[] {
  const end = entries.findIndex(({ type, index }) => index > hardState.commit && type !== EntryType.Normal);
  return end === -1 ? entries : entries.slice(0, end);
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
