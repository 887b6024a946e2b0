// Delays the campaigns of a node that keeps deposing leaders while PreVote is off (`compat: "etcd2"`).
//
// Without PreVote, each campaign raises the node's term, and its response in that term deposes the leader. If its
// election timeout is shorter than the others', it disrupts every new leader before that one can catch it up.
//
// The backoff starts only for a leader that is missing from this node's configuration. That leader was added while
// the node was away, so the others can form a quorum without it. Otherwise all survivors might wait for each other.

import type { Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { NONE } from "./types.ts";

/** The disruptions that a node has caused since it last followed a leader. */
export interface CampaignBackoff {
  /** The term of the last leader that it deposed. */
  readonly term: number;
  /** Deposed leaders and, after the first of them, rejected candidates with a longer log. */
  count: number;
}

/**
 * The backoff in election timeouts, after the second disruption and after later ones. The first has none: that
 * leader may be dead, and all survivors may have responded to its last messages.
 */
const SHORT_BACKOFF = 10;
const LONG_BACKOFF = 100;

/** Records that this node sent its higher term to a stale leader. */
export function onStaleLeaderDeposed(raft: Raft, { from, term }: Message): void {
  if (!mayBackOff(raft) || raft.tracker.isVoter(from) || raft.log.lastTerm > term) return;
  const before = currentBackoff(raft);
  if (before !== null && term <= before.term) return;
  raft.campaignBackoff = { term, count: before?.count ?? 0 };
  backOff(raft, raft.campaignBackoff);
}

/** Records that this node rejected a vote or pre-vote request. */
export function onVoteRejected(raft: Raft, { index, logTerm }: Message): void {
  const backoff = currentBackoff(raft);
  if (backoff === null) return;
  const { log } = raft;
  if (!log.isUpToDate(index, logTerm)) {
    // This node may be the only one left that can win.
    if (isBackingOff(raft)) raft.resetElectionTimer();
  } else if (index !== log.lastIndex || logTerm !== log.lastTerm) {
    // Two nodes with equal logs would wait for each other. A burst of delayed requests counts once.
    if (mayBackOff(raft) && !isBackingOff(raft)) backOff(raft, backoff);
  }
}

/** Whether the remaining delay exceeds the one election timeout of `yieldToCandidate`. */
export function isBackingOff(raft: Raft): boolean {
  return raft.campaignBackoffTicks > raft.options.electionTick;
}

function mayBackOff({ compat, lead }: Raft): boolean {
  return compat === "etcd2" && lead === NONE;
}

/** Returns null if the log has an entry of a later term: the node has since followed a leader, or led. */
function currentBackoff({ campaignBackoff, log }: Raft): CampaignBackoff | null {
  return campaignBackoff !== null && log.lastTerm <= campaignBackoff.term ? campaignBackoff : null;
}

function backOff(raft: Raft, backoff: CampaignBackoff): void {
  const count = ++backoff.count;
  if (count > 1)
    raft.resetElectionTimer((count === 2 ? SHORT_BACKOFF : LONG_BACKOFF) * raft.options.electionTick);
}
