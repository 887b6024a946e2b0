// Message handling for the leader: append proposals, and track each peer's progress from its responses
// (Raft paper §5.3, §5.4). Hot path.

import { hasUnappliedConfChange } from "./election.ts";
import { assertLeaderWasMember } from "./log-conflict.ts";
import { kindOf, MessageType, type Message } from "./message.ts";
import { proposeMessage } from "./propose.ts";
import { ProgressState, type Progress } from "./progress.ts";
import type { Raft } from "./raft.ts";
import { acknowledgeReads, readIndex, releaseHeldReads, renewLease } from "./read-index.ts";
import { broadcastAppend, broadcastHeartbeat, sendAppend, sendNextEntries } from "./replication.ts";
import { NONE, Role } from "./types.ts";

/** Limits the delay before a snapshot is resent to 64 election timeouts. */
const MAX_RETRY_DOUBLINGS = 6;

/** @returns false if the message was a proposal and was dropped. */
export function stepLeader(raft: Raft, message: Message): boolean {
  switch (kindOf(message)) {
    case MessageType.Beat:
      renewLease(raft);
      broadcastHeartbeat(raft);
      return true;
    case MessageType.CheckQuorum:
      checkQuorum(raft);
      return true;
    case MessageType.Prop:
      return proposeMessage(raft, message);
    case MessageType.ReadIndex:
      readIndex(raft, message);
      return true;
    case MessageType.App:
    case MessageType.Heartbeat:
    case MessageType.Snap:
      // Another leader in the same term. This is impossible unless a node has lost its vote record.
      assertLeaderWasMember(raft, message.from);
      if (raft.trace !== null) raft.trace({ t: "violation", message });
      return true;
    default: {
      const peer = raft.tracker.get(message.from);
      if (peer !== undefined) stepFromPeer(raft, peer, message);
      return true;
    }
  }
}

function stepFromPeer(raft: Raft, peer: Progress, message: Message): void {
  switch (kindOf(message)) {
    case MessageType.AppResp:
      peer.isRecentlyActive = true;
      if (message.reject) handleReject(raft, peer, message);
      else handleAccept(raft, peer, message.index);
      return;
    case MessageType.HeartbeatResp:
      peer.isRecentlyActive = true;
      peer.isFlowPaused = false;
      peer.isThrottled = message.reject;
      if (message.index > 0) handleReceipt(raft, peer, message.index);
      if (peer.match < raft.log.lastIndex || peer.state === ProgressState.Probe) sendAppend(raft, peer);
      acknowledgeReads(raft, message);
      return;
    case MessageType.SnapStatus:
      handleSnapStatus(peer, message.reject);
      return;
    case MessageType.Unreachable:
      // The in-flight appends were probably lost.
      if (peer.state === ProgressState.Replicate) peer.becomeProbe();
      else if (peer.state === ProgressState.Snapshot) scheduleSnapshotRetry(raft, peer);
      return;
    case MessageType.TransferLeader:
      transferLeader(raft, peer);
      return;
    default:
  }
}

/**
 * Continues to send to a peer that has received the entries through `index`, but is still saving them. A receipt ends a
 * probe and reopens the window, as an acknowledgement does, but it never counts towards a commit.
 */
function handleReceipt(raft: Raft, peer: Progress, index: number): void {
  if (index > raft.log.lastIndex) return;
  peer.received = index;
  if (peer.state === ProgressState.Probe && index >= peer.next - 1) peer.becomeReplicate();
  if (peer.state !== ProgressState.Replicate) return;
  peer.inflights.freeThrough(index);
  while (sendNextEntries(raft, peer));
}

/** Handles a rejected append by lowering `next` to where the logs may match and retrying. */
function handleReject(raft: Raft, peer: Progress, message: Message): void {
  peer.received = Math.min(peer.received, message.rejectHint);
  if (reportsLostEntries(raft, peer, message)) {
    peer.match = message.rejectHint;
    peer.becomeProbe();
    sendAppend(raft, peer);
    return;
  }
  const hint = peer.isNew && raft.log.firstIndex === 1 ? 0 : findMatchHint(raft, message);
  if (!peer.maybeDecrementTo(message.index, hint)) return;
  if (peer.state === ProgressState.Replicate) peer.becomeProbe();
  sendAppend(raft, peer);
}

/**
 * Returns the highest index at which the logs may match. The caller skips this for a newly added member and
 * sends it the whole log if possible, so that the member can detect a log from another cluster.
 */
function findMatchHint({ log }: Raft, { rejectHint, logTerm }: Message): number {
  // An etcd 2.x peer sends no term, and its hint is its last index.
  return logTerm > 0 ? log.findConflictByTerm(rejectHint, logTerm).index : rejectHint;
}

/** Returns whether the rejection reports that the peer lost entries that it had acknowledged. */
function reportsLostEntries(raft: Raft, peer: Progress, message: Message): boolean {
  if (raft.options.onCommitRegression === "throw" || message.logTerm !== 0) return false;
  // Such a rejection echoes the commit index of the heartbeat that revealed the loss.
  return message.index === Math.min(peer.match, raft.log.committed) && message.rejectHint < message.index;
}

