// Since when the log waits for the disk. A sync that has ended is in a histogram; one that hangs would show nowhere.

import type { Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";

/** Stable storage that notes when its last save began. Hot path. */
export class TimedSaves implements StableStorage {
  /** In monotonic milliseconds. A snapshot of the leader may take any time, so that one counts as never begun. */
  beganAtMs: number = Number.POSITIVE_INFINITY;
  readonly #stable: StableStorage;
  readonly #now: () => number;

  constructor(stable: StableStorage, now: () => number) {
    this.#stable = stable;
    this.#now = now;
  }

  save(batch: SaveBatch): Promise<void> {
    this.beganAtMs = batch.snapshot === null ? this.#now() : Number.POSITIVE_INFINITY;
    return this.#stable.save(batch);
  }

  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#stable.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    return this.#stable.close();
  }
}
