// Decides whether an fsync runs inline, on the event loop. Using the thread pool wakes two sleeping threads,
// which adds about a third to the fsync latency of a single writer on an idle machine. An inline fsync blocks
// all other work, so it is used only after a run of unbatched saves on a fast disk.

import type { WalOptions } from "./options.ts";
import type { SegmentFile } from "./segment-file.ts";

/**
 * The highest average latency that allows an inline fsync. The event loop must not stall for more than a few
 * ms.
 */
const FAST_FSYNC_MS = 1;

/**
 * The weight of the latest sample in the moving average. One 20 ms outlier disables inline fsync for about 12
 * saves.
 */
const SAMPLE_WEIGHT = 1 / 16;

/** The initial average. A disk needs a few dozen fast fsyncs to bring it below the threshold. */
const UNKNOWN_MS = 10;

/** The number of consecutive unbatched saves that distinguishes a single writer from the start of a burst. */
const UNBATCHED_STREAK = 8;

/** Runs and times the fsyncs of a WAL, both for metrics and to decide whether the next one runs inline. */
export class FsyncTimer {
  readonly #now: () => number;
  readonly #onFsync: WalOptions["onFsync"];
  #unbatchedCount = 0;
  #averageMs = UNKNOWN_MS;

  constructor({ now, onFsync }: Pick<WalOptions, "now" | "onFsync">) {
    this.#now = now ?? (() => performance.now());
    this.#onFsync = onFsync;
  }

  /** Registers a save and reports whether its fsync should run inline. */
  shouldWait(mayBlock: boolean): boolean {
    const shouldWait =
      mayBlock && this.#unbatchedCount >= UNBATCHED_STREAK && this.#averageMs <= FAST_FSYNC_MS;
    this.#unbatchedCount = mayBlock ? this.#unbatchedCount + 1 : 0;
    return shouldWait;
  }

  async run(file: SegmentFile): Promise<void> {
    const startMs = this.#now();
    await file.datasync();
    this.#record(this.#now() - startMs);
  }

  runInline(file: SegmentFile): void {
    const startMs = this.#now();
    file.datasyncSync();
    this.#record(this.#now() - startMs);
  }

  #record(durationMs: number): void {
    this.#averageMs += (durationMs - this.#averageMs) * SAMPLE_WEIGHT;
    this.#onFsync?.(durationMs);
  }
}
