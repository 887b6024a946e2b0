// The leader's handling of ReadIndex requests (Raft paper §8; Ongaro's thesis §6.4).

import { MessageType, type Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { decodePosition, type ReadState } from "./read-only.ts";
import { broadcastHeartbeat } from "./replication.ts";
import { EntryType, NONE, type NodeId } from "./types.ts";

const NO_CONTEXT = new Uint8Array(0);

/** Handles a ReadIndex request. Its context is the data of its only entry. */
export function readIndex(raft: Raft, message: Message): void {
  // etcd 2.x peers cannot confirm reads, so only a sole voter can serve them.
  if (raft.compat === "etcd2" && !raft.tracker.isSingleton(raft.id)) return;
  // A new leader's commit index may be lower than one that its predecessor has already returned.
  if (!raft.hasCommittedInTerm()) {
    (raft.heldReads ??= []).push(message);
    return;
  }
  startRead(raft, message);
}

/** Starts the reads that were waiting for the first commit of this term. */
export function releaseHeldReads(raft: Raft): void {
  const held = raft.heldReads;
  if (held === null || !raft.hasCommittedInTerm()) return;
  raft.heldReads = null;
  for (const message of held) startRead(raft, message);
}

/** Queues a lease renewal, which completes when a quorum acknowledges the next heartbeats. */
export function renewLease(raft: Raft): void {
  const { lease, reads } = raft;
  if (lease === null || raft.compat === "etcd2" || raft.tracker.isSingleton(raft.id)) return;
  reads.add({ from: NONE, index: lease.now, context: NO_CONTEXT });
  reads.acknowledge(raft.id, reads.position());
}

/**
 * Records the queue position in a heartbeat response, and completes the requests that a quorum has now
 * confirmed.
 */
export function acknowledgeReads(raft: Raft, message: Message): void {
  const { reads } = raft;
  if (message.context === null || reads.length === 0) return;
  // A peer cannot confirm a position that was never sent.
  const position = Math.min(decodePosition(message.context), reads.position());
  reads.acknowledge(message.from, position);
  const confirmed = reads.confirmThrough(raft.tracker.committedAck(reads.acks()));
  for (const request of confirmed) {
    if (request.from === NONE) raft.lease?.confirm(request.index);
    else completeRead(raft, request.from, request, "quorum");
  }
}

function startRead(raft: Raft, message: Message): void {
  const context = message.entries[0]?.data ?? NO_CONTEXT;
  const from = message.from === NONE ? raft.id : message.from;
  const index = raft.log.committed;
  if (isKnownToLead(raft) || raft.tracker.isSingleton(raft.id)) {
    completeRead(raft, from, { index, context }, "leader");
    return;
  }
  raft.reads.add({ from, index, context });
  raft.reads.acknowledge(raft.id, raft.reads.position());
  broadcastHeartbeat(raft);
}

/** Returns whether the read lease guarantees that no other leader exists. */
function isKnownToLead({ id, options, lease, tracker }: Raft): boolean {
  if (options.readOnly !== "lease" || !tracker.isVoter(id)) return false;
  return lease === null || lease.isHeld();
}

/** Completes a read. `by` records whether a quorum or the leader alone confirmed leadership. */
function completeRead(raft: Raft, to: NodeId, { index, context }: ReadState, by: "quorum" | "leader"): void {
  if (raft.trace !== null) raft.trace({ t: "readIndex", index, from: to, by });
  if (to === raft.id) {
    raft.readStates.push({ index, context });
    return;
  }
  const response = raft.messageTo(to, MessageType.ReadIndexResp);
  response.index = index;
  response.entries = [{ term: 0, index: 0, type: EntryType.Normal, data: context }];
  raft.send(response);
}
