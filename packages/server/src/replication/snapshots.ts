// Takes periodic snapshots, so that the raft log can be compacted and restarts are fast. The store is frozen
// instantly and encoded incrementally while entries continue to be applied.

import type { Logger } from "@kv/http";
import { RaftError, type ConfState, type Entry } from "@kv/raft";
import { isSnapshotDue } from "@kv/raft/internal";
import type { FrozenStore } from "@kv/store";
import { CATCH_UP } from "../config/config.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";

/** The longest snapshot interval of a small state, as a multiple of `snapshotCount`. */
const MAX_STRETCH = 10;

/**
 * A state above `minBytes` also waits until the new entries take `logRatio` of its size. Snapshots then write at most
 * four bytes per byte of raft log, however large the state is, and a restart replays a proportional amount.
 */
const LARGE_STATE = { minBytes: 32 * 1024 * 1024, logRatio: 0.25 };

/**
 * Each event of the change log beyond `minEvents` postpones the snapshot by `entriesPerEvent`. Writing an event takes 2 µs
 * and a small put 15 µs, so writing the default log after every 10,000 entries would double the cost of a put.
 */
const LONG_LOG = { minEvents: 16_384, entriesPerEvent: 2 };

/** Fractions of the raft log's memory limit: entries kept for slow followers, and entries that trigger a snapshot. */
const KEPT_RATIO = 0.25;
const TRIGGER_RATIO = 0.5;

/** The memory of an entry without its payload. */
const ENTRY_BYTES = 256;

/** Smaller entries are never delayed, so that reads, TTL refreshes and expiry continue during a slow snapshot. */
const DELAYED_BYTES = 1_024;

/**
 * A snapshot starts throttled: it sleeps after each short stretch of work, so that requests wait neither for the event
 * loop nor for a CPU. It continues at full speed after `maxMs`, or once the new entries reach `maxLogBytes` or
 * `maxIntervalShare` of the snapshot interval.
 */
const THROTTLE = { workMs: 0.2, sleepMs: 2, maxMs: 2_000, maxLogBytes: 256 * 1024, maxIntervalShare: 0.25 };

/**
 * All members reach the same index together. They start this far apart, so that a quorum stays undisturbed. Three
 * members that encode together on two cores delay writes by about 30 ms.
 */
const STAGGER = { stepMs: 250, pollMs: 20 };

export interface SnapshotsDeps {
  /** A small store is snapshotted once more than this many entries were applied since the last snapshot. */
  readonly snapshotCount: number;
  /** The number of entries to keep for slow followers. Default: `CATCH_UP.keepEntries`. */
  readonly catchUpEntries?: number | undefined;
  /** The memory that the raft log may use. */
  readonly logLimitBytes: () => number;
  /** The limit of `FrozenStore.retainedBytes`. */
  readonly retainedLimitBytes: () => number;
  readonly logger: Logger;
  readonly freeze: () => FrozenStore;
  /** The number of events that a snapshot would have from the change log. Default: 0. */
  readonly savedEventCount?: () => number;
  /** The applied feature level. Raising it triggers a snapshot, which older programs cannot load. */
  readonly featureLevel?: () => number;
  /** The configuration as of the applied index. */
  readonly confState: () => ConfState;
  /** Writes the snapshot as it is encoded, and compacts the raft log that it covers. */
  readonly save: (
    index: number,
    confState: ConfState,
    state: AsyncIterable<Uint8Array>,
    keep: typeof CATCH_UP,
  ) => Promise<void>;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Yields to the event loop. */
  readonly yieldLoop: () => Promise<void>;
  /** Resolves after a delay. If omitted, snapshots are not throttled. */
  readonly sleep?: (delayMs: number) => Promise<void>;
  /** The position of this member in the member list, which delays its throttled snapshots. Default: 0. */
  readonly position?: () => number;
  /** Called if a snapshot cannot be encoded or saved, which is fatal. */
  readonly onFatal: (error: unknown) => void;
}

/** Decides when to take a snapshot, and takes at most one at a time. */
export class Snapshots {
  readonly encodeDurations: DurationHistogram = slowHistogram();
  /** The time from freezing the store to a durable file. `encodeDurations` is the part without disk I/O. */
  readonly saveDurations: DurationHistogram = slowHistogram();
  readonly #deps: SnapshotsDeps;
  #lastIndex: number;
  /** The payload size of the entries applied since the last snapshot. */
  #logBytes = 0;
  /** The memory of the entries that the snapshot in progress will release. */
  #coveredBytes = 0;
  #stateBytes: number;
  /** The feature level of the last snapshot. */
  #featureLevel: number;
  #taking: Promise<void> | null = null;
  /** The view of the snapshot in progress. */
  #frozen: FrozenStore | null = null;
  #throttledUntilMs = Number.NEGATIVE_INFINITY;

