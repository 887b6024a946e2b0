// Measures how long the current WAL write has been running. The fsync histogram shows only writes that finish.

import type { Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";

/** Stable storage that records when each save starts. */
export class TimedSaves implements StableStorage {
  readonly #stable: StableStorage;
  readonly #now: () => number;
  readonly #isSaving: () => boolean;
  #startMs = Number.POSITIVE_INFINITY;

  /** `now` returns monotonic milliseconds. */
  constructor(stable: StableStorage, now: () => number, isSaving: () => boolean) {
    this.#stable = stable;
    this.#now = now;
    this.#isSaving = isSaving;
  }

  /** The age of the current save. 0 if there is none, or if it writes a snapshot, which may take any time. */
  get waitMs(): number {
    return this.#isSaving() ? Math.max(0, this.#now() - this.#startMs) : 0;
  }

  save(batch: SaveBatch): Promise<void> {
    this.#startMs = batch.snapshot === null ? this.#now() : Number.POSITIVE_INFINITY;
    return this.#stable.save(batch);
  }

  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#stable.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    return this.#stable.close();
  }
}
