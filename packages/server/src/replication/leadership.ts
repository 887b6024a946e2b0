// Tracks the current leader and derives the likely cause of a request timeout.

import { NONE, type NodeId } from "@kv/raft";

export interface LeadershipDeps {
  readonly id: NodeId;
  readonly electionMs: number;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Returns the time at which a peer became active, or null if it is inactive. */
  readonly activeSince: (id: NodeId) => number | null;
  /** Returns the other members. */
  readonly peers: () => readonly NodeId[];
}

/** The local member's view of the leader. */
export class Leadership {
  readonly #deps: LeadershipDeps;
  #leader: NodeId = NONE;
  #electedAtMs = Number.NEGATIVE_INFINITY;
  #lostAtMs: number;
  #known: PromiseWithResolvers<void> = Promise.withResolvers();

  constructor(deps: LeadershipDeps) {
    this.#deps = deps;
    this.#lostAtMs = deps.now();
  }

  get leader(): NodeId {
    return this.#leader;
  }

  get isOwn(): boolean {
    return this.#leader === this.#deps.id;
  }

  /** The time without a known leader, or 0 while there is one. */
  get leaderlessMs(): number {
    return this.#leader === NONE ? this.#deps.now() - this.#lostAtMs : 0;
  }

  /** Resolves when a leader is known; never rejects. */
  waitUntilReady(): Promise<void> {
    return this.#known.promise;
  }

  /** Records a leader change, including a change to NONE. */
  changed(leader: NodeId): void {
    if (leader === this.#leader) return;
    if (leader === NONE) {
      this.#known = Promise.withResolvers();
      this.#lostAtMs = this.#deps.now();
    } else {
      this.#electedAtMs = this.#deps.now();
      this.#known.resolve();
    }
    this.#leader = leader;
  }

  /** Returns etcd's error text for a request that started at `startMs` and timed out. */
  timeoutCause(startMs: number): string {
    const lostAtMs = this.#electedAtMs - 2 * this.#deps.electionMs;
    if (startMs > lostAtMs && startMs < this.#electedAtMs) {
      return "etcdserver: request timed out, possibly due to previous leader failure";
    }
    return this.#wasConnectedSince(startMs)
      ? "etcdserver: request timed out"
      : "etcdserver: request timed out, possibly due to connection lost";
  }

  #wasConnectedSince(startMs: number): boolean {
    if (this.#leader === NONE) return true; // without a leader there is no connection to blame
    if (!this.isOwn) return this.#isActiveSince(this.#leader, startMs);
    const peers = this.#deps.peers();
    const active = 1 + peers.filter((id) => this.#isActiveSince(id, startMs)).length;
    return active >= Math.floor((peers.length + 1) / 2) + 1;
  }

  #isActiveSince(id: NodeId, startMs: number): boolean {
    const since = this.#deps.activeSince(id);
    return since !== null && since < startMs;
  }
}
