// The driver's state machine for a replica. It keeps the members and sessions, and passes each command to the
// application's state machine once. Hot path.

import type { StateMachine } from "../node/index.ts";
import { validateState } from "../node/validate.ts";
import { ConfChangeType, EntryType, NONE, type ConfChange, type Entry, type Snapshot } from "../types.ts";
import { decodeSnapshot, encodeSnapshot, type ReplicaEntry } from "./format.ts";
import type { ReplicatedMachine } from "./interfaces.ts";
import { parseJson } from "./json.ts";
import { Membership } from "./membership.ts";
import { outcomeOf, type Outcome } from "./outcome.ts";
import { Sessions, type CommandId } from "./sessions.ts";

/** Callbacks that run inside the raft loop. */
export interface StateObserver {
  /** Called with the outcome of the command in the entry at `index`. */
  readonly onOutcome: (id: CommandId, outcome: Outcome, index: number) => void;
  /** Called after the members or sessions have changed, or a snapshot has replaced them. */
  readonly onChange: () => void;
}

/** Everything that a replica replicates. */
export class ReplicatedState<Command, Result> implements StateMachine {
  membership: Membership = new Membership();
  sessions: Sessions = new Sessions();
  readonly #machine: ReplicatedMachine<Command, Result>;
  readonly #observer: StateObserver;

  constructor(machine: ReplicatedMachine<Command, Result>, observer: StateObserver) {
    this.#machine = machine;
    this.#observer = observer;
  }

  apply(entries: readonly Entry[]): readonly unknown[] {
    for (const { type, data, index } of entries) {
      if (type === EntryType.Normal && data !== null && data.length > 0)
        this.#applyEntry(parseJson(data), index);
    }
    return [];
  }

  applyConfChange(change: ConfChange): ConfChange {
    if (!this.membership.apply(change)) return { ...change, nodeId: NONE };
    if (change.type === ConfChangeType.RemoveNode) this.sessions.byMember.delete(change.nodeId);
    this.#observer.onChange();
    return change;
  }

  /** Captures the state. The caller must request the first chunk before another entry is applied. */
  snapshot(): AsyncIterable<Uint8Array> {
    const state = this.#machine.snapshot();
    const invalid = validateState(state);
    if (invalid !== null) throw invalid;
    // Copy a buffer, because it is written later and the state machine may have returned its live state.
    return encodeSnapshot(this, Symbol.asyncIterator in state ? state : new Uint8Array(state));
  }

  restore({ data }: Snapshot): void {
    const { membership, sessions, state } = decodeSnapshot(data ?? new Uint8Array());
    this.#machine.restore(state);
    this.membership = membership;
    this.sessions = sessions;
    this.#observer.onChange();
  }

  #applyEntry(entry: ReplicaEntry<Command>, index: number): void {
    if (entry[0] === "command") {
      const [, nodeId, epoch, sequence, floor, requestId, command] = entry;
      const id = { nodeId, epoch, sequence, floor, requestId };
      const outcome = this.sessions.execute(id, () => outcomeOf(() => this.#machine.apply(command)));
      if (outcome !== null) this.#observer.onOutcome(id, outcome, index);
      return;
    }
    const [kind, nodeId, epoch, nonce, address] = entry;
    // Skipping an entry that other members understand would make this member diverge.
    if (kind !== "session")
      throw new Error(`entry ${index} has an unknown format and needs a newer @kv/raft`);
    if (this.membership.get(nodeId) === undefined || !this.sessions.open(nodeId, epoch, nonce)) return;
    this.membership.update(nodeId, { address });
    this.#observer.onChange();
  }
}
