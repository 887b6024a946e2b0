// Sends the leader's appends, snapshots and heartbeats (Raft paper §5.3, §7).

import { fatal } from "./assert.ts";
import { wasNeverMember } from "./log-conflict.ts";
import { payloadSizeBytes } from "./entry-size.ts";
import { isEntries, isSnapshot } from "./log.ts";
import { MessageType, NO_ENTRIES, type Message } from "./message.ts";
import { ProgressState, type Progress } from "./progress.ts";
import type { Raft } from "./raft.ts";

/** Sends an append to every peer, including learners, in ascending ID order. */
export function broadcastAppend(raft: Raft): void {
  const { progresses } = raft.tracker;
  for (let i = 0; i < progresses.length; i++) {
    if (progresses[i]!.id !== raft.id) sendAppend(raft, progresses[i]!);
  }
}

/** Sends an append, even if it has no entries. */
export function sendAppend(raft: Raft, peer: Progress): void {
  maybeSendAppend(raft, peer, true);
}

/** Sends an append only if the peer has entries to receive. Returns false if nothing was sent. */
export function sendNextEntries(raft: Raft, peer: Progress): boolean {
  return maybeSendAppend(raft, peer, false);
}

/** Sends a heartbeat to every peer, including learners. */
export function broadcastHeartbeat(raft: Raft): void {
  const context = raft.reads.heartbeatContext();
  for (const peer of raft.tracker.progresses) {
    if (peer.id === raft.id) continue;
    const message = raft.messageTo(peer.id, MessageType.Heartbeat);
    // Cap the commit index at `match`, because the peer's log may differ after that index.
    message.commit = Math.min(peer.match, raft.log.committed);
    message.context = context;
    raft.send(message);
    peer.sentCommit = message.commit;
  }
}

/**
 * Sends one append to a removed member that is still campaigning, so that it learns of its removal. It keeps
 * campaigning, and so receives further appends, until it has that entry. If the entries were compacted, the
 * transport must notify it instead.
 */
export function notifyRemovedMember(raft: Raft, { from, index, logTerm }: Message): void {
  if (raft.compat === "etcd2" || raft.tracker.get(from) !== undefined) return;
  // A node that was bootstrapped but never added would append our entries to its own bootstrap entries, and
  // could then be elected.
  if (wasNeverMember(raft, from)) return;
  const { log } = raft;
  const common = log.findConflictByTerm(Math.min(index, log.lastIndex), logTerm);
  const entries = log.entries(common.index + 1, raft.options.maxSizePerMsg);
  if (log.term(common.index) !== common.term || !isEntries(entries)) return;
  const message = raft.messageTo(from, MessageType.App);
  message.index = common.index;
  message.logTerm = common.term;
  message.entries = entries;
  message.commit = log.committed;
  raft.send(message);
}

function maybeSendAppend(raft: Raft, peer: Progress, isEmptyAllowed: boolean): boolean {
  if (peer.isPaused()) return false;
  const { log } = raft;
  const previousIndex = peer.next - 1;
  const previousTerm = log.term(previousIndex);
  if (typeof previousTerm !== "number") return maybeSendSnapshot(raft, peer);

  // If the window is full, still send an empty append. It detects whether the in-flight appends were lost.
  const hasCapacity = peer.state !== ProgressState.Replicate || !peer.inflights.isFull();
  const entries = hasCapacity ? log.entries(peer.next, raft.options.maxSizePerMsg) : NO_ENTRIES;
  if (!isEntries(entries)) return maybeSendSnapshot(raft, peer);
  if (entries.length === 0 && !isEmptyAllowed) return false;

  const message = raft.messageTo(peer.id, MessageType.App);
  message.index = previousIndex;
  message.logTerm = previousTerm;
  message.entries = entries;
  message.commit = log.committed;
  raft.send(message);
  peer.sentEntries(entries.length, payloadSizeBytes(entries));
  peer.sentCommit = log.committed;
  return true;
}

function maybeSendSnapshot(raft: Raft, peer: Progress): boolean {
  // Do not waste a snapshot on an unresponsive peer.
  if (!peer.isRecentlyActive) return false;
  const snapshot = raft.log.snapshot();
  if (!isSnapshot(snapshot)) return false;
  if (snapshot.meta.index === 0) throw fatal("storage compacted entries without a snapshot of them");
  const message = raft.messageTo(peer.id, MessageType.Snap);
  message.snapshot = snapshot;
  peer.becomeSnapshot(snapshot.meta.index);
  raft.send(message);
  return true;
}
