// Which saves may keep the thread: the driver knows that a batch is lone, and this is where it is known
// whether anybody reads from this member meanwhile. Who reads must not wait for the disk.

import type { Snapshot } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";

/** A lone writer may read before each write: none or one read between two saves, always as many. */
const OWN_READS_MAX = 1;

/**
 * So many saves in that rhythm mean that nobody else reads. Some tenths of a second for a lone writer; a disk that is quick
 * on average stands still for as long now and then, and would let everybody else wait.
 */
const ALONE_AFTER = 1_000;

/**
 * Who waits for each answer writes again sooner. What comes later is most often the leader's clock, for which nobody waits: a
 * quiet member would stand still with a disk that hangs, and could not even say so.
 */
const PAUSE_MS = 100;

/** Stable storage whose lone batches are lone only while next to nobody reads. */
export class LoneSaves implements StableStorage {
  readonly #stable: StableStorage;
  readonly #readCount: () => number;
  readonly #now: () => number;
  #readCountBefore = 0;
  #beganAtMs = Number.NEGATIVE_INFINITY;
  #ownReads = 0;
  #aloneCount = 0;

  /** `readCount`: how many reads this member has answered so far; `now`: monotonic milliseconds. */
  constructor(stable: StableStorage, readCount: () => number, now: () => number) {
    this.#stable = stable;
    this.#readCount = readCount;
    this.#now = now;
  }

  save(batch: SaveBatch): Promise<void> {
    const isAlone = this.#isAlone();
    return this.#stable.save(batch.isLone && !isAlone ? { ...batch, isLone: false } : batch);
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
