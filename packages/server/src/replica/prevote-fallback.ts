// Whom pre-votes do not reach. They go by streams alone, which the reader opens. A member that was away while this one was
// added does not know it yet, and opens none; one behind a firewall that has changed cannot be dialled, although it dials the
// others. The votes of etcd 2 reach it: they may be posted.

import type { NodeId } from "@kv/raft";
import type { HttpTransport } from "@kv/rafthttp";

/** So many election timeouts without a leader are no election that takes a little longer. */
const LEADERLESS_ELECTIONS = 5;

export interface UnheardDeps {
  readonly electionMs: number;
  /** For how long nobody has led. */
  readonly leaderlessMs: () => number;
  readonly transport: () => Pick<HttpTransport, "activeSince" | "getsAll">;
}

/** Finds members with which no leader can be elected because pre-votes or their answers get lost. */
export class Unheard {
  readonly #deps: UnheardDeps;
  /** Members that have opened a stream to this one since its start. */
  readonly #diallers = new Set<NodeId>();
  /** Members that have asked for a vote since the leader changed last. */
  readonly #askers = new Set<NodeId>();

  constructor(deps: UnheardDeps) {
    this.#deps = deps;
  }

  /** Whether it seems that nobody leads because of what gets lost between this member and `id`. */
  has(id: NodeId): boolean {
    const { electionMs, leaderlessMs } = this.#deps;
    if (leaderlessMs() <= LEADERLESS_ELECTIONS * electionMs) return false;
    // Who asks without a pre-vote may have found that out from the other side.
    if (this.#askers.has(id)) return true;
    const transport = this.#deps.transport();
    const isGone = this.#diallers.has(id) && transport.activeSince(id) === null;
    return !isGone && !transport.getsAll(id);
  }

  dialled(id: NodeId): void {
    this.#diallers.add(id);
  }

  askedForVote(id: NodeId): void {
    this.#askers.add(id);
  }

  leaderChanged(): void {
    this.#askers.clear();
  }
}
