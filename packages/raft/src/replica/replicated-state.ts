// The driver's state machine for a replica. It keeps the members and sessions, and passes each command to the
// application's state machine once.

import { fatal } from "../assert.ts";
import { RaftError } from "../errors.ts";
import type { AsyncStateMachine } from "../node/index.ts";
import { isPromise } from "../node/promises.ts";
import { validateState } from "../node/validate.ts";
import { ConfChangeType, EntryType, NONE, type ConfChange, type Entry, type Snapshot } from "../types.ts";
import { ChunkReader, chunksOf, readWhole } from "./chunk-reader.ts";
import {
  commandChecksum,
  decodeEntry,
  decodeSnapshot,
  encodeSnapshot,
  FORMAT,
  readTables,
  type CommandEntry,
  type ReplicaEntry,
  type Tables,
} from "./format.ts";
import type { AnyMachine, StreamingMachine } from "./interfaces.ts";
import { Membership } from "./membership.ts";
import { outcomeOf, type FailurePolicy, type Outcome } from "./outcome.ts";
import { isPersistent, Receipts, type ReceiptOwner } from "./receipts.ts";
import { Sessions, type CommandId } from "./sessions.ts";

/** Callbacks that run inside the raft loop. */
export interface StateObserver {
  /** See `ReplicaOptions.strict`. */
  readonly strict?: boolean | undefined;
  readonly onError: FailurePolicy["onError"];
  /** Called with the outcome of the command in the entry at `index`. */
  readonly onOutcome: (id: CommandId, outcome: Outcome, index: number) => void;
  /** Called after the members or sessions have changed, or a snapshot has replaced them. */
  readonly onChange: () => void;
}

/** Everything that a replica replicates. */
export class ReplicatedState<Command, Result> implements AsyncStateMachine {
  membership: Membership = new Membership();
  sessions: Sessions = new Sessions();
  readonly #machine: AnyMachine<Command, Result>;
  readonly #observer: StateObserver;
  /** Null unless the machine is persistent. */
  readonly #receipts: Receipts | null;
  /** Whether the next `restore` is for the snapshot at startup, which the machine's own data includes. */
  #keepsState: boolean;
  #isReplacing = false;
  #appliedIndex = 0;
  /** The outcomes in the open transaction, or null if none is open. Their callers may read the state next. */
  #uncommitted: Parameters<StateObserver["onOutcome"]>[] | null = null;

  /** @throws {RaftError} if the machine is persistent and invalid, or has another member's data. */
  constructor(machine: AnyMachine<Command, Result>, observer: StateObserver, owner: ReceiptOwner) {
    this.#machine = machine;
    this.#observer = observer;
    this.#receipts = isPersistent(machine) ? new Receipts(machine, owner) : null;
    this.#keepsState = this.#resumeIndex > 0 && owner.snapshotIndex() > 0;
  }

  /** Whether the application's state must not be read: it is being replaced, or is ahead of the applied entries. */
  get isRestoring(): boolean {
    return this.#isReplacing || this.#appliedIndex < this.#resumeIndex;
  }

  apply(entries: readonly Entry[]): readonly unknown[] {
    if (this.#receipts === null) for (const entry of entries) this.#applyEntry(entry);
    else this.#applyPersistent(entries, this.#receipts);
    this.#appliedIndex = entries.at(-1)!.index;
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
    // The driver skips this snapshot without reporting an error.
    if (this.isRestoring) throw new RaftError("E_BUSY", "the state machine is ahead of the applied index");
    const state = this.#machine.snapshot();
    return isPromise(state) ? state.then((late) => this.#encode(late)) : this.#encode(state);
  }

  restore(snapshot: Snapshot): void | Promise<void> {
    const machine = this.#machine;
    this.#isReplacing = true;
    this.#appliedIndex = snapshot.meta.index;
    if ("restoreStream" in machine) return this.#restoreStream(machine, snapshot);
    if (snapshot.data === null && snapshot.source !== undefined)
      return readWhole(snapshot.source).then((data) => this.restore({ meta: snapshot.meta, data }));
    const { state, ...tables } = decodeSnapshot(snapshot.data ?? new Uint8Array());
    const restoring: unknown = machine.restore(state);
    return isPromise(restoring)
      ? Promise.resolve(restoring).then(() => this.#restored(tables))
      : this.#restored(tables);
  }

  get #resumeIndex(): number {
    return this.#receipts?.resumeIndex ?? 0;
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
      if (!this.#keepsState) {
        const restoring = machine.restoreStream(reader);
        if (!isPromise<void>(restoring)) throw new TypeError("restoreStream must return a promise");
        await restoring;
        if (await reader.hasMore()) throw new Error("restoreStream resolved before it had read all chunks");
        this.#receipts?.restored(snapshot.meta.index);
      }
      this.#keepsState = false;
    } finally {
      await reader.close();
    }
    this.#restored(tables);
  }

  #restored({ membership, sessions }: Tables): void {
    this.#isReplacing = false;
    this.membership = membership;
    this.sessions = sessions;
    this.#observer.onChange();
  }

