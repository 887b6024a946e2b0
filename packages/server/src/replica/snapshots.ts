// Each member takes snapshots of its own accord, so that its log can be cut and a restart is short.
// The store is frozen in an instant and encoded in slices,
// while entries go on being applied.

import { RaftError, type ConfState, type Entry } from "@kv/raft";
import type { FrozenStore } from "@kv/store";
import { SNAPSHOT_LOG_BYTES } from "../config.ts";
import type { Logger } from "../logger.ts";
import { slowHistogram, type DurationHistogram } from "../stats/metrics.ts";

/**
 * A state is written again when an entry has come for each so many bytes of it. Writing 2 KiB takes the processor about as
 * long as reading two entries at a start, and keeps the disk busy for those that write meanwhile.
 */
const STATE_BYTES_PER_ENTRY = 2_048;

/** The log never gets longer than so many times `snapshotCount` for it. */
const MAX_STRETCH = 10;

export interface SnapshotsDeps {
  /** Applied entries between two snapshots of a small state: one is taken when more than this many have been applied. */
  readonly snapshotCount: number;
  readonly logger: Logger;
  readonly freeze: () => FrozenStore;
  /** The configuration as of the applied index. */
  readonly confState: () => ConfState;
  /** Makes it durable as it is encoded, and lets go of what it covers. */
  readonly save: (index: number, confState: ConfState, state: AsyncIterable<Uint8Array>) => Promise<void>;
  /** Monotonic milliseconds. */
  readonly now: () => number;
  /** Lets the event loop handle what is waiting. */
  readonly yieldLoop: () => Promise<void>;
  /** A snapshot that cannot be made or saved ends the process. */
  readonly onFatal: (error: unknown) => void;
}

/** Decides when to take a snapshot, and takes at most one at a time. */
export class Snapshots {
  readonly encodeDurations: DurationHistogram = slowHistogram();
  /** From the frozen store to a durable file; `encodeDurations` are the part of it without the disk. */
  readonly saveDurations: DurationHistogram = slowHistogram();
  readonly #deps: SnapshotsDeps;
  #lastIndex: number;
  /** Of the entries applied since. */
  #logBytes = 0;
  #stateBytes: number;
  #taking: Promise<void> | null = null;

  /** Index and size are those of the snapshot that the member started from; 0 without one. */
  constructor(deps: SnapshotsDeps, lastIndex: number, stateBytes: number) {
    this.#deps = deps;
    this.#lastIndex = lastIndex;
    this.#stateBytes = stateBytes;
  }

  /** To be called with all entries, before `applied`. */
  logged(entries: readonly Entry[]): void {
    for (let i = 0; i < entries.length; i++) this.#logBytes += entries[i]!.data?.length ?? 0;
  }

  /** To be called when entries have been applied, with the index of the last one. */
  applied(index: number): void {
    if (this.#taking !== null || !this.#isDue(index)) return;
    this.#deps.logger.info("start to snapshot", { applied: index, lastSnapshot: this.#lastIndex });
    this.#lastIndex = index;
    this.#logBytes = 0;
    const confState = this.#deps.confState();
    this.#taking = this.#take(index, confState, this.#deps.freeze())
      .catch(this.#deps.onFatal)
      .finally(() => {
        this.#taking = null;
      });
  }

  /** A snapshot that came from the leader makes an own one unnecessary for a while. */
  received(index: number): void {
    this.#deps.logger.info("recovered store from a snapshot of the leader", { raftIndex: index });
    this.#lastIndex = Math.max(this.#lastIndex, index);
    this.#logBytes = 0;
  }

  /** Resolves when no snapshot is being taken. */
  async settle(): Promise<void> {
    await this.#taking;
  }

  // A large state is not written more often than its own size of log has come: that at most doubles what is written. But the
  // log is in memory until then, so no more of it is waited for than `snapshotCount` entries, or SNAPSHOT_LOG_BYTES.
  #isDue(index: number): boolean {
    const { snapshotCount } = this.#deps;
    if (this.#logBytes > Math.max(SNAPSHOT_LOG_BYTES, this.#stateBytes)) return true;
    const entryCount = index - this.#lastIndex;
    if (entryCount <= snapshotCount) return false;
    if (this.#logBytes > SNAPSHOT_LOG_BYTES) return true;
    return entryCount > Math.min(this.#stateBytes / STATE_BYTES_PER_ENTRY, snapshotCount * MAX_STRETCH);
  }

  async #take(index: number, confState: ConfState, frozen: FrozenStore): Promise<void> {
    const startMs = this.#deps.now();
    let sizeBytes = 0;
    const encode = async function* (this: Snapshots): AsyncGenerator<Uint8Array> {
      let encodeMs = 0;
      let resumedMs = this.#deps.now();
      for await (const chunk of frozen.encode({ pause: this.#deps.yieldLoop, isLent: true })) {
        encodeMs += this.#deps.now() - resumedMs;
        sizeBytes += chunk.length;
        yield chunk;
        resumedMs = this.#deps.now();
      }
      this.encodeDurations.observe(encodeMs / 1_000);
    };
    try {
      // Frozen in the middle of applying; the node takes a snapshot only when that is over.
      await this.#deps.yieldLoop();
      await this.#deps.save(index, confState, encode.call(this));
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

/** A newer one came from the leader meanwhile, or the member stops. */
function isSuperfluous(error: unknown): error is RaftError {
  return error instanceof RaftError && (error.code === "E_SNAP_OUT_OF_DATE" || error.code === "E_STOPPED");
}
