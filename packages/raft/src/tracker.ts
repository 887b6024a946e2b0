// Tracks the active configuration and each member's Progress, and computes quorums. In a joint configuration,
// a decision needs a majority of both voter sets (Ongaro's thesis §4.3).

import { assert } from "./assert.ts";
import { compareNodeIds } from "./codec/node-id.ts";
import { findConfStateFault, normalizeConfState } from "./conf-change.ts";
import { Inflights } from "./inflights.ts";
import { Progress } from "./progress.ts";
import { EMPTY_CONF_STATE, type ConfState, type NodeId } from "./types.ts";

/** The outcome of an election so far. */
export const VoteResult = { Pending: 0, Lost: 1, Won: 2 } as const;
export type VoteResult = (typeof VoteResult)[keyof typeof VoteResult];

const NO_VOTES: ReadonlyMap<NodeId, boolean> = new Map();
const NO_PROGRESSES: readonly Progress[] = Object.freeze([]);

// Holds sorted indexes while a quorum is computed. All trackers share it to keep idle groups small, so it
// carries no state between calls. A double represents every index exactly.
let scratch = new Float64Array(8);

/** One node's view of its group's members (etcd's ProgressTracker). */
export class Tracker {
  /** All members, including learners, in ascending ID order. */
  progresses: readonly Progress[] = NO_PROGRESSES;
  config: ConfState = EMPTY_CONF_STATE;
  #incoming: readonly Progress[] = NO_PROGRESSES;
  #outgoing: readonly Progress[] = NO_PROGRESSES;
  // Null unless this node is campaigning.
  #votes: Map<NodeId, boolean> | null = null;
  readonly #maxInflightCount: number;
  readonly #maxInflightSizeBytes: number;

  constructor(maxInflightCount: number, maxInflightSizeBytes: number) {
    this.#maxInflightCount = maxInflightCount;
    this.#maxInflightSizeBytes = maxInflightSizeBytes;
  }

  get(id: NodeId): Progress | undefined {
    // Groups are small, so a linear scan beats a Map (measured with 64 proposals per round).
    for (let i = 0; i < this.progresses.length; i++) {
      if (this.progresses[i]!.id === id) return this.progresses[i];
    }
    return undefined;
  }

  isVoter(id: NodeId): boolean {
    return this.config.voters.includes(id) || this.config.votersOutgoing.includes(id);
  }

  /**
   * Returns whether `id` is the only voter. This is false for a removed leader even if only one voter
   * remains.
   */
  isSingleton(id: NodeId): boolean {
    return this.#incoming.length === 1 && this.#outgoing.length === 0 && this.#incoming[0]!.id === id;
  }

  /** Returns the incoming and outgoing voters in ascending ID order. */
  voterIds(): readonly NodeId[] {
    const ids = new Set([...this.config.voters, ...this.config.votersOutgoing]);
    return [...ids].toSorted(compareNodeIds);
  }

