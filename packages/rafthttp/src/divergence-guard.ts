// Keeps members with different raft logs apart, and decides which side stops. kvd and `@kv/replica` share this policy,
// and each has its own way to compare two logs.
//
// Cluster and member IDs derive from the settings, so a data directory from an earlier cluster passes the ID checks.
// Raft compares only indexes and terms, which soon match by coincidence. The transport rejects a peer with another log
// ID. If either side has none, the guard holds the messages of each new connection until it has queried the peer.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import { assert } from "@kv/raft/internal";
import type { RaftReceiver } from "./receiver.ts";
import { MessageGate } from "./message-gate.ts";

const ROUND_INTERVAL_MS = 250;

/**
 * A member stops after it has lost this many consecutive rounds of `#countPeers`. It waits that long, because a peer
 * that has just resumed from a pause can wrongly report for a few seconds that its cluster has a quorum.
 */
const LOSING_ROUNDS_MAX = 40;

/** The result of a query to one peer. */
export interface Comparison {
  readonly differs: boolean;
  /** Whether `differs` is a heuristic. The next comparison replaces it, and it never counts towards a majority. */
  readonly isUnproven?: boolean;
  /** Whether the peer reports that its cluster has a quorum. */
  readonly isServing: boolean;
}

export interface DivergenceGuardDeps<C extends Comparison> {
  readonly id: NodeId;
  /** The members that do not count in the decision. */
  readonly learners: () => readonly NodeId[];
  /** The other members. */
  readonly peers: () => readonly NodeId[];
  /** Resolves with null if the peer does not respond, or has nothing to compare. */
  readonly compare: (peer: NodeId) => Promise<C | null>;
  readonly isServing: () => boolean;
  readonly isStopped: () => boolean;
  readonly sleep: (delayMs: number) => Promise<void>;
  /** Passes a message that was held to raft. */
  readonly deliver: (message: Message) => void;
  /** Called repeatedly while a peer differs. If `isStale`, this member must stop. */
  readonly onDifference: (comparison: C, isStale: boolean) => void;
  readonly onError: (error: unknown) => void;
}

/** What is known about a peer since its latest handshake. */
interface Connection<C> {
  readonly hasSameLogId: boolean;
  /** Whether the peer's messages need no further comparison. A `difference` overrides it. */
  isPassed: boolean;
  /**
   * Invariant: it is a comparison that differs. A proven difference outlasts later comparisons, because the logs may by
   * then have no entry in common.
   */
  difference: C | null;
}

/** Reports whether the voters that differ are a majority, so that this member is the stale one. */
export function isOutvoted(differingCount: number, voterCount: number): boolean {
  return differingCount > voterCount / 2;
}

/** The guard of one member. */
export class DivergenceGuard<C extends Comparison> {
  readonly #deps: DivergenceGuardDeps<C>;
  /** Invariant: it stays in the state `checking`, and holds only messages of peers in `#connections`. */
  readonly #gate: MessageGate;
  readonly #connections = new Map<NodeId, Connection<C>>();
  #isDeciding = false;

  constructor(deps: DivergenceGuardDeps<C>) {
    this.#deps = deps;
    this.#gate = new MessageGate({ ...deps, check: (sender) => this.#checkSender(sender) });
  }

