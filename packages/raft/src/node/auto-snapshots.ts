// Takes snapshots automatically and decides how far to compact the log.
//
// A follower that needs compacted entries gets a snapshot. If the leader compacts again during the transfer,
// the follower needs another snapshot and may never catch up. The leader therefore retains the entries that
// followers still need, up to a limit:
//
//   compacted … | needed by the slowest member … | keepEntries … | snapshot | new entries …
//               └──────────── at most keepBytes ─────────────────┘

import { ENTRY_BYTES, payloadSizeBytes } from "../entry-size.ts";
import { RaftError } from "../errors.ts";
import { isEntries } from "../log.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { isOnlyVoter } from "../rejoin.ts";
import type { Status } from "../status.ts";
import { EntryType, type ConfState, type Entry } from "../types.ts";
import { PrefetchedChunks } from "./snapshot-chunks.ts";
import { DEFAULT_KEPT_BYTES, inflightSnapshotIndex, type SnapshotRequest } from "./create-snapshot.ts";
import { isPromise } from "./promises.ts";
import { isSnapshotDue, SNAPSHOT_LOG_BYTES } from "./snapshot-interval.ts";

const DEFAULT_ENTRIES = 10_000;
/** The longest default interval. It fits in the default `keepBytes`, which retains whole intervals. */
const MAX_INTERVAL_BYTES = DEFAULT_KEPT_BYTES * 0.75;
/** Limits the memory of the default `keepEntries`. */
const CATCH_UP_BYTES = 32 * 1024 * 1024;

/** Controls when a node takes snapshots and how much of the log it retains. */
export interface SnapshotPolicy {
  /**
   * Returns the current state, as for `SnapshotRequest.data`. Called between two `apply` calls.
   *
   * If it returns a promise, the node applies nothing until the promise settles. Keep that short, and do not
   * await the node inside it.
   *
   * Chunks are read while later entries are applied, and must not reflect those entries. A generator is
   * started immediately, so copy or freeze the state before its first `await` or `yield`. Alternatively, read
   * from a transaction in which an async `take` has already run a query: SQLite and PostgreSQL fix a
   * transaction's view at its first query, not at BEGIN.
   */
  readonly take: () => SnapshotRequest["data"] | Promise<SnapshotRequest["data"]>;
  /**
   * Called if `take` throws. The node skips the snapshot and retries after the usual interval. The log grows
   * in the meantime, so report the error.
   */
  readonly onError: (error: unknown) => void;
  /**
   * Number of applied entries that triggers a snapshot. Default 10,000. If neither this nor `everyBytes` is set,
   * the interval grows with the state, up to 192 MiB of raft log.
   */
  readonly everyEntries?: number;
  /** Total size of applied entry data, in bytes, that also triggers a snapshot. Default 64 MiB. */
  readonly everyBytes?: number;
  /**
   * Minimum number of entries before a snapshot to keep in memory. Default: half of `everyEntries`, or fewer if
   * they exceed 32 MiB or `keepBytes`.
   */
  readonly keepEntries?: number;
  /**
   * Memory limit, in bytes, for entries before a snapshot that the leader retains for lagging or unreachable
   * members. Each entry counts as its data plus 256 bytes. A member that lags further gets the snapshot.
   * Default 256 MiB.
   */
  readonly keepBytes?: number;
}

/** A policy with a hook that only the replica uses. */
export interface InternalSnapshotPolicy extends SnapshotPolicy {
  /** Lengthens the default interval, for a state that costs more to encode than its size suggests. */
  readonly minEntries?: () => number;
}

/** Not passed to `onError`: another snapshot is in progress or newer, or the node has stopped or failed. */
const IGNORED_CODES: ReadonlySet<string> = new Set(["E_BUSY", "E_SNAP_OUT_OF_DATE", "E_STOPPED", "E_FATAL"]);

export interface AutoSnapshotsOptions {
  readonly policy: InternalSnapshotPolicy;
  readonly memory: MemoryStorage;
  readonly applied: () => { readonly index: number; readonly confState: ConfState };
  readonly status: () => Status;
  /** Suspends applying until the promise settles. */
  readonly hold: (reading: Promise<unknown>) => void;
  readonly create: (request: SnapshotRequest) => Promise<void>;
}

/** Total bytes applied up to and including `index`. */
interface Checkpoint {
  readonly index: number;
  readonly bytes: number;
}

/** Takes snapshots according to a `SnapshotPolicy`. */
export class AutoSnapshots {
  readonly #options: AutoSnapshotsOptions;
  readonly #everyEntries: number;
  readonly #everyBytes: number;
  /** The point from which the next snapshot interval is measured. */
  #last: Checkpoint;
  #appliedBytes = 0;
  /** Earlier snapshots that are candidate compaction points, oldest first. */
  #checkpoints: Checkpoint[];
  #isTaking = false;

  /** @throws {RaftError} E_CONFIG if a number in the policy is invalid. */
  constructor(options: AutoSnapshotsOptions) {
    const { everyEntries = DEFAULT_ENTRIES, everyBytes = SNAPSHOT_LOG_BYTES, ...kept } = options.policy;
    for (const [name, value] of Object.entries({ everyEntries, everyBytes })) check(name, value, 1);
    for (const name of ["keepEntries", "keepBytes"] as const) check(name, kept[name] ?? 0, 0);
    this.#options = options;
    this.#everyEntries = everyEntries;
    this.#everyBytes = everyBytes;
    this.#last = { index: options.memory.snapshot().meta.index, bytes: 0 };
    this.#checkpoints = [this.#last];
  }

