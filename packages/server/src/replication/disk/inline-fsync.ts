// Decides whether an fsync may block the event loop. The driver knows whether a batch has a single writer.
// This policy adds whether other clients are reading, because reads must not wait for the disk.

import type { Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";

/** A single client may read before each write, so a constant zero or one read between saves is allowed. */
const OWN_READS_MAX = 1;

/**
 * The number of consecutive saves in that pattern that indicates a single client. They take a few hundred
 * milliseconds, about as long as an occasional stall of a fast disk, which would block all other clients.
 */
const ALONE_AFTER = 1_000;

/**
 * The longest gap between the saves of a sequential writer. A later save is usually a SYNC entry, which no
 * client waits for. Fsyncing it inline would freeze an idle member on a hung disk, unable even to log a
 * warning.
 */
const PAUSE_MS = 100;

/** A `StableStorage` wrapper that allows a blocking fsync only while a single client is active. */
export class InlineFsyncPolicy implements StableStorage {
  readonly #stable: StableStorage;
  readonly #readCount: () => number;
  readonly #now: () => number;
  #readCountBefore = 0;
  #beganAtMs = Number.NEGATIVE_INFINITY;
  #ownReads = 0;
  #aloneCount = 0;

  /** `readCount` returns the number of reads served so far. `now` returns monotonic milliseconds. */
  constructor(stable: StableStorage, readCount: () => number, now: () => number) {
    this.#stable = stable;
    this.#readCount = readCount;
    this.#now = now;
  }

  save(batch: SaveBatch): Promise<void> {
    const isAlone = this.#isAlone();
    return this.#stable.save(batch.mayBlock === true && !isAlone ? { ...batch, mayBlock: false } : batch);
  }

  #isAlone(): boolean {
    const readCount = this.#readCount();
    const reads = readCount - this.#readCountBefore;
    this.#readCountBefore = readCount;
    const nowMs = this.#now();
    const isInRhythm = nowMs - this.#beganAtMs <= PAUSE_MS && reads === this.#ownReads;
    this.#beganAtMs = nowMs;
    this.#aloneCount = isInRhythm && reads <= OWN_READS_MAX ? this.#aloneCount + 1 : 0;
    this.#ownReads = reads;
    return this.#aloneCount >= ALONE_AFTER;
  }

  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#stable.saveSnapshot(snapshot);
  }

  close(): Promise<void> {
    return this.#stable.close();
  }
}
