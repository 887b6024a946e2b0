// A cluster of one out of the log of a member whose cluster is lost, or of a backup: what is committed
// stays, and entries behind it remove everybody else.
//
//   1 ... commit | writes | add d ...             a change of members that raft had not agreed on is dropped
//   1 ... commit | writes | remove b, remove c    instead of it; all of these count as committed
//
// Writes behind the commit index may have been acknowledged: a member learns a moment later than it writes them that
// they are committed, and after a loss of power it may have forgotten that.

import { ConfChangeType, EntryType, type ConfState, type Entry, type HardState, type NodeId } from "@kv/raft";
import { compareNodeIds, decodeConfChange, encodeConfChange } from "@kv/raft/codec";
import { encodeMemberContext, encodePromotionContext } from "../cluster/member.ts";

/** A log that makes its member the only one. */
export interface LoneLog {
  readonly hardState: HardState;
  /** What stays of before, and `appended`. */
  readonly entries: readonly Entry[];
  /** Not in the log yet; empty when the member is alone already. They replace what does not stay. */
  readonly appended: readonly Entry[];
}

/** Where a member of a restored backup is found if nobody says where, as in etcd and in its order. */
const RESTORED_PEER_URLS = ["http://localhost:7001", "http://localhost:2380"];

/**
 * Computes the log of a cluster of one. `confState` is that of the snapshot, null without one;
 * `entries` are those behind it. A backup has an id of its own, which no entry names; its member is found at
 * `peerUrls`.
 */
export function leaveAlone(
  own: NodeId,
  log: { readonly hardState: HardState; readonly entries: readonly Entry[] },
  confState: ConfState | null,
  peerUrls: readonly string[] = RESTORED_PEER_URLS,
): LoneLog {
  const { hardState } = log;
  const end = log.entries.findIndex(
    ({ type, index }) => index > hardState.commit && type !== EntryType.Normal,
  );
  const kept = end === -1 ? log.entries : log.entries.slice(0, end);
  const voters = votersOf(confState, kept);
  const last = kept.at(-1);
  const lastIndex = Math.max(hardState.commit, last?.index ?? 0);
  // A log that never had a leader has no term yet, and no entry may be without one.
  const term = Math.max(1, hardState.term, last?.term ?? 0);
  const appended = changes(own, voters, learnersOf(confState, kept), peerUrls).map((data, i): Entry => ({
    type: EntryType.ConfChange,
    term,
    index: lastIndex + 1 + i,
    data,
  }));
  return {
    hardState: { ...hardState, term, commit: lastIndex + appended.length },
    entries: [...kept, ...appended],
    appended,
  };
}

/**
 * Ascending. Changes that were refused when they were applied count as well, because removing nobody harms nobody; but not the
 * removal of the last one: raft goes on with that voter, and a majority would need it for ever.
 */
function votersOf(confState: ConfState | null, entries: readonly Entry[]): readonly NodeId[] {
  const voters = new Set(confState?.voters);
  for (const entry of entries) {
    if (entry.type !== EntryType.ConfChange || entry.data === null) continue;
    const { id, type, nodeId } = decodeConfChange(entry.data);
    const isForced = id === "0"; // as those that are written here
    if (type === ConfChangeType.AddNode) voters.add(nodeId);
    else if (type === ConfChangeType.RemoveNode && (voters.size > 1 || isForced)) voters.delete(nodeId);
  }
  return [...voters].toSorted(compareNodeIds);
}

/** Members of etcd 3 that have never got their vote. */
function learnersOf(confState: ConfState | null, entries: readonly Entry[]): readonly NodeId[] {
  const learners = new Set(confState?.learners);
  for (const entry of entries) {
    if (entry.type !== EntryType.ConfChange || entry.data === null) continue;
    const { type, nodeId } = decodeConfChange(entry.data);
    if (type === ConfChangeType.AddLearner) learners.add(nodeId);
    else if (type !== ConfChangeType.UpdateNode) learners.delete(nodeId);
  }
  return [...learners];
}

function changes(
  own: NodeId,
  voters: readonly NodeId[],
  learners: readonly NodeId[],
  peerUrls: readonly string[],
): Uint8Array[] {
  const removals = [...learners, ...voters]
    .filter((id) => id !== own)
    .map((id) => encodeConfChange({ id: "0", type: ConfChangeType.RemoveNode, nodeId: id, context: null }));
  if (voters.includes(own)) return removals;
  if (learners.includes(own)) {
    const context = encodePromotionContext(own);
    return [encodeConfChange({ id: "0", type: ConfChangeType.AddNode, nodeId: own, context }), ...removals];
  }
  const isTold = peerUrls.some((url) => !RESTORED_PEER_URLS.includes(url));
  const member = { id: own, name: "", peerUrls: isTold ? peerUrls : RESTORED_PEER_URLS, clientUrls: [] };
  const context = encodeMemberContext(member);
  return [...removals, encodeConfChange({ id: "0", type: ConfChangeType.AddNode, nodeId: own, context })];
}