/** Handles an acknowledgement through `index` from a peer or from this node. */
function handleAccept(raft: Raft, peer: Progress, index: number): void {
  // Ignore acknowledgements of entries that this leader never had.
  if (index > raft.log.lastIndex) return;
  const hasAdvanced = peer.maybeUpdate(index);
  if (!hasAdvanced && !(peer.match === index && peer.state === ProgressState.Probe)) return;
  switch (peer.state) {
    case ProgressState.Probe:
      peer.becomeReplicate();
      break;
    case ProgressState.Snapshot:
      // Resume as soon as the peer can continue from our log, even if it got there through a different
      // snapshot.
      if (peer.match + 1 >= raft.log.firstIndex) peer.becomeReplicate();
      break;
    case ProgressState.Replicate:
      peer.inflights.freeThrough(index);
      break;
  }
  const isSelf = peer.id === raft.id;
  if (raft.maybeCommit()) {
    releaseHeldReads(raft);
    broadcastAppend(raft);
  } else if (!isSelf && peer.canBumpCommit(raft.log.committed)) {
    sendAppend(raft, peer);
  }
  if (isSelf) return;
  // The probe may have succeeded or the window may have opened, so send as much as flow control allows.
  while (sendNextEntries(raft, peer));
  if (peer.id === raft.leadTransferee && peer.match === raft.log.lastIndex) sendTimeoutNow(raft, peer);
}

function handleSnapStatus(peer: Progress, hasFailed: boolean): void {
  if (peer.state !== ProgressState.Snapshot) return;
  if (hasFailed) peer.pendingSnapshot = 0;
  peer.becomeProbe();
  // Pause until the peer acknowledges the snapshot or, after a failure, until the next heartbeat response.
  peer.isFlowPaused = true;
}

/**
 * Starts the timer after which the snapshot in flight counts as lost. The transport may have dropped only a
 * heartbeat, so the delay doubles with each retry until a slow transfer can finish.
 */
function scheduleSnapshotRetry({ options }: Raft, peer: Progress): void {
  if (!options.retrySnapshotOnUnreachable || peer.snapshotRetryTicks > 0) return;
  peer.snapshotRetryTicks =
    options.electionTick * 2 ** Math.min(peer.snapshotRetryCount, MAX_RETRY_DOUBLINGS);
}

/** Advances the timers of `scheduleSnapshotRetry` by one tick. */
export function tickSnapshotRetries({ tracker }: Raft): void {
  for (const peer of tracker.progresses) {
    if (peer.snapshotRetryTicks === 0 || --peer.snapshotRetryTicks > 0) continue;
    peer.snapshotRetryCount++;
    handleSnapStatus(peer, true);
  }
}

/** Steps down unless a quorum has responded since the last check. */
function checkQuorum(raft: Raft): void {
  if (!raft.tracker.isQuorumActive(raft.id)) {
    raft.becomeFollower(raft.term, NONE);
    return;
  }
  for (const peer of raft.tracker.progresses) {
    if (peer.id !== raft.id) peer.isRecentlyActive = false;
  }
}

/** Gives up leadership, as `RawNode.stepDown` describes. */
export function stepDown(raft: Raft): boolean {
  const { progresses, config } = raft.tracker;
  const active = progresses.filter(
    ({ id, isRecentlyActive, isThrottled }) =>
      id !== raft.id && isRecentlyActive && !isThrottled && config.voters.includes(id),
  );
  if (raft.role !== Role.Leader) return false;
  // The others may have applied a removal that this node has not. They then need a smaller quorum than it does.
  if (active.length <= config.voters.length / 2 && !hasUnappliedConfChange(raft)) return false;
  const transferee = active.toSorted((a, b) => b.match - a.match).find(({ id }) => raft.supportsTransfer(id));
  if (transferee === undefined) {
    raft.becomeFollower(raft.term, NONE);
    // Delay this node's next campaign so that every follower times out first.
    raft.resetElectionTimer(raft.options.electionTick);
  } else {
    transferLeader(raft, transferee);
  }
  return true;
}

/** Transfers leadership to `peer` once it has the whole log (Ongaro's thesis §3.10). */
function transferLeader(raft: Raft, peer: Progress): void {
  if (peer.isLearner || !raft.supportsTransfer(peer.id)) return;
  if (raft.leadTransferee === peer.id) return;
  raft.leadTransferee = NONE;
  if (peer.id === raft.id) return;
  // The transfer must finish within one election timeout.
  raft.electionElapsed = 0;
  raft.leadTransferee = peer.id;
  if (peer.match === raft.log.lastIndex) sendTimeoutNow(raft, peer);
  else sendAppend(raft, peer);
}

function sendTimeoutNow(raft: Raft, peer: Progress): void {
  if (raft.lease !== null) raft.lease.revoke();
  raft.send(raft.messageTo(peer.id, MessageType.TimeoutNow));
}
