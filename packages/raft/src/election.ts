// Leader election: starting campaigns and granting votes (Raft paper §5.2, §5.4.1; PreVote: Ongaro's
// thesis §9.6).

import { assert, fatal } from "./assert.ts";
import { isBackingOff, onVoteRejected } from "./campaign-backoff.ts";
import { PAGE_SIZE_BYTES } from "./conf-entries.ts";
import { isEntries } from "./log.ts";
import { Message, MessageType } from "./message.ts";
import type { Raft } from "./raft.ts";
import { EntryType, NONE, Role, type NodeId } from "./types.ts";

/** A pre-election checks whether the node could win. A transfer is an election that the leader requested. */
export type CampaignKind = "preElection" | "election" | "transfer";

/** The context of a vote request during a leadership transfer, as in etcd. */
const TRANSFER_CONTEXT: Uint8Array = Uint8Array.from("CampaignTransfer", (char) => char.charCodeAt(0));

/** Starts a campaign if this node is eligible. */
export function hup(raft: Raft, kind: CampaignKind): void {
  if (raft.role === Role.Leader || !raft.isPromotable() || mayHaveLostEntries(raft)) return;
  if (raft.regressionGuard.isJoining(raft.log.lastIndex)) return;
  if (kind !== "transfer" && raft.hasPromised()) return;
  // With an unapplied configuration change, this node could count votes against an outdated quorum.
  if (hasUnappliedConfChange(raft)) return;
  // Only a forged message can raise the term this far. Fail, because silently not campaigning would look like
  // quorum loss.
  if (raft.term >= Number.MAX_SAFE_INTEGER) throw fatal(`there is no term above ${raft.term}`);
  campaign(raft, kind);
}

/** Requests a vote from every voter, including this node. */
export function campaign(raft: Raft, kind: CampaignKind): void {
  const isPre = kind === "preElection";
  if (isPre) raft.becomePreCandidate();
  else raft.becomeCandidate();
  for (const id of raft.tracker.voterIds()) {
    if (id === raft.id) {
      // Like a peer's vote, the node's own vote counts only once it is durable.
      const term = isPre ? raft.term + 1 : raft.term;
      raft.send(new Message(isPre ? MessageType.PreVoteResp : MessageType.VoteResp, id, id, term));
    } else {
      requestVote(raft, id, kind);
    }
  }
}

function requestVote(raft: Raft, id: NodeId, kind: CampaignKind): void {
  const isPre = kind === "preElection";
  const term = isPre ? raft.term + 1 : raft.term;
  const request = new Message(isPre ? MessageType.PreVote : MessageType.Vote, id, raft.id, term);
  request.index = raft.log.lastIndex;
  request.logTerm = raft.log.lastTerm;
  if (kind === "transfer") request.context = TRANSFER_CONTEXT;
  raft.send(request);
}

/**
 * Delays this candidate's next campaign in favour of a rejected candidate that is missing from its
 * configuration. That candidate was added while this node was down. It may need this node's vote, while the
 * running members cannot elect this node. If both kept raising their terms, each would see the other's
 * requests as stale for a long time. So this node sends it the current term and lets it have the next one.
 * During a campaign backoff, when this node sends no requests of its own, it yields to any up-to-date
 * candidate.
 *
 * The term is sent in a vote request, because etcd 2.x treats the sender of any other higher-term message as
 * the leader.
 */
export function yieldToCandidate(raft: Raft, { from, term, index, logTerm }: Message): void {
  if (raft.role !== Role.Candidate || !raft.log.isUpToDate(index, logTerm)) return;
  if (raft.tracker.isVoter(from) && !isBackingOff(raft)) return;
  if (term < raft.term) requestVote(raft, from, "election");
  raft.resetElectionTimer(Math.max(raft.campaignBackoffTicks, raft.options.electionTick));
}

/**
 * Returns the `electionElapsed` to keep when `message` raises the term. A candidate with an outdated log must
 * not reset the timer (Raft paper, figure 2). If its timeout is shorter, it would keep the nodes that can win
 * from ever campaigning.
 */
export function preservedElectionElapsed(raft: Raft, { type, index, logTerm }: Message): number {
  if (!raft.options.keepElectionTimer || type !== MessageType.Vote || raft.role === Role.Leader) return 0;
  return raft.log.isUpToDate(index, logTerm) ? 0 : raft.electionElapsed;
}

/** Returns whether the vote request is part of a leadership transfer, which overrides the vote lease. */
export function isTransferCampaign(message: Message): boolean {
  const { context } = message;
  if (context === null || context.length !== TRANSFER_CONTEXT.length) return false;
  return context.every((byte, i) => byte === TRANSFER_CONTEXT[i]);
}

/** Responds to a Vote or PreVote request of the current or a higher term. */
export function respondToVote(raft: Raft, message: Message): void {
  const isPre = message.type === MessageType.PreVote;
  const type = isPre ? MessageType.PreVoteResp : MessageType.VoteResp;
  if (!mayVote(raft, message) || !raft.log.isUpToDate(message.index, message.logTerm)) {
    const rejection = raft.messageTo(message.from, type);
    rejection.reject = true;
    raft.send(rejection);
    onVoteRejected(raft, message);
    if (!isPre) yieldToCandidate(raft, message);
    else if (raft.fastFailover !== null) raft.fastFailover.onPreVoteHandled(raft, message, false);
    return;
  }
  // Respond with the request's term, because a pre-vote is granted for a term that this node has not reached.
  raft.send(new Message(type, message.from, raft.id, message.term));
  if (isPre) {
    if (raft.fastFailover !== null) raft.fastFailover.onPreVoteHandled(raft, message, true);
    return;
  }
  assert(raft.vote === NONE || raft.vote === message.from, "a node votes at most once per term");
  raft.resetElectionTimer();
  raft.vote = message.from;
  if (raft.trace !== null) raft.trace({ t: "vote", term: raft.term, vote: raft.vote });
}

function mayVote(raft: Raft, message: Message): boolean {
  if (raft.vote === message.from) return true;
  if (mayHaveLostEntries(raft)) return false;
  if (raft.vote === NONE && raft.lead === NONE) return true;
  return message.type === MessageType.PreVote && message.term > raft.term;
}

function mayHaveLostEntries({ regressionGuard, log }: Raft): boolean {
  return regressionGuard.mayHaveLostEntries(log.lastIndex);
}

/** Scans the committed but unapplied entries for a configuration change, one page at a time. */
export function hasUnappliedConfChange(raft: Raft): boolean {
  const { log } = raft;
  for (let lo = log.applied + 1; lo <= log.committed;) {
    const page = log.slice(lo, log.committed + 1, PAGE_SIZE_BYTES);
    if (!isEntries(page)) throw fatal(`entry ${lo} was compacted before it was applied`);
    if (page.some((entry) => entry.type !== EntryType.Normal)) return true;
    lo += page.length;
  }
  return false;
}