  /**
   * Counts the entries between the last snapshot and `index`, which a persistent state machine does not
   * reapply.
   */
  started(index: number): void {
    if (index <= this.#last.index) return;
    const entries = this.#options.memory.entries(this.#last.index + 1, index + 1, Number.POSITIVE_INFINITY);
    if (isEntries(entries)) this.#appliedBytes += payloadSizeBytes(entries);
  }

  /** Takes a snapshot if one is due. Called after each batch, while the state machine is idle. */
  applied(entries: readonly Entry[]): void {
    this.#appliedBytes += payloadSizeBytes(entries);
    const { index, confState } = this.#options.applied();
    const isDue =
      this.#hasIntervalEnded(index) ||
      (entries.at(-1)?.type !== EntryType.Normal && this.#hasOutgrownSingleVoter(confState));
    if (isDue) this.maybeTake();
  }

  /** Starts a snapshot, unless one is in progress. The state machine must be idle. */
  maybeTake(): void {
    if (!this.#isTaking) void this.take((error) => this.#options.policy.onError(error));
  }

  /** Whether a snapshot is in progress. */
  get isTaking(): boolean {
    return this.#isTaking;
  }

  /** Resets the counters after a snapshot from the leader has replaced the log. */
  restored(index: number): void {
    this.#last = { index, bytes: this.#appliedBytes };
    this.#checkpoints = [this.#last];
  }

  #hasIntervalEnded(index: number): boolean {
    const { policy, memory } = this.#options;
    const entryCount = index - this.#last.index;
    const logBytes = this.#appliedBytes - this.#last.bytes;
    if (entryCount <= 0) return false;
    if (policy.everyEntries !== undefined || policy.everyBytes !== undefined)
      return entryCount >= this.#everyEntries || logBytes >= this.#everyBytes;
    const { data, source } = memory.snapshot();
    const stateBytes = source?.sizeBytes ?? data?.length ?? 0;
    return isSnapshotDue({
      entryCount,
      logBytes,
      stateBytes,
      minEntries: Math.max(DEFAULT_ENTRIES, policy.minEntries?.() ?? 0),
      maxMemoryBytes: MAX_INTERVAL_BYTES,
    });
  }

  // Whether the latest snapshot has a single voter and the voters have changed since. If that voter loses its
  // disk and is added again, it needs a newer snapshot (see rejoin.ts).
  #hasOutgrownSingleVoter(confState: ConfState): boolean {
    const { voters } = this.#options.memory.snapshot().meta.confState;
    return voters.length === 1 && !voters.some((id) => isOnlyVoter(confState, id));
  }

  /** Takes a snapshot at the applied index. No state machine call or other snapshot may be in progress. */
  async take(onError: (error: unknown) => void): Promise<void> {
    const { policy, create, hold, applied } = this.#options;
    const { index, confState } = applied();
    const checkpoint = (this.#last = { index, bytes: this.#appliedBytes });
    this.#isTaking = true;
    let prefetched: PrefetchedChunks | null = null;
    try {
      const taken = policy.take();
      if (isPromise(taken)) hold(taken);
      else if (Symbol.asyncIterator in taken) prefetched = new PrefetchedChunks(taken);
      const state = await taken;
      if (Symbol.asyncIterator in state) prefetched ??= new PrefetchedChunks(state);
      // Keep all entries for now. Follower progress is checked once the snapshot is durable.
      await create({ index, confState, data: prefetched ?? state, keepEntries: index });
      this.#compact(checkpoint);
    } catch (error) {
      if (!(error instanceof RaftError && IGNORED_CODES.has(error.code))) onError(error);
    } finally {
      prefetched?.end().catch((error: unknown) => policy.onError(error));
      this.#isTaking = false;
    }
  }

  #compact(checkpoint: Checkpoint): void {
    const { policy, memory, status } = this.#options;
    const { keepEntries = Math.floor(this.#everyEntries / 2), keepBytes = DEFAULT_KEPT_BYTES } = policy;
    if (memory.snapshot().meta.index !== checkpoint.index) return; // a newer one arrived from the leader
    this.#checkpoints = [
      ...this.#checkpoints.filter((earlier) => memoryBetween(earlier, checkpoint) <= keepBytes),
      checkpoint,
    ];
    const replicated = lowestReplicatedIndex(status(), memory.firstIndex() - 1);
    let released = checkpoint.index - keepEntries;
    if (policy.keepEntries === undefined)
      released = Math.max(
        released,
        memory.startOfLast(Math.min(keepBytes, CATCH_UP_BYTES), checkpoint.index),
      );
    const through = Math.min(released, Math.max(replicated, this.#checkpoints[0]!.index));
    if (through >= memory.firstIndex()) memory.compact(through);
  }
}

/** Estimates the memory used by the entries between two checkpoints. */
function memoryBetween(earlier: Checkpoint, later: Checkpoint): number {
  return later.bytes - earlier.bytes + ENTRY_BYTES * (later.index - earlier.index);
}

/**
 * Returns the lowest index replicated to any member that does not yet need a snapshot. Infinity on a
 * follower.
 */
function lowestReplicatedIndex({ progress }: Status, compacted: number): number {
  let lowest = Number.POSITIVE_INFINITY;
  for (const peer of Object.values(progress ?? {})) {
    const replicated = Math.max(peer.match, inflightSnapshotIndex(peer) ?? 0);
    if (replicated >= compacted) lowest = Math.min(lowest, replicated);
  }
  return lowest;
}

function check(name: string, value: number, min: number): void {
  if (value >= min) return;
  throw new RaftError("E_CONFIG", `snapshots.${name} must be a number of at least ${min}, not ${value}`);
}
