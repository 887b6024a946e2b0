// Lets a persistent state machine resume from its own data. The sessions and request IDs are durable only in
// snapshots, so a restart still replays the entries after the snapshot, but takes their outcomes from receipts:
//
//   … snapshot | replayed from receipts | passed to the state machine …
//                                appliedIndex()
//
// The state machine stores a receipt in the transaction that applies its entries, so no crash can separate them.
// It may be ahead of the WAL's commit index, or of the WAL itself. The receipts then wait for the leader's entries.

import { fatal } from "../assert.ts";
import { RaftError } from "../errors.ts";
import { isPromise } from "../node/promises.ts";
import type { Entry, NodeId } from "../types.ts";
import { crc32 } from "./checksum.ts";
import type { AnyMachine, PersistentMachine } from "./interfaces.ts";
import { parseJson } from "./json.ts";
import type { Outcome } from "./outcome.ts";

const NO_DATA = new Uint8Array();

/** Describes consecutive entries. It is stored as JSON, so every later version must read it. */
interface Content {
  /** The member that wrote it. A snapshot or backup can contain receipts of other members and other raft logs. */
  readonly nodeId: NodeId;
  readonly from: number;
  readonly checksums: readonly number[];
  /** The outcome of each entry that was passed to `apply`, by its distance from `from`. */
  readonly outcomes: Readonly<Record<number, Outcome>>;
}

/** The member that a persistent state machine belongs to. */
export interface ReceiptOwner {
  readonly nodeId: NodeId;
  /** Returns the index of the latest durable snapshot. */
  readonly snapshotIndex: () => number;
}

/** Whether a machine keeps its state on disk. @throws {RaftError} E_CONFIG if it lacks a method for that. */
export function isPersistent<Command, Result>(
  machine: AnyMachine<Command, Result>,
): machine is PersistentMachine<Command, Result> {
  if (!("readReceipt" in machine)) return false;
  for (const name of ["readReceipt", "appliedIndex", "transaction", "restoreStream"]) {
    if (typeof Reflect.get(machine, name) !== "function")
      throw new RaftError("E_CONFIG", `a machine with readReceipt needs the method ${name}`);
  }
  return true;
}

/** Writes and replays the receipts of one process run. */
export class Receipts {
  /** The entries through this index were applied by an earlier run. 0 if the machine's data is not used. */
  resumeIndex = 0;
  readonly #machine: PersistentMachine<never, unknown>;
  readonly #owner: ReceiptOwner;
  /** The receipt that is being replayed. */
  #content: Content | null = null;

  /** @throws {RaftError} E_FATAL if the machine's data is unusable and there is no snapshot to replace it. */
  constructor(machine: PersistentMachine<never, unknown>, owner: ReceiptOwner) {
    this.#machine = machine;
    this.#owner = owner;
    const [index, snapshotIndex] = [machine.appliedIndex(), owner.snapshotIndex()];
    if (!Number.isSafeInteger(index) || index < 0)
      throw new RaftError("E_CONFIG", `appliedIndex must return a whole number, not ${index}`);
    if (index === 0 || index < snapshotIndex) return;
    if (this.#read(Math.min(index, snapshotIndex + 1)) !== null) this.resumeIndex = index;
    else if (snapshotIndex === 0) throw foreignData(1);
  }

  /**
   * Returns the outcome of an entry up to `resumeIndex`, or undefined if it was not passed to `apply`.
   *
   * @throws {RaftError} E_FATAL if the machine has applied another entry at that index.
   */
  replay(entry: Entry): Outcome | undefined {
    const { index } = entry;
    if (this.#content === null || !covers(this.#content, index)) this.#content = this.#read(index);
    const content = this.#content;
    if (content?.checksums[index - content.from] !== checksumOf(entry)) throw foreignData(index);
    if (index === this.resumeIndex) this.#content = null;
    return content.outcomes[index - content.from];
  }

  /** Applies entries in one transaction. `apply` returns what `replay` will return for that entry. */
  commit(entries: readonly Entry[], apply: (entry: Entry) => Outcome | undefined): void {
    this.#store(() => {
      const outcomes: Record<number, Outcome> = {};
      for (const [i, entry] of entries.entries()) {
        const outcome = apply(entry);
        if (outcome !== undefined) outcomes[i] = outcome;
      }
      return { from: entries[0]!.index, checksums: entries.map(checksumOf), outcomes };
    });
  }

  /** Marks a restored state as this member's. If the process crashes before that, it restores the snapshot again. */
  restored(index: number): void {
    this.resumeIndex = 0;
    this.#content = null;
    this.#store(() => ({ from: index, checksums: [0], outcomes: {} }));
  }

  #store(run: () => Omit<Content, "nodeId">): void {
    const { nodeId, snapshotIndex } = this.#owner;
    let [startCount, endCount] = [0, 0];
    const returned: unknown = this.#machine.transaction(() => {
      startCount++;
      const content = { nodeId, ...run() };
      const index = content.from + content.checksums.length - 1;
      endCount++;
      // A received snapshot can already be durable while an earlier one is being restored.
      return { index, text: JSON.stringify(content), keepFrom: Math.min(index, snapshotIndex() + 1) };
    });
    if (startCount !== 1 || endCount !== 1 || isPromise(returned))
      throw fatal("transaction must be synchronous, call its argument once and rethrow its exception");
  }

  #read(index: number): Content | null {
    const text = this.#machine.readReceipt(index);
    const content = text === undefined ? null : parseJson<Content>(text);
    return content?.nodeId === this.#owner.nodeId && covers(content, index) ? content : null;
  }
}

function covers({ from, checksums }: Content, index: number): boolean {
  return index >= from && index < from + checksums.length;
}

// The term alone is not enough, because a cluster that was created again repeats the terms.
function checksumOf({ data, term }: Entry): number {
  return (crc32(data ?? NO_DATA) ^ term) >>> 0;
}

function foreignData(index: number): RaftError {
  return fatal(
    `the state machine's data does not match entry ${index} of this member's raft log: delete that data, and the replica rebuilds it`,
  );
}
