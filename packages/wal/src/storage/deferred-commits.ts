// Lets a busy member write a commit index together with its next entries. Every other save is only a commit index, and
// its trip to the thread pool would delay the next entries.
//
// A commit index is never fsynced, and after a crash the member learns it again from a quorum.

import type { SaveBatch } from "@kv/raft/node";
import { IdleTimeout, type IdleClock } from "@kv/shared/idle-timeout";
import type { SaveOptions } from "../options.ts";

/** How long a commit index waits for the next save. */
const DEFER_MS = 10;

/** A longer gap between saves ends a busy period. */
const PAUSE_MS = 100;

/**
 * The number of saves without such a gap that makes a member busy. After a short burst, deferring would gain little. A
 * save counts once for each entry, because a member with many writers or watchers has few saves per second.
 */
const BUSY_AFTER = 100;

/** Decides which saves the WAL may defer. */
export class DeferredCommits {
  readonly #clock: IdleClock;
  #lastSaveMs = Number.NEGATIVE_INFINITY;
  #busyCount = 0;
  /** Writes the deferred save. It is null if a later write has included that save. */
  #flush: (() => void) | null = null;
  /** Consecutive saves share it, because a timer for each costs 1% of a write. Invariant: it is set while `#flush` is. */
  #timeout: IdleTimeout | null = null;

  constructor(clock: IdleClock) {
    this.#clock = clock;
  }

  /** Registers a save, and returns the batch to pass to the storage. */
  prepare(batch: SaveBatch): SaveBatch & SaveOptions {
    const nowMs = this.#clock.now();
    if (nowMs - this.#lastSaveMs > PAUSE_MS) this.#busyCount = 0;
    const isBusy = this.#busyCount >= BUSY_AFTER;
    this.#busyCount += Math.max(1, batch.entries.length);
    this.#lastSaveMs = nowMs;
    if (batch.mustSync || !isBusy) return batch;
    const { hardState, entries, snapshot } = batch;
    return { hardState, entries, snapshot, mustSync: false, flushLater: this.#flushLater };
  }

  readonly #flushLater = (flush: () => void): (() => void) => {
    this.#flush = flush;
    this.#timeout?.touch();
    this.#timeout ??= new IdleTimeout(this.#clock, DEFER_MS, this.#onTimeout);
    return this.#cancelFlush;
  };

  readonly #cancelFlush = (): void => {
    this.#flush = null;
  };

  readonly #onTimeout = (): void => {
    const flush = this.#flush;
    this.#flush = this.#timeout = null;
    flush?.();
  };
}
