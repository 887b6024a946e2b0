// The durable state of a simulated disk: a snapshot, the entries after it, and a hard state.

import { MemoryStorage } from "../memory-storage.ts";
import { EMPTY_HARD_STATE, EMPTY_SNAPSHOT, type Entry, type HardState, type Snapshot } from "../types.ts";

/** One WAL record. A batch writes its records in the same order as etcd. */
export type DiskRecord =
  | { readonly kind: "snapshot"; readonly snapshot: Snapshot }
  | { readonly kind: "entry"; readonly entry: Entry }
  | { readonly kind: "hardState"; readonly hardState: HardState };

/** The data that survives a power failure. */
export class DiskImage {
  hardState: HardState = EMPTY_HARD_STATE;
  snapshot: Snapshot = EMPTY_SNAPSHOT;
  #entries: Entry[] = [];

  get lastIndex(): number {
    return this.snapshot.meta.index + this.#entries.length;
  }

  get isEmpty(): boolean {
    return this.lastIndex === 0 && this.hardState.term === 0;
  }

  /**
   * Returns an entry's term, or null past the end of the log. Compacted entries report the snapshot's term.
   */
  term(index: number): number | null {
    const { index: base, term } = this.snapshot.meta;
    if (index <= base) return term;
    return this.#entries[index - base - 1]?.term ?? null;
  }

  /** Whether the log or the snapshot includes the entry with this index and term. */
  has(index: number, term: number): boolean {
    return index <= this.snapshot.meta.index || this.term(index) === term;
  }

  write(record: DiskRecord): void {
    switch (record.kind) {
      case "snapshot":
        this.snapshot = record.snapshot;
        this.#entries = [];
        return;
      case "entry":
        this.#writeEntry(record.entry);
        return;
      case "hardState":
        this.hardState = record.hardState;
    }
  }

  /** Stores a local snapshot and keeps the entries after it. */
  compact(snapshot: Snapshot): void {
    const covered = snapshot.meta.index - this.snapshot.meta.index;
    if (covered <= 0) return;
    this.#entries = this.#entries.slice(covered);
    this.snapshot = snapshot;
  }

  /** Returns the storage that a restarting node would load. */
  load(): MemoryStorage {
    const memory = new MemoryStorage();
    if (this.snapshot.meta.index > 0) memory.applySnapshot(this.snapshot);
    const { index } = this.snapshot.meta;
    memory.setHardState({ ...this.hardState, commit: Math.max(this.hardState.commit, index) });
    memory.append(this.#entries);
    return memory;
  }

  #writeEntry(entry: Entry): void {
    const offset = entry.index - this.snapshot.meta.index - 1;
    if (offset < 0) return;
    this.#entries.length = Math.min(this.#entries.length, offset);
    this.#entries.push(entry);
  }
}
