// Holds incoming snapshots on disk until raft has accepted or ignored them. Each is a complete snapshot file under a
// temporary name, which startup removes. Saving one takes only a rename.
//
//   receiving ──► waiting ──► claimed by raft ──► saved
//       └────────────┴──► discarded

import * as path from "node:path";
import type { SnapshotMeta, SnapshotSource } from "@kv/raft";
import { messageOf } from "@kv/shared/error-message";
import { WalError } from "../errors.ts";
import { removeIfPresent, SNAPSHOT_MODE, type FileSystem } from "../file-system.ts";
import type { WalLogger } from "../options.ts";
import { UNFINISHED_SUFFIX } from "../segment.ts";
import { recreateFile } from "../segment-file.ts";
import { writeSnapshot } from "./snapshot-writer.ts";
import { stateSource, type StateSource } from "./state-reader.ts";

/** The position and configuration follow the state on the wire, so `meta` is called after the last chunk. */
export type SpoolSnapshot = (
  state: AsyncIterable<Uint8Array>,
  meta: () => SnapshotMeta,
) => Promise<StateSource>;

/** A complete file that has not been saved yet. */
interface Spooled {
  readonly index: number;
  file: string;
  isClaimed: boolean;
  isDiscarded: boolean;
}

/** The incoming snapshots of one snapshot directory. */
export class Spool {
  readonly #directory: string;
  readonly #fileSystem: FileSystem;
  readonly #logger: WalLogger | null;
  readonly #spooled = new Map<SnapshotSource, Spooled>();
  /** Transfers and removals in progress. They never reject. */
  readonly #operations = new Set<Promise<unknown>>();
  /** Interrupts the transfers that wait for a chunk. */
  readonly #interrupts = new Set<(error: WalError) => void>();
  #fileCount = 0;
  #isClosed = false;

  constructor(directory: string, fileSystem: FileSystem, logger: WalLogger | null) {
    this.#directory = directory;
    this.#fileSystem = fileSystem;
    this.#logger = logger;
  }

  /**
   * Writes and fsyncs a snapshot. It replaces any earlier one that raft has not claimed, because a message can be
   * dropped without notice. After a failure, no file remains.
   *
   * @throws {WalError} `E_FAILED` if the disk fails, or `E_CLOSED`. Errors from `state` are passed on.
   */
  readonly receive: SpoolSnapshot = (state, meta) => {
    if (this.#isClosed) return Promise.reject(closedError());
    const receiving = this.#receive(state, meta);
    this.#track(receiving.catch(() => undefined)); // the caller gets the error
    return receiving;
  };

  /** Moves the file of `source` to `target` by calling `rename`. Returns false if `source` is not from this spool. */
  async move(
    source: SnapshotSource,
    target: string,
    rename: (from: string) => Promise<void>,
  ): Promise<boolean> {
    const spooled = this.#spooled.get(source);
    if (spooled === undefined) return false;
    this.#spooled.delete(source);
    await rename(spooled.file);
    spooled.file = target;
    return true;
  }

  /** Discards the snapshots that a saved one at `index` makes obsolete. */
  discardThrough(index: number): void {
    for (const [source, spooled] of this.#spooled) if (spooled.index <= index) this.#discard(source);
  }

  /** Aborts the transfers and removes all files. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const interrupt of this.#interrupts) interrupt(closedError());
    await Promise.all(this.#operations);
    this.discardThrough(Number.POSITIVE_INFINITY);
    await Promise.all(this.#operations);
  }

  async #receive(state: AsyncIterable<Uint8Array>, meta: () => SnapshotMeta): Promise<StateSource> {
    const file = path.join(this.#directory, `incoming-${++this.#fileCount}.snap${UNFINISHED_SUFFIX}`);
    const input: { error?: unknown } = {};
    let sizeBytes: number;
    try {
      const handle = await recreateFile(this.#fileSystem, file, SNAPSHOT_MODE);
      try {
        sizeBytes = await writeSnapshot(handle, meta, this.#untilClosed(state, input), true);
      } finally {
        await handle.close();
      }
    } catch (cause) {
      await this.#remove(file);
      throw cause === input.error
        ? cause
        : new WalError("E_FAILED", "the snapshot cannot be saved", { cause });
    }
    for (const [source, { isClaimed }] of this.#spooled) if (!isClaimed) this.#discard(source);
    return this.#add({ index: meta().index, file, isClaimed: false, isDiscarded: false }, sizeBytes);
  }

  /** Passes chunks through. `close` does not wait for the next one, because the sender may have stalled. */
  async *#untilClosed(
    state: AsyncIterable<Uint8Array>,
    input: { error?: unknown },
  ): AsyncGenerator<Uint8Array> {
    const chunks = state[Symbol.asyncIterator]();
    for (;;) {
      const { done, value } = await this.#next(chunks).catch((error: unknown) => {
        input.error = error;
        throw error;
      });
      if (done === true) return;
      yield value;
    }
  }

  #next(chunks: AsyncIterator<Uint8Array>): Promise<IteratorResult<Uint8Array, unknown>> {
    if (this.#isClosed) return Promise.reject(closedError());
    return new Promise((resolve, reject) => {
      this.#interrupts.add(reject);
      void chunks
        .next()
        .then(resolve, reject)
        .finally(() => this.#interrupts.delete(reject));
    });
  }

  #add(spooled: Spooled, sizeBytes: number): StateSource {
    const source: StateSource = {
      ...stateSource(this.#fileSystem, () => spooled.file, sizeBytes),
      spool: {
        isDiscarded: () => spooled.isDiscarded,
        claim: () => void (spooled.isClaimed = true),
        discard: () => void (spooled.isClaimed || this.#discard(source)),
      },
    };
    this.#spooled.set(source, spooled);
    return source;
  }

  #discard(source: SnapshotSource): void {
    const spooled = this.#spooled.get(source);
    if (spooled === undefined) return;
    this.#spooled.delete(source);
    spooled.isDiscarded = true;
    this.#track(this.#remove(spooled.file));
  }

  async #remove(file: string): Promise<void> {
    try {
      await removeIfPresent(this.#fileSystem, file);
    } catch (error) {
      this.#logger?.warn("cannot remove an unused snapshot", {
        code: "purge-failed",
        reason: messageOf(error),
      });
    }
  }

  #track(operation: Promise<unknown>): void {
    this.#operations.add(operation);
    void operation.then(() => this.#operations.delete(operation));
  }
}

function closedError(): WalError {
  return new WalError("E_CLOSED", "the storage is closed");
}