  #applyPersistent(entries: readonly Entry[], receipts: Receipts): void {
    const replayCount = Math.max(0, receipts.resumeIndex + 1 - entries[0]!.index);
    for (const entry of entries.slice(0, replayCount)) {
      const stored = receipts.replay(entry);
      this.#applyEntry(entry, () => stored ?? lacksOutcome(entry));
    }
    if (replayCount >= entries.length) return;
    const outcomes: Parameters<StateObserver["onOutcome"]>[] = (this.#uncommitted = []);
    // Entries without a command get a receipt too, so that the machine's index is never below its own snapshot's.
    receipts.commit(entries.slice(replayCount), (entry) => this.#applyEntry(entry));
    this.#uncommitted = null;
    for (const outcome of outcomes) this.#observer.onOutcome(...outcome);
  }

  // Returns the outcome if the entry is a command that was executed. `replay` takes the place of the machine.
  #applyEntry({ type, data, index }: Entry, replay?: () => Outcome): Outcome | undefined {
    if (type !== EntryType.Normal || data === null || data.length === 0) return undefined;
    const entry = decodeEntry<Command>(data);
    if (entry[0] !== "command") {
      if (this.#applyControl(entry, index)) this.#observer.onChange();
      return undefined;
    }
    const [, nodeId, epoch, sequence, firstPending, requestId] = entry;
    const id = { nodeId, epoch, sequence, firstPending, requestId };
    const checksum = entry.length === 8 && requestId !== null ? commandChecksum(data) : null;
    if (entry.length === 8) this.sessions.timeMs = Math.max(this.sessions.timeMs, entry[6]);
    let executed: Outcome | undefined;
    const run = (): Outcome => (executed = replay?.() ?? this.#execute(entry, index));
    const outcome = this.sessions.execute(id, run, checksum);
    if (outcome === null) return undefined;
    if (this.#uncommitted === null) this.#observer.onOutcome(id, outcome, index);
    else this.#uncommitted.push([id, outcome, index]);
    return executed;
  }

  #execute(entry: CommandEntry<Command>, index: number): Outcome {
    const { format, timeMs } = this.sessions;
    const { strict: isStrict = format >= 3, onError } = this.#observer;
    const command = entry.length === 8 ? entry[7] : entry[6];
    const policy = { isStrict, hasDetails: format >= 3, onError };
    return outcomeOf(() => this.#machine.apply(command, { index, timeMs }), policy);
  }

  // Returns whether the members, sessions or format have changed.
  #applyControl(entry: Exclude<ReplicaEntry<Command>, CommandEntry<Command>>, index: number): boolean {
    const { membership, sessions } = this;
    const { format } = sessions;
    if (entry[0] === "release") {
      sessions.release(entry[1]);
      return sessions.format !== format;
    }
    if (entry[0] === "format" && entry[1] <= FORMAT) {
      sessions.format = Math.max(format, entry[1]);
      sessions.timeMs = Math.max(sessions.timeMs, entry[2]);
      return sessions.format !== format;
    }
    // Skipping an entry that other members understand would make this member diverge.
    if (entry[0] !== "session")
      throw new Error(`entry ${index} has an unknown format and needs a newer @kv/raft`);
    const [, nodeId, epoch, nonce, address, supported] = entry;
    if (membership.get(nodeId) === undefined || !sessions.open(nodeId, epoch, nonce, supported)) return false;
    membership.update(nodeId, { address });
    return true;
  }
}

function lacksOutcome({ index }: Entry): never {
  throw fatal(`the state machine's receipt lacks the outcome of entry ${index}`);
}
