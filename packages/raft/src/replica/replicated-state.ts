// The driver's state machine for a replica. It keeps the members and sessions, and passes each command to the
// application's state machine once.

import type { AsyncStateMachine } from "../node/index.ts";
import { isPromise } from "../node/promises.ts";
import { validateState } from "../node/validate.ts";
import { ConfChangeType, EntryType, NONE, type ConfChange, type Entry, type Snapshot } from "../types.ts";
import { ChunkReader, chunksOf, readWhole } from "./chunk-reader.ts";
import {
  decodeEntry,
  decodeSnapshot,
  encodeSnapshot,
  readTables,
  type ReplicaEntry,
  type Tables,
} from "./format.ts";
import type { AnyMachine, StreamingMachine } from "./interfaces.ts";
import { Membership } from "./membership.ts";
import { outcomeOf, type FailurePolicy, type Outcome } from "./outcome.ts";
import { Sessions, type CommandId } from "./sessions.ts";

/** Callbacks that run inside the raft loop. */
export interface StateObserver extends FailurePolicy {
  /** Called with the outcome of the command in the entry at `index`. */
  readonly onOutcome: (id: CommandId, outcome: Outcome, index: number) => void;
  /** Called after the members or sessions have changed, or a snapshot has replaced them. */
  readonly onChange: () => void;
}

/** Everything that a replica replicates. */
export class ReplicatedState<Command, Result> implements AsyncStateMachine {
  membership: Membership = new Membership();
  sessions: Sessions = new Sessions();
  /** Whether the application's state is being replaced, and must not be read. */
  isRestoring = false;
  readonly #machine: AnyMachine<Command, Result>;
  readonly #observer: StateObserver;

  constructor(machine: AnyMachine<Command, Result>, observer: StateObserver) {
    this.#machine = machine;
    this.#observer = observer;
  }

  apply(entries: readonly Entry[]): readonly unknown[] {
    for (const { type, data, index } of entries) {
      if (type === EntryType.Normal && data !== null && data.length > 0)
        this.#applyEntry(decodeEntry(data), index);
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
  snapshot(): AsyncIterable<Uint8Array> | Promise<AsyncIterable<Uint8Array>> {
    const state = this.#machine.snapshot();
    return isPromise(state) ? state.then((late) => this.#encode(late)) : this.#encode(state);
  }

  restore(snapshot: Snapshot): void | Promise<void> {
    const machine = this.#machine;
    this.isRestoring = true;
    if ("restoreStream" in machine) return this.#restoreStream(machine, snapshot);
    if (snapshot.data === null && snapshot.source !== undefined)
      return readWhole(snapshot.source).then((data) => this.restore({ meta: snapshot.meta, data }));
    const { state, ...tables } = decodeSnapshot(snapshot.data ?? new Uint8Array());
    const restoring: unknown = machine.restore(state);
    return isPromise(restoring)
      ? Promise.resolve(restoring).then(() => this.#restored(tables))
      : this.#restored(tables);
  }

  #encode(state: Uint8Array | AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    const invalid = validateState(state);
    if (invalid !== null) throw invalid;
    // Copy a buffer, because it is written later and the state machine may have returned its live state.
    return encodeSnapshot(this, Symbol.asyncIterator in state ? state : new Uint8Array(state));
  }

  async #restoreStream(machine: StreamingMachine<Command, Result>, snapshot: Snapshot): Promise<void> {
    const reader = new ChunkReader(chunksOf(snapshot));
    let tables: Tables;
    try {
      tables = await readTables(reader);
      const restoring = machine.restoreStream(reader);
      if (!isPromise<void>(restoring)) throw new TypeError("restoreStream must return a promise");
      await restoring;
      if (await reader.hasMore()) throw new Error("restoreStream resolved before it had read all chunks");
    } finally {
      await reader.close();
    }
    this.#restored(tables);
  }

  #restored({ membership, sessions }: Tables): void {
    this.isRestoring = false;
    this.membership = membership;
    this.sessions = sessions;
    this.#observer.onChange();
  }

  #applyEntry(entry: ReplicaEntry<Command>, index: number): void {
    if (entry[0] === "command") {
      const [, nodeId, epoch, sequence, firstPending, requestId, command] = entry;
      const id = { nodeId, epoch, sequence, firstPending, requestId };
      const outcome = this.sessions.execute(id, () =>
        outcomeOf(() => this.#machine.apply(command), this.#observer),
      );
      if (outcome !== null) this.#observer.onOutcome(id, outcome, index);
      return;
    }
    if (entry[0] === "release") {
      const isUpgrade = this.sessions.retention === null;
      this.sessions.release(entry[1]);
      if (isUpgrade) this.#observer.onChange();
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
