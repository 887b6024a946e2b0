// The simulated state machine: registers with read, write and compare-and-swap. It reports applied entries to
// a listener and tracks removed members.

import { decodeConfChangeV2 } from "../codec/index.ts";
import type { StateMachine } from "../node/index.ts";
import {
  ConfChangeType,
  EntryType,
  NONE,
  type ConfChange,
  type Entry,
  type NodeId,
  type Snapshot,
} from "../types.ts";
import { CommandKind, decodeCommand, type Command } from "./command.ts";

/** A register's value. 0 means unset and is never written. */
export type RegisterValue = number;

/** Observes a `RegisterMachine`. */
export interface MachineListener {
  /** Called for each applied entry. `command` is null for a no-op, and `result` is null for a duplicate. */
  applied(entry: Entry, command: Command | null, result: RegisterValue | boolean | null): void;
  restored(snapshot: Snapshot): void;
}

interface State {
  readonly values: [number, RegisterValue][];
  readonly doneIds: number[];
  readonly removed: NodeId[];
}

/** Numbered registers. Members that have applied the same entries return the same `encode()`. */
export class RegisterMachine implements StateMachine {
  readonly #listener: MachineListener;
  #values = new Map<number, RegisterValue>();
  #doneIds = new Set<number>();
  #removed = new Set<NodeId>();
  /** Whether a configuration change was rejected. If so, the log alone does not determine the membership. */
  hasRejected = false;

  constructor(listener: MachineListener) {
    this.#listener = listener;
  }

  /** Returns a register's value, or 0 if it is unset. */
  value(key: number): RegisterValue {
    return this.#values.get(key) ?? 0;
  }

  /** Whether the member was removed. A removed ID cannot be added again. */
  isRemoved(id: NodeId): boolean {
    return this.#removed.has(id);
  }

  apply(entries: readonly Entry[]): readonly unknown[] {
    return entries.map((entry) => {
      if (entry.type === EntryType.ConfChangeV2) this.#noteRemovals(entry);
      const command = decodeCommand(entry.data);
      const result = command === null ? null : this.#execute(command);
      this.#listener.applied(entry, command, result);
      return result;
    });
  }

  applyConfChange(change: ConfChange): ConfChange {
    if (change.type === ConfChangeType.RemoveNode) this.#removed.add(change.nodeId);
    else if (this.#removed.has(change.nodeId)) {
      this.hasRejected = true;
      return { ...change, nodeId: NONE };
    }
    return change;
  }

  restore(snapshot: Snapshot): void {
    this.load(snapshot);
    this.#listener.restored(snapshot);
  }

  /** Loads state at startup, without notifying the listener. */
  load({ data }: Pick<Snapshot, "data">): void {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- written by encode
    const state = JSON.parse(new TextDecoder().decode(data ?? new Uint8Array(0))) as State;
    this.#values = new Map(state.values);
    this.#doneIds = new Set(state.doneIds);
    this.#removed = new Set(state.removed);
  }

  /** Encodes the whole state as snapshot data. */
  encode(): Uint8Array {
    const state: State = {
      values: [...this.#values],
      doneIds: [...this.#doneIds],
      removed: [...this.#removed],
    };
    return new TextEncoder().encode(JSON.stringify(state));
  }

  // `applyConfChange` is not called for ConfChangeV2, so record its removals here.
  #noteRemovals({ data }: Entry): void {
    for (const { type, nodeId } of decodeConfChangeV2(data ?? new Uint8Array(0)).changes) {
      if (type === ConfChangeType.RemoveNode) this.#removed.add(nodeId);
    }
  }

  // Deduplicates commands, because a duplicated message can append one twice.
  #execute({ id, kind, key, value, expected }: Command): RegisterValue | boolean | null {
    if (this.#doneIds.has(id)) return null;
    this.#doneIds.add(id);
    const current = this.value(key);
    if (kind === CommandKind.Read) return current;
    if (kind === CommandKind.Cas && current !== expected) return false;
    this.#values.set(key, value);
    return true;
  }
}