  /**
   * Switches to a new configuration. Existing members keep their progress unless they are in `renewed`. New
   * members start as recently active, so that the quorum check does not depose the leader before they can
   * respond.
   *
   * @throws {RaftError} E_FATAL if the configuration is inconsistent.
   */
  switchTo(config: ConfState, lastIndex: number, renewed?: ReadonlySet<NodeId>): void {
    const fault = findConfStateFault(config);
    assert(fault === null, fault ?? "");
    this.config = normalizeConfState(config);
    const byId = new Map<NodeId, Progress>();
    const { voters, votersOutgoing, learners } = this.config;
    for (const id of [...voters, ...votersOutgoing, ...learners]) {
      const old = renewed?.has(id) === true ? undefined : this.get(id);
      byId.set(id, old ?? this.#newProgress(id, lastIndex));
    }
    this.progresses = [...byId.values()].toSorted((a, b) => compareNodeIds(a.id, b.id));
    for (const progress of this.progresses) progress.isLearner = learners.includes(progress.id);
    this.#incoming = select(this.progresses, voters);
    this.#outgoing = select(this.progresses, votersOutgoing);
    if (this.progresses.length > scratch.length) scratch = new Float64Array(this.progresses.length);
  }

  /** Returns the highest index replicated on a quorum, or +∞ if there are no voters. */
  committedIndex(): number {
    const incoming = this.#majorityMatch(this.#incoming);
    if (this.#outgoing.length === 0) return incoming;
    return Math.min(incoming, this.#majorityMatch(this.#outgoing));
  }

  /**
   * Returns the highest read position that a quorum of voters has acknowledged. Voters missing from `acks`
   * count as 0.
   */
  committedAck(acks: ReadonlyMap<NodeId, number>): number {
    return Math.min(this.#majorityAck(this.#incoming, acks), this.#majorityAck(this.#outgoing, acks));
  }

  /** Returns whether a quorum, counting the leader `self`, has been active since the last check. */
  isQuorumActive(self: NodeId): boolean {
    return isMajorityActive(this.#incoming, self) && isMajorityActive(this.#outgoing, self);
  }

  resetVotes(): void {
    this.#votes = null;
  }

  /** Records a member's vote. Only its first response counts. */
  recordVote(id: NodeId, isGranted: boolean): void {
    this.#votes ??= new Map();
    if (!this.#votes.has(id)) this.#votes.set(id, isGranted);
  }

  /** Returns the votes recorded so far. */
  votes(): ReadonlyMap<NodeId, boolean> {
    return this.#votes ?? NO_VOTES;
  }

  tallyVotes(): VoteResult {
    const incoming = tally(this.config.voters, this.votes());
    const outgoing = tally(this.config.votersOutgoing, this.votes());
    if (incoming === outgoing) return incoming;
    if (incoming === VoteResult.Lost || outgoing === VoteResult.Lost) return VoteResult.Lost;
    return VoteResult.Pending;
  }

  #newProgress(id: NodeId, lastIndex: number): Progress {
    const inflights = new Inflights(this.#maxInflightCount, this.#maxInflightSizeBytes);
    const progress = new Progress(id, Math.max(lastIndex, 1), false, inflights);
    progress.isNew = true;
    return progress;
  }

  #majorityMatch(voters: readonly Progress[]): number {
    for (let i = 0; i < voters.length; i++) insertSorted(i, voters[i]!.match);
    return majority(voters.length);
  }

  #majorityAck(voters: readonly Progress[], acks: ReadonlyMap<NodeId, number>): number {
    for (let i = 0; i < voters.length; i++) insertSorted(i, acks.get(voters[i]!.id) ?? 0);
    return majority(voters.length);
  }
}

/** Inserts a value into the sorted scratch array. Insertion sort suits small groups and allocates nothing. */
function insertSorted(count: number, value: number): void {
  let at = count;
  for (; at > 0 && scratch[at - 1]! > value; at--) scratch[at] = scratch[at - 1]!;
  scratch[at] = value;
}

/** Returns the highest value reached by a majority of the first `count` scratch values. */
function majority(count: number): number {
  if (count === 0) return Number.POSITIVE_INFINITY;
  const quorum = Math.floor(count / 2) + 1;
  return scratch[count - quorum]!;
}

/** Returns the progresses of `ids`, all of which must be present in `progresses`. */
function select(progresses: readonly Progress[], ids: readonly NodeId[]): readonly Progress[] {
  if (ids.length === 0) return NO_PROGRESSES;
  if (ids.length === progresses.length) return progresses;
  return progresses.filter((progress) => ids.includes(progress.id));
}

function isMajorityActive(voters: readonly Progress[], self: NodeId): boolean {
  if (voters.length === 0) return true;
  let active = 0;
  for (const progress of voters) if (progress.isRecentlyActive || progress.id === self) active++;
  return active >= Math.floor(voters.length / 2) + 1;
}

/** Tallies the votes of one voter set. An empty set counts as won, so that the other set decides. */
function tally(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, boolean>): VoteResult {
  if (voters.length === 0) return VoteResult.Won;
  let granted = 0;
  let missing = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  const quorum = Math.floor(voters.length / 2) + 1;
  if (granted >= quorum) return VoteResult.Won;
  return granted + missing < quorum ? VoteResult.Lost : VoteResult.Pending;
}
