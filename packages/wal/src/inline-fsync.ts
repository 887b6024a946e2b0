// Decides whether an fsync runs inline, on the event loop. Using the thread pool wakes two sleeping threads,
// which adds about a third to the fsync latency of a single writer on an idle machine. An inline fsync blocks
// all other work, so it is used only after a run of unbatched saves on a fast disk. The save's write then
// runs inline too.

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

/**
 * How soon after an inline fsync a save without an fsync is written inline too. That save is the single writer's commit
 * index, for which the next entry would otherwise wait in the thread pool.
 */
const COMMIT_WITHIN_MS = 5;

/** Runs and times the fsyncs of a WAL, both for metrics and to decide whether the next one runs inline. */
export class FsyncTimer {
  readonly #now: () => number;
  readonly #onFsync: WalOptions["onFsync"];
  #unbatchedCount = 0;
  #averageMs = UNKNOWN_MS;
  #inlineEndMs = Number.NEGATIVE_INFINITY;

  constructor({ now, onFsync }: Pick<WalOptions, "now" | "onFsync">) {
    this.#now = now ?? (() => performance.now());
    this.#onFsync = onFsync;
  }

  /** Registers a save and reports whether its fsync should run inline. */
  shouldWait(mayBlock: boolean): boolean {
    const shouldWait =
      mayBlock && this.#unbatchedCount >= UNBATCHED_STREAK && this.#averageMs <= FAST_FSYNC_MS;
    this.#inlineEndMs = Number.NEGATIVE_INFINITY;
    this.#unbatchedCount = mayBlock ? this.#unbatchedCount + 1 : 0;
    return shouldWait;
  }

  /** Reports whether a save without an fsync should be written inline. */
  followsInline(): boolean {
    return this.#now() - this.#inlineEndMs < COMMIT_WITHIN_MS;
  }

  /** Fsyncs `file`. If `bytes` is given, it is appended first, and the duration includes its write. */
  async run(file: SegmentFile, bytes?: Uint8Array): Promise<void> {
    const startMs = this.#now();
    await (bytes === undefined ? file.datasync() : file.appendDurably(bytes));
    this.#record(this.#now() - startMs);
  }

  /** Like `run`, but blocks the event loop. */
  runInline(file: SegmentFile, bytes: Uint8Array): void {
    const startMs = this.#now();
    file.appendSync(bytes);
    file.datasyncSync();
    this.#inlineEndMs = this.#now();
    this.#record(this.#inlineEndMs - startMs);
  }

  #record(durationMs: number): void {
    this.#averageMs += (durationMs - this.#averageMs) * SAMPLE_WEIGHT;
    this.#onFsync?.(durationMs);
  }
}
