// Handles proposals on the leader. A batch is validated, appended as a unit and sent in one broadcast. A
// configuration change that is not currently allowed becomes a no-op, so that the rest of its batch still
// succeeds.

import { isForcedRemoval, isJoint, stepsOf } from "./conf-change.ts";
import { changeIn } from "./conf-entries.ts";
import { payloadSizeBytes } from "./entry-size.ts";
import type { Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { broadcastAppend } from "./replication.ts";
import {
  ConfChangeType,
  EntryType,
  NONE,
  type ConfChange,
  type ConfChangeV2,
  type Entry,
  type NodeId,
} from "./types.ts";

/** Appends the entries of a Prop message. Returns false if they were dropped. */
export function proposeMessage(raft: Raft, message: Message): boolean {
  const first = raft.log.lastIndex + 1;
  const entries: Entry[] = [];
  for (let i = 0; i < message.entries.length; i++) {
    const { type, data } = message.entries[i]!;
    entries.push({ term: raft.term, index: first + i, type, data });
  }
  return proposeEntries(raft, entries);
}

/**
 * Appends entries that already have the current term and the next indexes. Returns false, leaving the log
 * unchanged, if they were dropped.
 *
 * Takes ownership of `entries` and replaces rejected configuration changes in place.
 */
export function proposeEntries(raft: Raft, entries: Entry[]): boolean {
  if (entries.length === 0) return false;
  if (raft.tracker.get(raft.id) === undefined || raft.leadTransferee !== NONE) return false;

  let pendingConfIndex = raft.pendingConfIndex;
  for (let i = 0; i < entries.length; i++) {
    const entry = entries[i]!;
    if (entry.type === EntryType.Normal) continue;
    if (raft.options.disableConfChangeValidation || isChangeAcceptable(raft, entry, pendingConfIndex)) {
      pendingConfIndex = entry.index;
    } else {
      entries[i] = { term: entry.term, index: entry.index, type: EntryType.Normal, data: null };
    }
  }
  if (!fitsUncommitted(raft, payloadSizeBytes(entries))) return false;

  raft.pendingConfIndex = pendingConfIndex;
  raft.append(entries);
  broadcastAppend(raft);
  return true;
}

/** Returns whether etcd 2.x members can apply the change. */
export function isUnderstoodByEtcd2(change: ConfChange | ConfChangeV2): boolean {
  return "nodeId" in change && change.type !== ConfChangeType.AddLearner;
}

function isChangeAcceptable(raft: Raft, entry: Entry, pendingConfIndex: number): boolean {
  const change = changeIn(entry);
  if (change === null) return false;
  if (raft.compat === "etcd2" && !isUnderstoodByEtcd2(change)) return false;
  // Allow one change at a time, because overlapping changes could create disjoint majorities.
  if (pendingConfIndex > raft.log.applied) return false;
  if (isForcedRemoval(change) && isLastVoter(raft, stepsOf(change)[0]?.nodeId)) return false;
  const isLeave = stepsOf(change).length === 0;
  return isJoint(raft.tracker.config) === isLeave;
}

/**
 * Returns whether `id` is the only voter. Only a log written by `--force-new-cluster` may pass through an
 * empty configuration.
 */
function isLastVoter({ tracker }: Raft, id: NodeId | undefined): boolean {
  return tracker.config.voters.length === 1 && tracker.config.voters[0] === id;
}

/**
 * Checks `maxUncommittedEntriesSize`. A proposal always fits if it has no payload or nothing else is
 * uncommitted.
 */
function fitsUncommitted(raft: Raft, sizeBytes: number): boolean {
  const limit = raft.options.maxUncommittedEntriesSize;
  if (limit === 0 || raft.uncommittedSizeBytes === 0 || sizeBytes === 0) return true;
  return raft.uncommittedSizeBytes + sizeBytes <= limit;
}