  /**
   * `lastIndex` and `stateBytes` describe the snapshot that the member started from, and are 0 without one.
   */
  constructor(deps: SnapshotsDeps, lastIndex: number, stateBytes: number) {
    this.#deps = deps;
    this.#lastIndex = lastIndex;
    this.#stateBytes = stateBytes;
    this.#featureLevel = this.#appliedLevel;
  }

  /** Counts applied entries and returns the size of their payloads. Call it with all entries, before `applied`. */
  logged(entries: readonly Entry[]): number {
    let sizeBytes = 0;
    for (let i = 0; i < entries.length; i++) sizeBytes += entries[i]!.data?.length ?? 0;
    this.#logBytes += sizeBytes;
    return sizeBytes;
  }

  /**
   * Whether a new entry of this size must wait for the snapshot in progress, because the raft log or the stale data
   * that the snapshot keeps alive is at its memory limit.
   */
  mustDelay(sizeBytes: number): boolean {
    if (this.#frozen === null || sizeBytes < DELAYED_BYTES) return false;
    if (this.#frozen.retainedBytes > this.#deps.retainedLimitBytes()) return true;
    return this.#coveredBytes + this.#logBytes > this.#deps.logLimitBytes() * (1 - KEPT_RATIO);
  }

  /** Whether large entries must wait for the snapshot in progress. */
  get isDelaying(): boolean {
    return this.mustDelay(DELAYED_BYTES);
  }

  /** Whether `mustDelay` holds for any of the entries in an append from the leader. */
  mustDelayEntries(entries: readonly Entry[]): boolean {
    return this.#taking !== null && entries.some(({ data }) => this.mustDelay(data?.length ?? 0));
  }

  /** Starts a snapshot if one is due. Call it with the last index after applying entries. */
  applied(index: number): void {
    if (index - this.#lastIndex > this.#deps.snapshotCount * THROTTLE.maxIntervalShare)
      this.#throttledUntilMs = Number.NEGATIVE_INFINITY;
    if (this.#taking === null && this.#isDue(index))
      this.#start(index, this.#appliedLevel > this.#featureLevel);
  }

  /** Starts a snapshot at the applied index because the last one is unreadable, or hurries the one in progress. */
  replace(index: number): void {
    if (this.#taking === null) this.#start(index, true);
    else this.#throttledUntilMs = Number.NEGATIVE_INFINITY;
  }

  #start(index: number, isUrgent: boolean): void {
    this.#deps.logger.info("start to snapshot", { applied: index, lastSnapshot: this.#lastIndex });
    this.#coveredBytes = this.#memoryBytes(index);
    this.#lastIndex = index;
    this.#throttledUntilMs = this.#deps.now() + (isUrgent ? 0 : THROTTLE.maxMs);
    this.#featureLevel = this.#appliedLevel;
    this.#logBytes = 0;
    const confState = this.#deps.confState();
    this.#frozen = this.#deps.freeze();
    this.#taking = this.#take(index, confState, this.#frozen)
      .catch(this.#deps.onFatal)
      .finally(() => {
        this.#taking = null;
        this.#frozen = null;
      });
  }

  /** Records a snapshot from the leader, which postpones the next local one. */
  received(index: number, stateBytes: number): void {
    this.#deps.logger.info("recovered store from a snapshot of the leader", { raftIndex: index });
    this.#lastIndex = Math.max(this.#lastIndex, index);
    this.#stateBytes = stateBytes;
    this.#featureLevel = this.#appliedLevel;
    this.#logBytes = 0;
  }

  /** Finishes the snapshot in progress at full speed, if there is one. */
  async settle(): Promise<void> {
    this.#throttledUntilMs = Number.NEGATIVE_INFINITY;
    await this.#taking;
  }

  get #isThrottled(): boolean {
    const { now, sleep } = this.#deps;
    if (sleep === undefined || this.isDelaying) return false;
    return now() < this.#throttledUntilMs && this.#logBytes < THROTTLE.maxLogBytes;
  }

  get #appliedLevel(): number {
    return this.#deps.featureLevel?.() ?? 0;
  }

  /** Returns the memory of the entries from the last snapshot through `index`. */
  #memoryBytes(index: number): number {
    return this.#logBytes + ENTRY_BYTES * (index - this.#lastIndex);
  }

  #isDue(index: number): boolean {
    const { snapshotCount, logLimitBytes } = this.#deps;
    if (this.#appliedLevel > this.#featureLevel) return true;
    const entryCount = index - this.#lastIndex;
    const maxMemoryBytes = logLimitBytes() * TRIGGER_RATIO;
    const minMemoryBytes = Math.min(this.#stateBytes * LARGE_STATE.logRatio, maxMemoryBytes);
    if (this.#stateBytes > LARGE_STATE.minBytes && this.#memoryBytes(index) <= minMemoryBytes) return false;
    if (entryCount > snapshotCount * MAX_STRETCH) return true;
    const excessEvents = (this.#deps.savedEventCount?.() ?? 0) - LONG_LOG.minEvents;
    return isSnapshotDue({
      entryCount,
      logBytes: this.#logBytes,
      stateBytes: this.#stateBytes,
      minEntries: Math.max(snapshotCount + 1, excessEvents * LONG_LOG.entriesPerEvent),
      maxMemoryBytes,
    });
  }

  async #take(index: number, confState: ConfState, frozen: FrozenStore): Promise<void> {
    const startMs = this.#deps.now();
    let sizeBytes = 0;
    const encode = async function* (this: Snapshots): AsyncGenerator<Uint8Array> {
      let encodeMs = 0;
      let resumedMs = this.#deps.now();
      const pause = async (): Promise<void> => {
        const { now, sleep, yieldLoop } = this.#deps;
        frozen.hasShortSlices &&= this.#isThrottled;
        if (!frozen.hasShortSlices || now() - resumedMs < THROTTLE.workMs) return yieldLoop();
        encodeMs += now() - resumedMs;
        await sleep?.(THROTTLE.sleepMs);
        resumedMs = now();
      };
      frozen.hasShortSlices = this.#isThrottled;
      for await (const chunk of frozen.encode({ pause, reuseBuffer: true })) {
        encodeMs += this.#deps.now() - resumedMs;
        sizeBytes += chunk.length;
        yield chunk;
        resumedMs = this.#deps.now();
      }
      this.encodeDurations.observe(encodeMs / 1_000);
    };
    try {
      // The store was frozen during an apply, and the node accepts a snapshot only after that has finished.
      await this.#deps.yieldLoop();
      const dueMs = startMs + STAGGER.stepMs * (this.#deps.position?.() ?? 0);
      while (this.#isThrottled && this.#deps.now() < dueMs) await this.#deps.sleep?.(STAGGER.pollMs);
      const keepBytes = Math.min(CATCH_UP.keepBytes, this.#deps.logLimitBytes() * KEPT_RATIO);
      const keepEntries = this.#deps.catchUpEntries ?? CATCH_UP.keepEntries;
      const save = (): Promise<void> =>
        this.#deps.save(index, confState, encode.call(this), { keepEntries, keepBytes });
      // Meanwhile the node may have started to restore a snapshot from the leader.
      while (await isBusy(save())) await (this.#deps.sleep?.(STAGGER.pollMs) ?? this.#deps.yieldLoop());
    } catch (error) {
      if (!isSuperfluous(error)) throw error;
      this.#deps.logger.info("dropped a snapshot", { raftIndex: index, reason: error.code });
      return;
    } finally {
      frozen.close();
    }
    this.#stateBytes = sizeBytes;
    this.saveDurations.observe((this.#deps.now() - startMs) / 1_000);
    this.#deps.logger.info("saved snapshot", { raftIndex: index, sizeBytes });
  }
}

/** Awaits a save, and reports whether the node has rejected it as busy, which it does before it reads the state. */
async function isBusy(saving: Promise<void>): Promise<boolean> {
  try {
    await saving;
    return false;
  } catch (error) {
    if (error instanceof RaftError && error.code === "E_BUSY") return true;
    throw error;
  }
}

/** Whether a newer snapshot has arrived from the leader, or the member is stopping. */
function isSuperfluous(error: unknown): error is RaftError {
  return error instanceof RaftError && (error.code === "E_SNAP_OUT_OF_DATE" || error.code === "E_STOPPED");
}
