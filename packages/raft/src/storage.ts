// The interface through which raft reads stable state. Expected conditions (compacted, unavailable,
// temporarily unavailable) are returned as sentinel values. Any exception is fatal to the node.

import type { ConfState, Entry, HardState, Snapshot } from "./types.ts";

/** Returned for an index that has been compacted. */
export const COMPACTED: Compacted = Object.freeze({ reason: "compacted" });
/** The type of `COMPACTED`: a snapshot covers the requested entries. */
export type Compacted = { readonly reason: "compacted" };

/** Returned for an index beyond the last entry. */
export const UNAVAILABLE: Unavailable = Object.freeze({ reason: "unavailable" });
/** The type of `UNAVAILABLE`: the requested entries do not exist yet. */
export type Unavailable = { readonly reason: "unavailable" };

/** Returned by `snapshot` while a snapshot is being prepared. Raft retries later. */
export const TEMPORARILY_UNAVAILABLE: TemporarilyUnavailable = Object.freeze({
  reason: "temporarily unavailable",
});
/** The type of `TEMPORARILY_UNAVAILABLE`. */
export type TemporarilyUnavailable = { readonly reason: "temporarily unavailable" };

/** The state that a node starts from. `confState` is the snapshot's configuration, not the last entry's. */
export interface InitialState {
  readonly hardState: HardState;
  readonly confState: ConfState;
}

/**
 * One node's stable entries, hard state and snapshot.
 *
 * All methods are synchronous, so a disk-based implementation must keep whatever raft may request in memory.
 * It must not modify an array after returning it.
 */
export interface Storage {
  /** Returns the last saved state. Raft reads it only at startup. */
  initialState(): InitialState;
  /**
   * Returns the first index available from `entries`. The term of the preceding entry must also be available.
   */
  firstIndex(): number;
  /** Returns the index of the last entry, or the snapshot's index if no entry follows it. */
  lastIndex(): number;
  /** Returns the term of entry `index`. Valid from firstIndex − 1 through lastIndex. */
  term(index: number): number | Compacted | Unavailable;
  /** Returns a prefix of [lo, hi) of at most `maxSizeBytes` encoded bytes, but at least one entry. */
  entries(lo: number, hi: number, maxSizeBytes: number): readonly Entry[] | Compacted | Unavailable;
  /** Returns the most recent snapshot. Its index may be 0 only if the log has never been compacted. */
  snapshot(): Snapshot | TemporarilyUnavailable;
}
