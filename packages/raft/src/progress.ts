// The leader's view of a peer: how much of the log it has, what to send next, and how fast.
//
//   probe       send one append and wait for the response   (last matching index unknown)
//   replicate   pipeline appends without waiting            (logs match)
//   snapshot    send nothing until the snapshot arrives     (peer needs compacted entries)
//
// Invariant: match < next.

import { assert } from "./assert.ts";
import type { Inflights } from "./inflights.ts";
import type { NodeId } from "./types.ts";

/** How the leader replicates to a peer. */
export const ProgressState = { Probe: 0, Replicate: 1, Snapshot: 2 } as const;
export type ProgressState = (typeof ProgressState)[keyof typeof ProgressState];

/** The replication state of one member. The leader also tracks its own. */
export class Progress {
  readonly id: NodeId;
  /** The highest index known to be replicated durably. */
  match: number = 0;
  /**
   * The index through which the peer has reported entries that it is still saving. It only decides where sending resumes,
   * because the peer can lose them. Invariant: it is at most the leader's last index.
   */
  received: number = 0;
  /** The next index to send. */
  next: number;
  state: ProgressState = ProgressState.Probe;
  /** Whether appends are paused until the peer responds to an append or heartbeat. */
  isFlowPaused: boolean = false;
  /** The index of the snapshot in flight, or 0 if there is none. */
  pendingSnapshot: number = 0;
  /** Ticks until the snapshot in flight counts as lost, or 0 if the transport has reported no failure. */
  snapshotRetryTicks: number = 0;
  /** The number of consecutive snapshots that counted as lost in this way. */
  snapshotRetryCount: number = 0;
  /** Whether the peer has responded since the last quorum check. */
  isRecentlyActive: boolean = true;
  /** Whether the peer's last heartbeat response reported that its application holds writes back. */
  isThrottled: boolean = false;
  isLearner: boolean;
  /**
   * Whether the peer was added under this leader and has acknowledged nothing yet. Its log should be empty.
   */
  isNew: boolean = false;
  /** The highest commit index sent to the peer. */
  sentCommit: number = 0;
  readonly inflights: Inflights;

  constructor(id: NodeId, next: number, isLearner: boolean, inflights: Inflights) {
    this.id = id;
    this.next = next;
    this.isLearner = isLearner;
    this.inflights = inflights;
  }

  /** Resets the progress when the term or role changes. */
  reset(lastIndex: number): void {
    this.match = 0;
    this.received = 0;
    this.isThrottled = false;
    this.isNew = false;
    this.next = lastIndex + 1;
    this.sentCommit = 0;
    this.isRecentlyActive = false;
    this.#enter(ProgressState.Probe);
  }

  becomeProbe(): void {
    const afterSnapshot = this.state === ProgressState.Snapshot ? this.pendingSnapshot + 1 : 0;
    this.#enter(ProgressState.Probe);
    this.next = Math.max(this.match + 1, this.received + 1, afterSnapshot);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  becomeReplicate(): void {
    this.#enter(ProgressState.Replicate);
    this.snapshotRetryCount = 0;
    this.next = Math.max(this.match, this.received) + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter(ProgressState.Snapshot);
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  isPaused(): boolean {
    return this.state === ProgressState.Snapshot || this.isFlowPaused;
  }

  /** Records that `count` entries with `sizeBytes` of payload were sent, starting at `next`. */
  sentEntries(count: number, sizeBytes: number): void {
    if (this.state === ProgressState.Replicate) {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, sizeBytes);
      }
      this.isFlowPaused = this.inflights.isFull();
    } else if (count > 0) {
      this.isFlowPaused = true;
    }
  }

  /** Returns whether sending `commit` could advance the peer's commit index. */
  canBumpCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records that the peer has the log through `index`. Returns false if the acknowledgement is stale. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.isNew = false;
    this.next = Math.max(this.next, index + 1);
    this.isFlowPaused = false;
    return true;
  }

  /**
   * Lowers `next` after the peer rejected an append whose previous index was `rejected`. Returns false if the
   * rejection is stale.
   *
   * `hint` is the highest index at which the logs may match.
   */
  maybeDecrementTo(rejected: number, hint: number): boolean {
    if (this.state === ProgressState.Replicate) {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.sentCommit = Math.min(this.sentCommit, this.next - 1);
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
    this.isFlowPaused = false;
    return true;
  }

  /** @throws {RaftError} E_FATAL if the state is inconsistent. */
  checkInvariants(lastIndex: number): void {
    assert(this.match < this.next, "match is below next");
    assert(this.match <= lastIndex, "match is at most lastIndex");
    assert(this.received <= lastIndex, "received is at most lastIndex");
    assert(
      this.inflights.count === 0 || this.state === ProgressState.Replicate,
      "only a replicating peer has appends in flight",
    );
  }

  #enter(state: ProgressState): void {
    this.state = state;
    this.isFlowPaused = false;
    this.pendingSnapshot = 0;
    this.snapshotRetryTicks = 0;
    this.inflights.reset();
  }
}
