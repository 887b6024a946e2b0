// Drives a storage as a raft node would, and compares what it recovers with a model of the log.

import { nodeIdFromHalves } from "../codec/node-id.ts";
import { isEntries } from "../log.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import type { StableStorage } from "../node/index.ts";
import { DiskImage } from "../sim/disk-image.ts";
import {
  EntryType,
  NONE,
  type ConfState,
  type Entry,
  type HardState,
  type NodeId,
  type Snapshot,
} from "../types.ts";
import type { StorageUnderTest } from "./storage-tests.ts";

/** IDs above 2^53 collide if a storage converts them to numbers. */
const memberId = (n: number): NodeId => nodeIdFromHalves(0xff00_0000, n);

/** A joint configuration, which uses every field. */
const CONF_STATE: ConfState = {
  voters: [memberId(1), memberId(2)],
  votersOutgoing: [memberId(1), memberId(3)],
  learners: [memberId(4)],
  learnersNext: [memberId(3)],
  autoLeave: true,
};
const ENTRY_TYPES = [EntryType.Normal, EntryType.ConfChange, EntryType.ConfChangeV2] as const;

/** Issues only the calls that a correct node could make. */
export class StorageDriver {
  readonly model: DiskImage = new DiskImage();
  readonly #storage: StorageUnderTest;
  #stable: StableStorage | null = null;
  /** The commit index of the last synced batch. A crash may lose later ones. */
  #syncedCommit = 0;

  constructor(storage: StorageUnderTest) {
    this.#storage = storage;
  }

  /** Opens the storage. @throws if its contents differ from what was saved. */
  async open(): Promise<void> {
    const { stable, memory } = await this.#storage.open();
    this.#stable = stable;
    this.#compare(memory);
  }

  async close(): Promise<void> {
    const stable = this.#stable;
    this.#stable = null;
    await stable?.close();
  }

  /** Closes and reopens the storage, or crashes it if it supports that and `isCrash` is set. */
  async restart(isCrash: boolean): Promise<void> {
    if (isCrash && this.#storage.crash !== undefined) {
      this.#stable = null;
      await this.#storage.crash();
    } else {
      await this.close();
      this.#syncedCommit = this.model.hardState.commit;
    }
    await this.open();
  }

  /** Starts the next term, with a vote if `hasVoted` is set. */
  nextTerm(hasVoted: boolean): Promise<void> {
    const { term, commit } = this.model.hardState;
    return this.#save({ term: term + 1, vote: hasVoted ? memberId(term + 1) : NONE, commit }, [], null);
  }

  /** Saves entries of the current term from index `from` on, without a hard state. */
  append(
    count: number,
    options: { readonly from?: number; readonly sizeBytes?: number } = {},
  ): Promise<void> {
    const { from = this.model.lastIndex + 1, sizeBytes = 300 } = options;
    return this.#save(null, entriesAt(from, count, this.model.hardState.term, sizeBytes), null);
  }

  /** Saves only a commit index, which needs no fsync. */
  commit(commit: number): Promise<void> {
    return this.#save({ ...this.model.hardState, commit }, [], null);
  }

