// Keeps members with different raft logs apart, and decides which side stops. kvd and `@kv/replica` share this policy,
// and each has its own way to compare two logs.
//
// Cluster and member IDs derive from the settings, so a data directory from an earlier cluster passes the ID checks.
// Raft compares only indexes and terms, which soon match by coincidence. The transport rejects a peer with another log
// ID. If either side has none, the guard holds the messages of each new connection until it has queried the peer.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import type { RaftReceiver } from "@kv/rafthttp";
import { MessageGate } from "./message-gate.ts";

const ROUND_INTERVAL_MS = 250;

/** A member that has just been resumed can believe for a few seconds that its cluster works. */
const SERVING_ROUNDS_MIN = 40;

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
  isPassed: boolean;
  /** A proven difference outlasts later comparisons, because the logs may by then have no entry in common. */
  difference: C | null;
}

/** Reports whether the voters that differ are a majority, so that this member is the stale one. */
export function isOutvoted(differingCount: number, voterCount: number): boolean {
  return differingCount > voterCount / 2;
}

/** The guard of one member. */
export class DivergenceGuard<C extends Comparison> {
  readonly #deps: DivergenceGuardDeps<C>;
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
    // Members that were rolled back to different images have one log ID, but must not elect each other either.
    const isVote = type === MessageType.VoteResp || type === MessageType.PreVoteResp;
    const mayPass = connection.isPassed || (connection.hasSameLogId && !isVote);
    return (!mayPass || this.#gate.isHolding(from)) && this.#gate.holds(message);
  }

  async #checkSender(sender: NodeId): Promise<boolean> {
    for (;;) {
      const connection = this.#connections.get(sender)!;
      if (!connection.isPassed) await this.#compare(sender);
      if (this.#deps.isStopped() || connection.difference !== null) return false;
      // Raft also works with a peer that this member cannot dial.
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

  /** Compares with all peers for as long as one differs. Without a majority, the side that has no quorum stops. */
  async #countPeers(): Promise<void> {
    const { id, peers, learners, isServing, isStopped, sleep, onDifference } = this.#deps;
    let servingRounds = 0;
    for (let hasDifference = true; hasDifference && !isStopped(); await sleep(ROUND_INTERVAL_MS)) {
      const ids = peers();
      const results = await Promise.all(ids.map((peer) => this.#compare(peer)));
      if (isStopped()) return;
      const voters = results.filter((_, at) => !learners().includes(ids[at]!));
      const ownVote = Number(!learners().includes(id));
      const differing = voters.filter(differs);
      const provenCount = differing.filter(({ isUnproven }) => isUnproven !== true).length;
      const agreeingCount = ownVote + voters.filter((one) => one?.differs === false).length;
      const isLosing =
        differing.length >= agreeingCount && differing.some((one) => one.isServing) && !isServing();
      servingRounds = isLosing ? servingRounds + 1 : 0;
      if (isOutvoted(provenCount, ownVote + voters.length) || servingRounds >= SERVING_ROUNDS_MIN)
        return onDifference(differing[0]!, true);
      for (const one of results.filter(differs)) onDifference(one, false);
      hasDifference = results.some(differs);
    }
  }
}

function differs<C extends Comparison>(comparison: C | null): comparison is C {
  return comparison?.differs === true;
}
