// Message handling for followers: accept the leader's appends, heartbeats and snapshots, and forward requests
// to it (Raft paper §5.3, §7).

import { fatal } from "./assert.ts";
import { findConfStateFault, isMember } from "./conf-change.ts";
import { conflictsWithCommitted, verifyLogOrigin } from "./log-conflict.ts";
import { hup } from "./election.ts";
import type { RaftError } from "./errors.ts";
import { kindOf, Message, MessageType } from "./message.ts";
import type { Raft } from "./raft.ts";
import { committableIndex } from "./rejoin.ts";
import { NONE, Role, type Snapshot } from "./types.ts";

/** @returns false if the message was a proposal and was dropped. */
export function stepFollower(raft: Raft, message: Message): boolean {
  switch (kindOf(message)) {
    case MessageType.Prop:
      if (raft.lead === NONE || raft.options.disableProposalForwarding) return false;
      forwardToLeader(raft, message, 0);
      return true;
    case MessageType.App:
      onLeaderMessage(raft, message);
      handleAppend(raft, message);
      return true;
    case MessageType.Heartbeat:
      onLeaderMessage(raft, message);
      handleHeartbeat(raft, message);
      return true;
    case MessageType.Snap:
      onLeaderMessage(raft, message);
      handleSnapshot(raft, message);
      return true;
    case MessageType.TransferLeader:
      if (raft.lead !== NONE && raft.compat === "modern") forwardToLeader(raft, message, raft.term);
      return true;
    case MessageType.ReadIndex:
      if (raft.lead !== NONE && raft.compat === "modern") forwardToLeader(raft, message, 0);
      return true;
    case MessageType.TimeoutNow:
      hup(raft, "transfer");
      return true;
    case MessageType.ReadIndexResp:
      receiveReadIndex(raft, message);
      return true;
    case MessageType.ForgetLeader:
      // With lease reads, a follower must not vote while the leader's lease may be valid.
      if (raft.options.readOnly === "safe") raft.lead = NONE;
      return true;
    default:
      return true;
  }
}

function onLeaderMessage(raft: Raft, message: Message): void {
  raft.resetElectionTimer();
  raft.lead = message.from;
  if (raft.fastFailover !== null) raft.fastFailover.cancel();
}

function forwardToLeader(raft: Raft, message: Message, term: number): void {
  const from = message.from === NONE ? raft.id : message.from;
  const forwarded = new Message(message.type, raft.lead, from, term);
  forwarded.entries = message.entries;
  forwarded.context = message.context;
  raft.send(forwarded);
}

function handleAppend(raft: Raft, message: Message): void {
  const { log } = raft;
  if (!isWellFormed(message)) return;
  if (raft.tracker.get(raft.id) === undefined) raft.regressionGuard.observeJoin(message.commit);
  const response = raft.messageTo(message.from, MessageType.AppResp);
  if (message.index < log.committed) {
    // After an accepted append of this term, a conflicting one can only be forged, so skip the check.
    if (raft.regressionGuard.acceptedAppendTerm !== raft.term && conflictsWithCommitted(raft, message))
      return;
    // This append is delayed or duplicated. Committed entries match the leader's, so acknowledge the commit
    // index. However, a freshly bootstrapped log may belong to another cluster, so acknowledge only the part
    // that was compared.
    const { wasEmpty, isOriginVerified } = raft.regressionGuard;
    const compared = message.index + message.entries.length;
    response.index = wasEmpty && !isOriginVerified ? Math.min(compared, log.committed) : log.committed;
    raft.send(response);
    return;
  }
  const last = raft.trace === null ? append(raft, message) : appendTraced(raft, message);
  if (last >= 0) {
    const { regressionGuard } = raft;
    if (!regressionGuard.isOriginVerified)
      regressionGuard.isOriginVerified = verifyLogOrigin(raft, message, last);
    regressionGuard.acceptedAppendTerm = raft.term;
    response.index = last;
    raft.send(response);
    return;
  }
  // The hint's term lets the leader skip all its entries with higher terms (end of Raft paper §5.3).
  const hint = log.findConflictByTerm(Math.min(message.index, log.lastIndex), message.logTerm);
  response.index = message.index;
  response.reject = true;
  response.rejectHint = hint.index;
  response.logTerm = hint.term;
  raft.send(response);
}

/**
 * Returns whether the entries are consecutive after `index`, with non-decreasing terms that do not exceed the
 * message's.
 */
function isWellFormed(message: Message): boolean {
  const { entries, index } = message;
  let term = message.logTerm;
  for (let i = 0; i < entries.length; i++) {
    const entry = entries[i]!;
    if (entry.index !== index + 1 + i || entry.term < term) return false;
    term = entry.term;
  }
  return entries.length === 0 || term <= message.term;
}