  /** Implements `RaftReceiver.handshake`. It compares immediately, so that a later election need not wait. */
  readonly handshake: NonNullable<RaftReceiver["handshake"]> = (peer, result) => {
    if (result === "different") return this.#decide();
    this.#connections.set(peer, {
      hasSameLogId: result === "same",
      isPassed: result === "etcd",
      difference: null,
    });
    this.#gate.forget(peer);
    if (result !== "etcd") this.compareWith(peer);
  };

  /** Starts a comparison. Call it for each new leader, whose log may have grown since the handshake. */
  compareWith(peer: NodeId): void {
    this.#compare(peer).catch(this.#deps.onError);
  }

  /** Returns false if raft may receive the message now. Otherwise it is delivered later or dropped. */
  holds(message: Message): boolean {
    const { type, from } = message;
    const connection = this.#connections.get(from);
    if (connection === undefined) return false; // not a known member, so it cannot be queried
    if (connection.difference !== null) {
      this.#decide();
      return true;
    }
    // A vote waits for the comparison even if the log IDs are equal. Members whose disks were restored from different
    // points in time have one log ID, but must not elect each other.
    const isVote = type === MessageType.VoteResp || type === MessageType.PreVoteResp;
    const mayPass = connection.isPassed || (connection.hasSameLogId && !isVote);
    const wouldOvertake = this.#gate.isHolding(from);
    if (mayPass && !wouldOvertake) return false;
    return this.#gate.holds(message);
  }

  /** Throws if an invariant of the fields is violated. For tests. */
  checkInvariants(): void {
    this.#gate.checkInvariants();
    assert(this.#gate.state === "checking", "the guard never stops checking new connections");
    for (const peer of this.#deps.peers())
      assert(!this.#gate.isHolding(peer) || this.#connections.has(peer), "a held message has a connection");
    for (const { difference } of this.#connections.values())
      assert(difference?.differs !== false, "only a comparison that differs blocks a peer");
  }

  async #checkSender(sender: NodeId): Promise<boolean> {
    for (;;) {
      const connection = this.#connections.get(sender)!;
      if (!connection.isPassed) await this.#compare(sender);
      if (this.#deps.isStopped() || connection.difference !== null) return false;
      // The peer passes even if it has not responded, because raft also works if only the peer can dial. If it has
      // reconnected meanwhile, the loop checks the new connection instead.
      if (connection === this.#connections.get(sender)) return (connection.isPassed = true);
    }
  }

  async #compare(peer: NodeId): Promise<C | null> {
    const connection = this.#connections.get(peer);
    const comparison = await this.#deps.compare(peer);
    if (comparison?.differs === true) this.#decide();
    if (comparison === null || connection === undefined) return comparison;
    if (connection.difference?.isUnproven === true) connection.difference = null;
    if (!comparison.differs) connection.isPassed = true;
    else if (connection.difference === null || comparison.isUnproven !== true)
      connection.difference = comparison;
    return connection.difference ?? comparison;
  }

  #decide(): void {
    if (this.#isDeciding) return;
    this.#isDeciding = true;
    void this.#countPeers()
      .catch(this.#deps.onError)
      .finally(() => (this.#isDeciding = false));
  }

  /**
   * Compares with all peers for as long as one differs. This member stops if most voters provably differ. It also stops
   * if it keeps losing: the other side is at least as large and serves clients, whereas this member does not.
   */
  async #countPeers(): Promise<void> {
    const { peers, isServing, isStopped, sleep, onDifference } = this.#deps;
    let losingRounds = 0;
    for (let hasDifference = true; hasDifference && !isStopped(); await sleep(ROUND_INTERVAL_MS)) {
      const ids = peers();
      const results = await Promise.all(ids.map((peer) => this.#compare(peer)));
      if (isStopped()) return;
      const { differing, agreeingCount, voterCount } = this.#tally(ids, results);
      const provenCount = differing.filter(({ isUnproven }) => isUnproven !== true).length;
      const isOtherSideAsLarge = differing.length >= agreeingCount;
      const isOtherSideServing = differing.some((one) => one.isServing);
      const isLosing = isOtherSideAsLarge && isOtherSideServing && !isServing();
      losingRounds = isLosing ? losingRounds + 1 : 0;
      const isStale = isOutvoted(provenCount, voterCount) || losingRounds >= LOSING_ROUNDS_MAX;
      if (isStale) return onDifference(differing[0]!, true);
      for (const one of results.filter(differs)) onDifference(one, false);
      hasDifference = results.some(differs);
    }
  }

  /**
   * Sorts the voters by the results of their comparisons. This member agrees with itself, and a silent peer is on no
   * side.
   */
  #tally(
    ids: readonly NodeId[],
    results: readonly (C | null)[],
  ): { differing: C[]; agreeingCount: number; voterCount: number } {
    const learners = this.#deps.learners();
    const voters = results.filter((_, at) => !learners.includes(ids[at]!));
    const ownVote = Number(!learners.includes(this.#deps.id));
    return {
      differing: voters.filter(differs),
      agreeingCount: ownVote + voters.filter((one) => one?.differs === false).length,
      voterCount: ownVote + voters.length,
    };
  }
}

function differs<C extends Comparison>(comparison: C | null): comparison is C {
  return comparison?.differs === true;
}
