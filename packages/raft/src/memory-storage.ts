// Storage backed by an array. A server keeps its uncompacted entries here and mirrors them in its WAL. Tests
// and simulations use it without a disk. Hot path.
//
//   entries:  released … | firstIndex … lastIndex
//                        ^ start                     (dummyIndex = firstIndex − 1, its term is known)

import { ENTRY_BYTES, limitSize } from "./entry-size.ts";
import { RaftError } from "./errors.ts";
import {
  COMPACTED,
  UNAVAILABLE,
  type Compacted,
  type InitialState,
  type Storage,
  type Unavailable,
} from "./storage.ts";
import {
  EMPTY_HARD_STATE,
  EMPTY_SNAPSHOT,
  EntryType,
  type ConfState,
  type Entry,
  type HardState,
  type Snapshot,
  type SnapshotSource,
} from "./types.ts";

/** A placeholder for compacted entries, so that they can be garbage collected. */
const RELEASED: Entry = Object.freeze({ term: 0, index: 0, type: EntryType.Normal, data: null });

/** Compaction copies the array only once at least this many slots have been released. */
const COPY_MIN_RELEASED_COUNT = 64;

/** An in-memory `Storage`. The application writes to it; raft only reads. */
export class MemoryStorage implements Storage {
  #hardState: HardState = EMPTY_HARD_STATE;
  #snapshot: Snapshot = EMPTY_SNAPSHOT;
  #entries: Entry[] = [];
  #start = 0;
  #dummyIndex = 0;
  #dummyTerm = 0;
  #sizeBytes = 0;

