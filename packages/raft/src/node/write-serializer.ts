// Order among the writes of one node: at most one save at a time, the start of a snapshot never
// inside a save, and two snapshots never at once.

import { assert } from "../assert.ts";
import { RaftError } from "../errors.ts";
import type { Snapshot, SnapshotMeta } from "../types.ts";
import { promisedBy } from "./promises.ts";
import { SnapshotPieces } from "./snapshot-pieces.ts";
import type { SaveBatch, SnapshotFiles, StableStorage } from "./storage.ts";

/** Starts writes in the order that `StableStorage` is promised. */
export class Disk {
  readonly #stable: StableStorage;
  #isSaving = false;
  // The state of an own snapshot is being gathered in memory.
  #isGathering = false;
  // No own snapshot is begun any more.
  #isEnding = false;
  // Index of the last snapshot that was received.
  #receivedIndex = 0;
  // The own snapshot: waiting for the save to end, or being written.
  #waiting: (() => void) | null = null;
  #giveUpWaiting: ((cause: unknown) => void) | null = null;
  #writing: Promise<void> | null = null;

  constructor(stable: StableStorage) {
    this.#stable = stable;
  }

  get isSaving(): boolean {
    return this.#isSaving;
  }

  /** Whether an own snapshot is being gathered, waiting or being written. */
  get hasSnapshot(): boolean {
    return this.#isGathering || this.#waiting !== null || this.#writing !== null;
  }

  /** Resolves when `batch` is durable. */
  save(batch: SaveBatch): Promise<void> {
    assert(!this.#isSaving, "at most one save is in flight");
    this.#isSaving = true;
    if (batch.snapshot !== null) this.#receivedIndex = batch.snapshot.meta.index;
    const isBehindSnapshot = batch.snapshot !== null && this.#writing !== null;
    const saved = isBehindSnapshot
      ? this.#writing!.catch(passOverProducer).then(() => this.#stable.save(batch))
      : promisedBy("stable.save", this.#stable.save(batch));
    return saved.then(this.#onSaved, this.#onFailed);
  }

  /** Resolves when the own snapshot is durable, or a received one that is newer. One at a time. */
  saveSnapshot(snapshot: Snapshot): Promise<void> {
    return this.#afterSave(snapshot.meta, () =>
      promisedBy("stable.saveSnapshot", this.#stable.saveSnapshot(snapshot)),
    );
  }

  /**
   * The same for a state in pieces, as they come. It is broken off when a newer snapshot is received: that one waits.
   *
   * @throws {ProducerError} if no state came to its end; the disk is as before.
   */
  streamSnapshot(files: SnapshotFiles, meta: SnapshotMeta, state: AsyncIterable<Uint8Array>): Promise<void> {
    const pieces = new SnapshotPieces(state, () => meta.index > this.#receivedIndex);
    return this.#afterSave(meta, () =>
      files.save(meta, pieces).catch((error: unknown) => {
        if (pieces.failure !== null) throw new ProducerError(pieces.failure.error);
        if (!pieces.isBrokenOff) throw error;
      }),
    );
  }

  /** The same for storage that takes a state as a whole. @returns the state. @throws {ProducerError} */
  async gatherSnapshot(meta: SnapshotMeta, state: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
    assert(!this.hasSnapshot, "at most one own snapshot is being written");
    this.#isGathering = true;
    let data: Uint8Array;
    try {
      data = await gather(state);
      if (this.#isEnding) throw new RaftError("E_STOPPED", "the node was stopped");
    } catch (error) {
      throw new ProducerError(error);
    } finally {
      this.#isGathering = false;
    }
    await this.saveSnapshot({ meta, data });
    return data;
  }

  /** Resolves when no own snapshot is being written, and none will be; whether it has failed is told by `saveSnapshot`. */
  async settled(): Promise<void> {
    this.#isEnding = true;
    await this.#writing?.catch(() => null);
  }

  /** To be called when nothing is in flight any more. */
  close(): Promise<void> {
    return this.#stable.close();
  }

  #afterSave({ index }: SnapshotMeta, write: () => Promise<void>): Promise<void> {
    assert(!this.hasSnapshot, "at most one own snapshot is being written");
    return new Promise((resolve, reject) => {
      this.#giveUpWaiting = reject;
      this.#waiting = () => {
        this.#waiting = null;
        if (index <= this.#receivedIndex) {
          resolve();
          return;
        }
        this.#writing = write().finally(() => {
          this.#writing = null;
        });
        this.#writing.then(resolve, reject);
      };
      if (!this.#isSaving) this.#waiting();
    });
  }

  readonly #onSaved = (): void => {
    this.#isSaving = false;
    this.#waiting?.();
  };

  // Nothing is written any more: a snapshot that waits would wait for ever, and so would who closes the node behind it.
  readonly #onFailed = (cause: unknown): never => {
    if (this.#waiting !== null) this.#giveUpWaiting?.(cause);
    this.#waiting = null;
    throw cause;
  };
}

/** Whoever produces the state of a snapshot has thrown; nothing is wrong with the disk. */
export class ProducerError extends Error {
  override readonly name = "ProducerError";

  constructor(cause: unknown) {
    super("the state of a snapshot was not produced", { cause });
  }
}

// Without an own snapshot the disk is as it was before, and takes what has waited for it.
function passOverProducer(error: unknown): void {
  if (!(error instanceof ProducerError)) throw error;
}

async function gather(state: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const piece of new SnapshotPieces(state, () => true)) {
    pieces.push(new Uint8Array(piece)); // the next one may come in the same buffer
    sizeBytes += piece.length;
  }
  const data = new Uint8Array(sizeBytes);
  let offset = 0;
  for (const piece of pieces) {
    data.set(piece, offset);
    offset += piece.length;
  }
  return data;
}