  /** Saves a leader's snapshot from a new term, followed by `count` entries in the same batch. */
  receiveSnapshot(index: number, count: number): Promise<void> {
    const term = this.model.hardState.term + 1;
    return this.#save(
      { term, vote: NONE, commit: index },
      entriesAt(index + 1, count, term, 300),
      snapshotAt(index, term),
    );
  }

  /** Saves a local snapshot at a committed index. */
  async takeSnapshot(index: number): Promise<void> {
    const snapshot = snapshotAt(index, this.model.term(index) ?? 0);
    await this.#stable!.saveSnapshot(snapshot);
    this.model.compact(snapshot);
  }

  async #save(
    hardState: HardState | null,
    entries: readonly Entry[],
    snapshot: Snapshot | null,
  ): Promise<void> {
    const { model } = this;
    const mustSync = entries.length > 0 || (hardState !== null && hardState.term !== model.hardState.term);
    if (snapshot !== null) model.write({ kind: "snapshot", snapshot });
    for (const entry of entries) model.write({ kind: "entry", entry });
    if (hardState !== null) model.write({ kind: "hardState", hardState });
    if (mustSync && hardState !== null) this.#syncedCommit = hardState.commit;
    await this.#stable!.save({ hardState, entries, snapshot, mustSync, mayBlock: false });
  }

  #compare(actual: MemoryStorage): void {
    const { model } = this;
    const expected = model.load();
    const { hardState } = actual.initialState();
    const { meta, data } = actual.snapshot();
    const wanted = model.snapshot;
    expectSame("the term", hardState.term, model.hardState.term);
    expectSame("the vote", hardState.vote, model.hardState.vote);
    expectSame(
      "the snapshot's index and term",
      [meta.index, meta.term],
      [wanted.meta.index, wanted.meta.term],
    );
    for (const key of ["voters", "votersOutgoing", "learners", "learnersNext", "autoLeave"] as const) {
      expectSame(`the snapshot's confState.${key}`, meta.confState[key], wanted.meta.confState[key]);
    }
    expectSameBytes("the snapshot's data", data, wanted.data);
    expectSame("the last index", actual.lastIndex(), model.lastIndex);
    const found = entriesAfter(actual, meta.index);
    for (const [i, { index, term, type, data: bytes }] of entriesAfter(expected, meta.index).entries()) {
      const entry = found[i];
      expectSame(
        `entry ${index} (index, term, type)`,
        [entry?.index, entry?.term, entry?.type],
        [index, term, type],
      );
      expectSameBytes(`the data of entry ${index}`, entry?.data ?? null, bytes);
    }
    // The node raises the commit index to the snapshot's index at startup.
    const commit = Math.max(hardState.commit, meta.index);
    const isInRange = commit >= this.#syncedCommit && commit <= model.hardState.commit;
    if (!isInRange) expectSame("the commit index", commit, model.hardState.commit);
    model.hardState = { ...model.hardState, commit };
    this.#syncedCommit = hardState.commit;
  }
}

// Every fourth entry has no data, like a new leader's first entry.
function entriesAt(from: number, count: number, term: number, sizeBytes: number): Entry[] {
  return Array.from({ length: count }, (_, i) => {
    const index = from + i;
    const data = index % 4 === 0 ? null : bytesOf(sizeBytes, index + 7 * term);
    return { index, term, type: data === null ? EntryType.Normal : ENTRY_TYPES[index % 3]!, data };
  });
}

function snapshotAt(index: number, term: number): Snapshot {
  return { meta: { index, term, confState: CONF_STATE }, data: bytesOf(1_000, index) };
}

/** Returns every byte value in turn, as a view into a larger buffer like the data that a node receives. */
function bytesOf(length: number, first: number): Uint8Array {
  return new Uint8Array(length + 2).map((_, i) => first + i).subarray(1, -1);
}

function entriesAfter(memory: MemoryStorage, index: number): readonly Entry[] {
  const entries = memory.entries(index + 1, memory.lastIndex() + 1, Number.POSITIVE_INFINITY);
  return isEntries(entries) ? entries : [];
}

function expectSame(what: string, actual: unknown, expected: unknown): void {
  const [found, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (found !== wanted) throw new Error(`after a restart, ${what} is ${found} instead of ${wanted}`);
}

// Null and empty data are equivalent.
function expectSameBytes(what: string, actual: Uint8Array | null, expected: Uint8Array | null): void {
  expectSame(`the length of ${what}`, actual?.length ?? 0, expected?.length ?? 0);
  const offset = expected?.findIndex((byte, i) => byte !== actual?.[i]) ?? -1;
  if (offset >= 0) expectSame(`byte ${offset} of ${what}`, actual?.[offset], expected?.[offset]);
}
