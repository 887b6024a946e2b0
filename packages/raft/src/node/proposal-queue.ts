// Batches the proposals of one iteration into one append, one message per follower and one write. `submit` is
// a hot path.

import { changeConfiguration } from "../conf-change.ts";
import { RaftError } from "../errors.ts";
import { pushed } from "../push.ts";
import type { RawNode } from "../raw-node.ts";
import { NONE, Role, type ConfChange } from "../types.ts";
import type { EventHub } from "./events.ts";
import type { Pending } from "./pending-proposals.ts";
import type { AwaitedProposal, ChangeProposal, DataProposal } from "./proposal.ts";

/** Holds up to `limit` proposals until they can be passed to raft. */
export class ProposalQueue {
  /** Number of submitted (not awaited) proposals that were dropped. */
  droppedCount = 0;
  readonly #limit: number;
  readonly #pending: Pending;
  readonly #events: EventHub;
  /** The term in which the queued submissions were made. */
  #submittedTerm = 0;
  #submitted: Uint8Array[] = [];
  readonly #submittedChanges: ConfChange[] = [];
  #awaited: DataProposal[] = [];
  #awaitedChanges: ChangeProposal[] = [];

  constructor(limit: number, pending: Pending, events: EventHub) {
    this.#limit = limit;
    this.#pending = pending;
    this.#events = events;
  }

  get length(): number {
    const changes = this.#submittedChanges.length + this.#awaitedChanges.length;
    return this.#submitted.length + this.#awaited.length + changes;
  }

  /** The data from `submit` that raft does not have yet. */
  get submitted(): readonly Uint8Array[] {
    return this.#submitted;
  }

  get isFull(): boolean {
    return this.length >= this.#limit;
  }

  /** Queues `data` for the current `term`. It is dropped if the term changes before the next flush. */
  submit(data: Uint8Array, term: number): void {
    this.#enter(term);
    this.#submitted = pushed(this.#submitted, data);
  }

  /** Like `submit`, for a configuration change. */
  submitChange(change: ConfChange, term: number): void {
    this.#enter(term);
    this.#submittedChanges.push(change);
  }

  add(proposal: DataProposal): void {
    this.#awaited.push(proposal);
  }

  addChange(proposal: ChangeProposal): void {
    this.#awaitedChanges.push(proposal);
  }

  /**
   * Passes the queue to raft. Submissions are dropped if there is no leader or their term has ended, while
   * awaited proposals wait for a leader. A follower forwards submissions but rejects awaited proposals,
   * because it cannot recognize a forwarded entry when it is applied.
   */
  flush(raft: RawNode): void {
    if (this.length === 0) return;
    if (raft.lead === NONE || raft.term !== this.#submittedTerm) {
      this.#dropSubmitted();
      this.#dropSubmittedChanges();
    }
    if (raft.lead === NONE) {
      this.#forgetSettled();
      return;
    }
    this.rejectAwaited(raft);
    this.#proposeData(raft);
    if (this.#submittedChanges.length + this.#awaitedChanges.length > 0) this.#proposeChanges(raft);
  }

  /**
   * Rejects awaited proposals on a follower, so that callers learn the leader without waiting for the disk.
   */
  rejectAwaited(raft: RawNode): void {
    if (this.#awaited.length === 0 && this.#awaitedChanges.length === 0) return;
    if (raft.role === Role.Leader || raft.lead === NONE) return;
    for (const proposal of this.#takeAwaited()) proposal.abort(droppedError(raft));
  }

  /** Empties the queue and returns the awaited proposals. */
  takeAll(): AwaitedProposal[] {
    const proposals = this.#takeAwaited();
    this.#dropSubmitted();
    this.#dropSubmittedChanges();
    return proposals;
  }

  #takeAwaited(): AwaitedProposal[] {
    return [...this.#awaited.splice(0), ...this.#awaitedChanges.splice(0)];
  }

  #proposeData(raft: RawNode): void {
    const batch = this.#submitted;
    const submittedCount = batch.length;
    const awaited = this.#awaited;
    if (awaited.length > 0) this.#awaited = [];
    const proposals = awaited.filter((proposal) => !proposal.isSettled);
    for (const proposal of proposals) batch.push(proposal.data);
    if (batch.length === 0) return;

    const outcome = raft.proposeBatch(batch);
    batch.length = outcome.ok ? 0 : submittedCount;
    this.#dropSubmitted();

    for (let i = 0; i < proposals.length; i++) {
      const proposal = proposals[i]!;
      if (!outcome.ok || outcome.forwarded) proposal.reject(droppedError(raft));
      else this.#track(outcome.index + submittedCount + i, outcome.term, proposal);
    }
  }

  #proposeChanges(raft: RawNode): void {
    for (const change of this.#submittedChanges.splice(0)) {
      if (!raft.proposeConfChange(change).ok) this.#submittedChanges.push(change);
    }
    this.#dropSubmittedChanges();
    if (this.#awaitedChanges.length === 0) return;
    for (const proposal of this.#awaitedChanges.splice(0)) {
      if (proposal.isSettled) continue;
      // Reject an invalid change now. Once in the log, the state machine could accept it and never learn that
      // raft did not.
      const tried = changeConfiguration(raft.confState, proposal.change);
      if ("error" in tried) {
        proposal.reject(tried.error);
        continue;
      }
      const outcome = raft.proposeConfChange(proposal.change);
      if (!outcome.ok && outcome.code === "E_CONF_CHANGE") {
        proposal.reject(new RaftError("E_CONF_CHANGE", "etcd 2.x members do not support this change"));
      } else if (!outcome.ok || outcome.forwarded) {
        proposal.reject(droppedError(raft));
      } else {
        this.#track(outcome.index, outcome.term, proposal);
      }
    }
  }

  #track(index: number, term: number, proposal: AwaitedProposal): void {
    proposal.isInLog = true;
    this.#pending.add(index, term, proposal);
  }

  #forgetSettled(): void {
    this.#awaited = this.#awaited.filter((proposal) => !proposal.isSettled);
    this.#awaitedChanges = this.#awaitedChanges.filter((proposal) => !proposal.isSettled);
  }

  #dropSubmitted(): void {
    if (this.#submitted.length === 0) return;
    const dropped = this.#submitted.splice(0);
    this.droppedCount += dropped.length;
    this.#events.emit("dropped", dropped);
  }

  #dropSubmittedChanges(): void {
    if (this.#submittedChanges.length === 0) return;
    const dropped = this.#submittedChanges.splice(0);
    this.droppedCount += dropped.length;
    this.#events.emit("droppedChanges", dropped);
  }

  #enter(term: number): void {
    if (term === this.#submittedTerm) return;
    this.#dropSubmitted();
    this.#dropSubmittedChanges();
    this.#submittedTerm = term;
  }
}

function droppedError(raft: RawNode): RaftError {
  const { id, lead } = raft;
  const reason = lead === id ? "the leader is not currently accepting proposals" : `the leader is ${lead}`;
  return new RaftError("E_PROPOSAL_DROPPED", reason, { details: { lead } });
}
