// Elects a new leader without waiting for an election timeout when the transport reports that the leader's
// process has exited. The report may be wrong, since a connection can break while the leader is alive. So
// until it hears from the leader again, a follower that received the report changes only two things:
//
// - It grants votes as if its vote lease had expired.
// - It starts a pre-election after a delay of 2 ticks per voter with a lower ID, not counting the leader.
//
// Followers that still hear from the leader grant nothing, so one broken link cannot depose it. A follower
// that rejects a pre-vote because its own log is more up to date takes over the candidate's position in the
// order.

import { hup } from "./election.ts";
import type { Message } from "./message.ts";
import type { Raft } from "./raft.ts";
import { NONE, Role, type NodeId } from "./types.ts";

/** Leaves at least one full tick between consecutive candidates, in which the earlier one can win. */
const TICKS_PER_RANK = 2;
const NEVER = Number.POSITIVE_INFINITY;

/** One node's fast failover state. */
export class FastFailover {
  /** Whether the leader was reported down and has not been heard from since. */
  isActive: boolean = false;
  // Ticks until this node campaigns.
  #ticksToCampaign = NEVER;
  // Ticks during which further reports start no campaign. This limits the elections that a flapping link
  // causes.
  #cooldownTicks = 0;
  // The last pre-vote request ignored under the vote lease. Its sender may have noticed the leader's exit
  // first.
  #deferred: Message | null = null;

  /** Starts a failover if `id`, which was reported down, is this follower's leader. */
  start(raft: Raft, id: NodeId): void {
    if (this.isActive || id === NONE || raft.lead !== id || raft.role !== Role.Follower) return;
    // Without PreVote and the vote lease, a false report would depose the leader. With lease reads, the
    // leader relies on its followers not voting early.
    if (!raft.isPreVoteOn || !raft.isVoteLeaseOn || raft.options.readOnly === "lease") return;
    this.isActive = true;
    if (this.#cooldownTicks === 0) this.#ticksToCampaign = TICKS_PER_RANK * rankOf(raft, raft.id);
    const deferred = this.#deferred;
    this.#deferred = null;
    if (deferred !== null) raft.step(deferred);
    this.#campaignIfDue(raft);
  }

  /** Cancels the failover, because the leader was heard from or the term or role changed. */
  cancel(): void {
    this.isActive = false;
    this.#ticksToCampaign = NEVER;
    this.#deferred = null;
  }

  /** Advances time by one tick. */
  tick(raft: Raft): void {
    if (this.#cooldownTicks > 0) this.#cooldownTicks--;
    if (this.#ticksToCampaign === NEVER) return;
    this.#ticksToCampaign--;
    this.#campaignIfDue(raft);
  }

  /** Remembers a pre-vote request that was ignored under the vote lease. */
  deferPreVote(preVote: Message): void {
    this.#deferred = preVote;
  }

  /**
   * Adjusts the campaign delay after responding to a pre-vote request. A granted candidate gets a full tick
   * to win. A candidate rejected for its log cannot win, so this node moves up.
   */
  onPreVoteHandled(raft: Raft, { from }: Message, isGranted: boolean): void {
    if (this.#ticksToCampaign === NEVER) return;
    if (isGranted) {
      this.#ticksToCampaign = Math.max(this.#ticksToCampaign, TICKS_PER_RANK);
      return;
    }
    const ranksBetween = rankOf(raft, raft.id) - rankOf(raft, from) - 1;
    this.#ticksToCampaign = Math.min(this.#ticksToCampaign, TICKS_PER_RANK * Math.max(0, ranksBetween));
    this.#campaignIfDue(raft);
  }

  #campaignIfDue(raft: Raft): void {
    if (this.#ticksToCampaign > 0) return;
    this.#ticksToCampaign = NEVER;
    this.#cooldownTicks = raft.options.electionTick;
    hup(raft, "preElection");
  }
}

/** Returns the number of voters with a lower ID than `id`, excluding the leader. */
function rankOf({ tracker, lead }: Raft, id: NodeId): number {
  const order = tracker.voterIds().filter((voter) => voter !== lead);
  return Math.max(0, order.indexOf(id));
}
