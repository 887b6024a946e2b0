// Tracks proposals that are in the log but not yet applied, and matches them to applied entries by index and
// term. The entry applied at an index is final (Raft paper §5.3).

import { RaftError } from "../errors.ts";
import type { Entry } from "../types.ts";
import { unknownOutcome, type Applied, type AwaitedProposal } from "./proposal.ts";

interface Slot {
  readonly term: number;
  readonly proposal: AwaitedProposal;
}

/**
 * Awaited proposals by index. An index can hold proposals from several terms, of which at most one commits.
 */
export class Pending {
  readonly #slots = new Map<number, Slot[]>();

  get isEmpty(): boolean {
    return this.#slots.size === 0;
  }

  add(index: number, term: number, proposal: AwaitedProposal): void {
    const slots = this.#slots.get(index);
    if (slots === undefined) this.#slots.set(index, [{ term, proposal }]);
    else slots.push({ term, proposal });
  }

  /** Settles the proposals at the index of an applied entry. */
  settle(applied: Applied): void {
    const { entry } = applied;
    const slots = this.#slots.get(entry.index);
    if (slots === undefined) return;
    this.#slots.delete(entry.index);
    for (const { term, proposal } of slots) {
      if (term === entry.term) proposal.applied(applied);
      else proposal.reject(lost(entry, term));
    }
  }

  /** Rejects proposals up to `index` with E_UNKNOWN, because a snapshot has replaced their entries. */
  skipThrough(index: number): void {
    for (const [at, slots] of this.#slots) {
      if (at > index) continue;
      this.#slots.delete(at);
      for (const { proposal } of slots) proposal.reject(unknownOutcome("a snapshot covers the entry"));
    }
  }

  /** Removes and returns all proposals. */
  takeAll(): AwaitedProposal[] {
    const proposals = [...this.#slots.values()].flatMap((slots) => slots.map((slot) => slot.proposal));
    this.#slots.clear();
    return proposals;
  }
}

function lost(entry: Entry, term: number): RaftError {
  return new RaftError(
    "E_LOST",
    `the entry of term ${term} at ${entry.index} was replaced by one of term ${entry.term}`,
  );
}