  initialState(): InitialState {
    return { hardState: this.#hardState, confState: this.#snapshot.meta.confState };
  }

  firstIndex(): number {
    return this.#dummyIndex + 1;
  }

  lastIndex(): number {
    return this.#dummyIndex + this.#entries.length - this.#start;
  }

  term(index: number): number | Compacted | Unavailable {
    if (index < this.#dummyIndex) return COMPACTED;
    if (index === this.#dummyIndex) return this.#dummyTerm;
    if (index > this.lastIndex()) return UNAVAILABLE;
    return this.#entries[this.#position(index)]!.term;
  }

  /** @throws {RaftError} E_UNAVAILABLE if `hi` is above lastIndex + 1. */
  entries(lo: number, hi: number, maxSizeBytes: number): readonly Entry[] | Compacted | Unavailable {
    if (lo <= this.#dummyIndex) return COMPACTED;
    if (hi > this.lastIndex() + 1) {
      throw new RaftError(
        "E_UNAVAILABLE",
        `entries up to ${hi} are unavailable, the last is ${this.lastIndex()}`,
      );
    }
    const from = this.#position(lo);
    return this.#entries.slice(from, limitSize(this.#entries, from, this.#position(hi), maxSizeBytes));
  }

  snapshot(): Snapshot {
    return this.#snapshot;
  }

  /**
   * Returns the lowest index such that the entries after it, through `index`, use at most `maxSizeBytes` of
   * memory. Each entry counts as its data plus a fixed overhead.
   */
  startOfLast(maxSizeBytes: number, index: number): number {
    let start = Math.min(index, this.lastIndex());
    let sizeBytes = 0;
    for (; start > this.#dummyIndex; start--) {
      sizeBytes += ENTRY_BYTES + (this.#entries[this.#position(start)]!.data?.length ?? 0);
      if (sizeBytes > maxSizeBytes) break;
    }
    return start;
  }

  /** Returns the memory of all entries, counted as in `startOfLast`. */
  sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Sets the term, vote and commit index. The object is not copied. */
  setHardState(hardState: HardState): void {
    this.#hardState = hardState;
  }

  /**
   * Replaces the contents with a received snapshot.
   *
   * @throws {RaftError} E_SNAP_OUT_OF_DATE if it is not newer than the current snapshot.
   */
  applySnapshot(snapshot: Snapshot): void {
    this.#assertNewer(snapshot.meta.index);
    this.#snapshot = snapshot;
    this.#entries = [];
    this.#start = 0;
    this.#dummyIndex = snapshot.meta.index;
    this.#dummyTerm = snapshot.meta.term;
    this.#sizeBytes = 0;
  }

  /**
   * Records a snapshot of the local state machine at `index`. Call `compact` to discard the entries that it
   * covers.
   *
   * `confState` is the configuration at `index`. Pass null to keep the previous snapshot's configuration.
   *
   * @throws {RaftError} E_SNAP_OUT_OF_DATE if a snapshot at or above `index` exists, or E_UNAVAILABLE if
   *   there is no such entry.
   */
  createSnapshot(index: number, confState: ConfState | null, data: Uint8Array | null): Snapshot {
    this.#assertNewer(index);
    const term = this.term(index);
    if (typeof term !== "number") {
      throw new RaftError("E_UNAVAILABLE", `no snapshot at ${index}, the last entry is ${this.lastIndex()}`);
    }
    const meta = { index, term, confState: confState ?? this.#snapshot.meta.confState };
    this.#snapshot = { meta, data };
    return this.#snapshot;
  }

  /** Releases the snapshot's in-memory data. From now on it is read from `source`. */
  releaseState(source: SnapshotSource): void {
    this.#snapshot = { meta: this.#snapshot.meta, data: null, source };
  }

  /** Overwrites the snapshot's configuration. Use this to repair one that is known to be wrong. */
  correctConfState(confState: ConfState): void {
    this.#snapshot = { ...this.#snapshot, meta: { ...this.#snapshot.meta, confState } };
  }

  /**
   * Discards the entries through `index`, but remembers that entry's term. Takes amortized constant time per
   * entry.
   *
   * @returns COMPACTED if the entries were already discarded, otherwise null.
   * @throws {RaftError} E_UNAVAILABLE if there is no such entry.
   */
  compact(index: number): Compacted | null {
    if (index <= this.#dummyIndex) return COMPACTED;
    if (index > this.lastIndex()) {
      throw new RaftError(
        "E_UNAVAILABLE",
        `cannot compact to ${index}, the last entry is ${this.lastIndex()}`,
      );
    }
    const end = this.#position(index) + 1;
    this.#dummyTerm = this.#entries[end - 1]!.term;
    this.#dummyIndex = index;
    this.#sizeBytes -= memoryBytes(this.#entries, this.#start, end);
    this.#entries.fill(RELEASED, this.#start, end);
    this.#start = end;
    if (end >= COPY_MIN_RELEASED_COUNT && end * 2 >= this.#entries.length) {
      this.#entries = this.#entries.slice(end);
      this.#start = 0;
    }
    return null;
  }

  /**
   * Appends consecutive entries, replacing any entries at or above their first index. Entries that were
   * already compacted are skipped.
   *
   * @throws {RaftError} E_UNAVAILABLE if the entries would leave a gap.
   */
  append(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const first = entries[0]!.index;
    if (first + entries.length - 1 <= this.#dummyIndex) return;
    if (first > this.lastIndex() + 1) {
      throw new RaftError(
        "E_UNAVAILABLE",
        `entry ${first} leaves a gap after the last one, ${this.lastIndex()}`,
      );
    }
    const skipped = Math.max(0, this.#dummyIndex + 1 - first);
    this.#sizeBytes -= memoryBytes(this.#entries, this.#position(first + skipped), this.#entries.length);
    this.#sizeBytes += memoryBytes(entries, skipped, entries.length);
    this.#entries.length = this.#position(first + skipped);
    for (let i = skipped; i < entries.length; i++) this.#entries.push(entries[i]!);
  }

  #position(index: number): number {
    return this.#start + index - this.#dummyIndex - 1;
  }

  #assertNewer(index: number): void {
    const own = this.#snapshot.meta.index;
    if (index > own) return;
    throw new RaftError("E_SNAP_OUT_OF_DATE", `a snapshot at ${own} exists, one at ${index} is out of date`);
  }
}

function memoryBytes(entries: readonly Entry[], start: number, end: number): number {
  let sizeBytes = 0;
  for (let i = start; i < end; i++) sizeBytes += ENTRY_BYTES + (entries[i]!.data?.length ?? 0);
  return sizeBytes;
}
