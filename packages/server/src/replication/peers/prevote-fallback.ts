// Detects peers that pre-votes cannot reach. Pre-votes travel only on a stream, which the recipient must
// open. A peer opens no stream if it was down while this member was added, because it does not know this
// member. A member behind a one-way firewall dials its peers but cannot be dialled. Plain votes work in both
// cases, because they can be POSTed.

import type { NodeId } from "@kv/raft";
import type { HttpTransport } from "@kv/rafthttp";

/** After this many election timeouts without a leader, the election is stuck rather than slow. */
const LEADERLESS_ELECTIONS = 5;

export interface PreVoteFallbackDeps {
  readonly electionMs: number;
  /** Returns the time without a known leader. */
  readonly leaderlessMs: () => number;
  readonly transport: () => Pick<HttpTransport, "activeSince" | "canReceivePreVote" | "isUnknownTo">;
}

/** Identifies the peers for which PreVote must be disabled because pre-votes or their responses are lost. */
export class PreVoteFallback {
  readonly #deps: PreVoteFallbackDeps;
  /** Members that have opened a stream to this member since it started. */
  readonly #diallers = new Set<NodeId>();
  /** Members that have requested a vote since the last leader change. */
  readonly #candidates = new Set<NodeId>();

  constructor(deps: PreVoteFallbackDeps) {
    this.#deps = deps;
  }

  /** Whether lost pre-votes between this member and `id` appear to prevent an election. */
  has(id: NodeId): boolean {
    const { electionMs, leaderlessMs } = this.#deps;
    if (leaderlessMs() <= LEADERLESS_ELECTIONS * electionMs) return false;
    // A peer that skips PreVote may have detected the same problem from its side.
    if (this.#candidates.has(id)) return true;
    const transport = this.#deps.transport();
    // A joining peer forgets this member if it restarts before it has stored the membership.
    const isGone = this.#diallers.has(id) && transport.activeSince(id) === null && !transport.isUnknownTo(id);
    return !isGone && !transport.canReceivePreVote(id);
  }

  dialled(id: NodeId): void {
    this.#diallers.add(id);
  }

  voteRequested(id: NodeId): void {
    this.#candidates.add(id);
  }

  leaderChanged(): void {
    this.#candidates.clear();
  }
}
