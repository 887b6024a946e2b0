// The part of the log that is not in storage yet: a snapshot, entries, or both.
//
//   storage … | offset … being written … | offsetInProgress … lastIndex
//
// If `offset` is at or below storage's last index, the next write truncates storage.

import { assert } from "./assert.ts";
import { NO_ENTRIES } from "./message.ts";
import { pushed } from "./push.ts";
import type { Entry, Snapshot } from "./types.ts";

/** Holds the entries and snapshot that have not been persisted yet. */
export class UnstableLog {
  snapshot: Snapshot | null = null;
  snapshotInProgress: boolean = false;
  /** The index of the first unstable entry. */
  offset: number;
  /** The index of the first entry that has not been included in a Ready yet. */
  offsetInProgress: number;
  // Callers that keep entries get a copy, because this array is modified in place.
  #entries: Entry[] = [];

  constructor(offset: number) {
    this.offset = offset;
    this.offsetInProgress = offset;
  }

  get length(): number {
    return this.#entries.length;
  }

  /** Returns the log's first index if there is an unstable snapshot, and 0 otherwise. */
  maybeFirstIndex(): number {
    return this.snapshot === null ? 0 : this.snapshot.meta.index + 1;
  }

  /** Returns the log's last index if there is an unstable entry or snapshot, and −1 otherwise. */
  maybeLastIndex(): number {
    if (this.#entries.length > 0) return this.offset + this.#entries.length - 1;
    return this.snapshot === null ? -1 : this.snapshot.meta.index;
  }

  /** Returns the term of entry `index`, or −1 if the unstable part does not cover it. */
  maybeTerm(index: number): number {
    if (index < this.offset) {
      const meta = this.snapshot?.meta;
      return meta !== undefined && meta.index === index ? meta.term : -1;
    }
    const position = index - this.offset;
    return position < this.#entries.length ? this.#entries[position]!.term : -1;
  }

  hasNextEntries(): boolean {
    return this.offsetInProgress < this.offset + this.#entries.length;
  }

  /** Returns a copy of the entries that have not been included in a Ready yet. */
  nextEntries(): readonly Entry[] {
    if (!this.hasNextEntries()) return NO_ENTRIES;
    return this.#entries.slice(this.offsetInProgress - this.offset);
  }

  /** Returns the snapshot, unless a Ready has already included it. */
  nextSnapshot(): Snapshot | null {
    return this.snapshotInProgress ? null : this.snapshot;
  }

  /** Marks all entries and the snapshot as being written. */
  acceptInProgress(): void {
    if (this.#entries.length > 0) this.offsetInProgress = this.offset + this.#entries.length;
    if (this.snapshot !== null) this.snapshotInProgress = true;
  }

  /**
   * Drops the entries through `index`, which are now in storage.
   *
   * Does nothing if the entry at `index` no longer has `term`: it was overwritten during the write, and its
   * replacement is not stable.
   */
  stableTo(index: number, term: number): void {
    if (index < this.offset || this.maybeTerm(index) !== term) return;
    const count = index + 1 - this.offset;
    // Avoid `copyWithin`, which moves the remaining elements one by one. After a slow write, thousands of
    // entries are dropped in thousands of calls.
    this.#entries.splice(0, count);
    this.offset = index + 1;
    this.offsetInProgress = Math.max(this.offsetInProgress, this.offset);
  }

  /** Drops the snapshot if its index is `index`. */
  stableSnapTo(index: number): void {
    if (this.snapshot === null || this.snapshot.meta.index !== index) return;
    this.snapshot = null;
    this.snapshotInProgress = false;
  }

  /** Replaces all unstable state with a received snapshot. */
  restore(snapshot: Snapshot): void {
    this.offset = snapshot.meta.index + 1;
    this.offsetInProgress = this.offset;
    this.#entries = [];
    this.snapshot = snapshot;
    this.snapshotInProgress = false;
  }

  /** Appends `entries` from position `start`, replacing any entries at or above the first appended index. */
  truncateAndAppend(entries: readonly Entry[], start: number = 0): void {
    const from = entries[start]!.index;
    assert(from <= this.offset + this.#entries.length, "unstable entries have no gaps");
    if (from <= this.offset) {
      this.#entries.length = 0;
      this.offset = from;
      this.offsetInProgress = from;
    } else if (from < this.offset + this.#entries.length) {
      this.#entries.length = from - this.offset;
      this.offsetInProgress = Math.min(this.offsetInProgress, from);
    }
    for (let i = start; i < entries.length; i++) this.#entries = pushed(this.#entries, entries[i]!);
  }

  /** Returns the internal array without copying it. The caller must not retain it. */
  peek(): readonly Entry[] {
    return this.#entries;
  }
}