function append(raft: Raft, message: Message): number {
  const { log } = raft;
  const { index, logTerm, commit, entries } = message;
  if (commit <= index + entries.length || raft.tracker.get(raft.id) !== undefined)
    return log.maybeAppend(index, logTerm, commit, entries);
  const last = log.maybeAppend(index, logTerm, log.committed, entries);
  if (last >= 0) log.commitTo(committableIndex(raft, last));
  return last;
}

/** Like `append`, but reports the changes to the trace hook. */
function appendTraced(raft: Raft, message: Message): number {
  const { committed, lastIndex } = raft.log;
  const first = message.entries[raft.log.findConflict(message.entries)];
  const last = append(raft, message);
  if (raft.trace === null || last < 0) return last;
  if (first !== undefined) {
    if (first.index <= lastIndex) raft.trace({ t: "truncate", from: first.index });
    raft.trace({ t: "append", from: first.index, through: last });
  }
  if (raft.log.committed > committed) raft.trace({ t: "commit", commit: raft.log.committed });
  return last;
}

function handleHeartbeat(raft: Raft, message: Message): void {
  const { log } = raft;
  if (message.commit > log.lastIndex && raft.options.onCommitRegression === "recover") {
    // This node has lost entries that it acknowledged. Request them again.
    const loss = raft.messageTo(message.from, MessageType.AppResp);
    loss.index = message.commit;
    loss.reject = true;
    loss.rejectHint = log.lastIndex;
    raft.send(loss);
    return;
  }
  if (message.commit > log.lastIndex && raft.regressionGuard.wasEmpty)
    throw lostStorageError(message, log.lastIndex);
  const committed = log.committed;
  const isMemberNow = raft.tracker.get(raft.id) !== undefined;
  log.commitTo(isMemberNow ? message.commit : committableIndex(raft, message.commit));
  if (raft.trace !== null && log.committed > committed) raft.trace({ t: "commit", commit: log.committed });
  const response = raft.messageTo(message.from, MessageType.HeartbeatResp);
  response.context = contextToEcho(raft, message);
  raft.send(response);
}

/**
 * Creates the error for a node that started with empty storage although the leader has earlier
 * acknowledgements from its ID.
 */
function lostStorageError({ from, commit }: Message, lastIndex: number): RaftError {
  return fatal(
    `commit ${commit} is above the last index ${lastIndex}: according to leader ${from}, this member has acknowledged ` +
      `entry ${commit}, but it was started with empty storage. Its disk was lost, or its ID was reused. ` +
      `Remove it from the cluster and add it again with a new ID`,
    { details: { from, commit, lastIndex } },
  );
}

/**
 * Returns the context for a heartbeat response. Echoing it extends the leader's read lease, so it is a
 * promise not to vote.
 */
function contextToEcho({ lease, compat }: Raft, { context }: Message): Uint8Array | null {
  if (lease === null || context === null) return context;
  // In etcd2 mode, this node cannot withhold its vote, so it makes no promise.
  if (compat === "etcd2") return null;
  lease.promise();
  return context;
}

function handleSnapshot(raft: Raft, message: Message): void {
  const isRestored = restore(raft, message.snapshot);
  const response = raft.messageTo(message.from, MessageType.AppResp);
  response.index = isRestored ? raft.log.lastIndex : raft.log.committed;
  raft.send(response);
}

/**
 * Replaces the log and configuration with a snapshot. Returns false if the snapshot is obsolete or rejected.
 */
function restore(raft: Raft, snapshot: Snapshot): boolean {
  const { index, term, confState } = snapshot.meta;
  if (index <= raft.log.committed || raft.role !== Role.Follower) return false;
  const isSelfRequired = raft.options.snapshotWithoutSelf === "reject" && raft.compat === "modern";
  if (isSelfRequired && !isMember(confState, raft.id)) return false;
  // A valid snapshot cannot have a future term or an inconsistent configuration.
  if (term > raft.term || findConfStateFault(confState) !== null) return false;
  if (raft.log.matchTerm(index, term)) {
    // The log already contains the snapshot's last entry, so only advance the commit index.
    raft.log.commitTo(index);
    return false;
  }
  raft.log.restore(snapshot);
  raft.switchConfiguration(confState);
  if (raft.trace !== null) raft.trace({ t: "snapshot", index, term });
  return true;
}

function receiveReadIndex(raft: Raft, message: Message): void {
  const entry = message.entries[0];
  if (entry === undefined || message.entries.length !== 1) return;
  raft.readStates.push({ index: message.index, context: entry.data ?? new Uint8Array(0) });
}
