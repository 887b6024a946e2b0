// Detects that a node has restarted with less than it had acknowledged. Its disk may have lost some or all
// entries, or its log may belong to another cluster. The leader's first appends and heartbeats reveal this.

import type { RaftLog } from "./log.ts";
import { MessageType, type Message } from "./message.ts";
import type { RaftOptions } from "./options.ts";

/** Tracks what a node has learned about its own log since startup. */
export class CommitRegressionGuard {
  /** Whether storage was empty at startup. The member is either new or has lost all its data. */
  readonly wasEmpty: boolean;
  /** Whether the log found at startup has been verified to belong to the leader's cluster. */
  isOriginVerified: boolean = false;
  /** The latest term in which this node accepted an append since startup. */
  acceptedAppendTerm: number = 0;
  // Any acknowledgement in a later term was sent by this incarnation of the node.
  readonly #termAtStart: number;
  readonly #onRegression: RaftOptions["onCommitRegression"];
  #possiblyLostThrough = 0;
  // The lowest commit index that a leader sent before this node was a member. It covers the node's addition.
  #joinCommit: number | null = null;

  constructor(termAtStart: number, wasEmpty: boolean, onRegression: RaftOptions["onCommitRegression"]) {
    this.wasEmpty = wasEmpty;
    this.#termAtStart = termAtStart;
    this.#onRegression = onRegression;
  }

  /**
   * Returns whether to reject a heartbeat because its commit index is beyond the end of the log. If this
   * returns false for such a heartbeat, the follower processes it, and then fails or recovers.
   *
   * A leader knows what this node acknowledged in its term, and a log does not shrink within a term. There
   * are three cases:
   *
   * - If this node has accepted an append in the same term, the heartbeat is forged. That append started at
   *   or above everything acknowledged (match < next in Progress).
   * - Otherwise, in the startup term or after starting with empty storage, the disk has lost entries, which
   *   is fatal.
   * - In a later term, the heartbeat is forged or the disk has lost the term as well. The node rejects it and
   *   grants no votes until its log reaches that index, because it could elect a candidate that lacks entries
   *   it once acknowledged.
   */
  shouldRejectCommit({ type, term, commit }: Message, log: Pick<RaftLog, "lastIndex">): boolean {
    if (type !== MessageType.Heartbeat || commit <= log.lastIndex) return false;
    if (this.#onRegression === "recover") return false;
    if (term === this.acceptedAppendTerm) return true;
    if (this.wasEmpty && this.acceptedAppendTerm === 0) return false;
    if (term <= this.#termAtStart) return false;
    this.#possiblyLostThrough = Math.max(this.#possiblyLostThrough, commit);
    return true;
  }

  /** Records the commit index of an append that arrived while this node was not in its own configuration. */
  observeJoin(commit: number): void {
    this.#joinCommit = Math.min(this.#joinCommit ?? commit, commit);
  }

  /** Whether the log may end before the entry that added this node. If so, the node must not campaign. */
  isJoining(lastIndex: number): boolean {
    return this.#joinCommit !== null && this.#joinCommit > lastIndex;
  }

  /**
   * Whether acknowledged entries may be missing. If so, the node must not vote for any candidate, including
   * itself.
   */
  mayHaveLostEntries(lastIndex: number): boolean {
    return this.#possiblyLostThrough > lastIndex;
  }
}
