// Streams a snapshot's state to disk in chunks, and releases it from memory once it is durable.

import { validateBytes } from "./validate.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import type { SnapshotFiles } from "./interfaces.ts";

/**
 * Forwards chunks until the snapshot is superseded or the producer throws. Records which of the two happened,
 * so that the caller does not mistake it for a disk error.
 */
export class SnapshotChunks implements AsyncIterable<Uint8Array> {
  /** Set if a newer snapshot arrived and the write was aborted. */
  isAborted = false;
  /** The error that the producer threw. */
  failure: { readonly error: unknown } | null = null;
  readonly #state: AsyncIterable<Uint8Array>;
  readonly #isWanted: () => boolean;

  constructor(state: AsyncIterable<Uint8Array>, isWanted: () => boolean) {
    this.#state = state;
    this.#isWanted = isWanted;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    const chunks = this.#state[Symbol.asyncIterator]();
    try {
      for (let chunk = await this.#next(chunks); chunk !== null; chunk = await this.#next(chunks))
        yield chunk;
    } finally {
      await chunks.return?.();
    }
  }

  async #next(chunks: AsyncIterator<Uint8Array>): Promise<Uint8Array | null> {
    if (!this.#isWanted()) {
      this.isAborted = true;
      throw new Error("a newer snapshot was received");
    }
    try {
      const result = await chunks.next();
      if (result.done === true) return null;
      // Node.js streams can yield strings, which the type checker does not catch.
      const invalid = validateBytes(result.value, "a snapshot chunk");
      if (invalid !== null) throw invalid;
      return result.value;
    } catch (error) {
      this.failure = { error };
      throw error;
    }
  }
}

/**
 * Requests the first chunk immediately. A generator does not run until then, and must capture the state
 * before more entries are applied.
 */
export class PrefetchedChunks implements AsyncIterable<Uint8Array> {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #first: Promise<IteratorResult<Uint8Array>>;

  constructor(state: AsyncIterable<Uint8Array>) {
    this.#chunks = state[Symbol.asyncIterator]();
    this.#first = this.#chunks.next();
    this.#first.catch(() => {}); // rethrown to the reader, if there is one
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    for (let result = await this.#first; result.done !== true; result = await this.#chunks.next()) {
      yield result.value;
    }
  }

  /** Closes the producer, even if it has not finished. */
  async end(): Promise<void> {
    await this.#chunks.return?.();
  }
}

/** Frees the in-memory state of a snapshot that is durable and has been restored. */
export function releaseState(memory: MemoryStorage, files: SnapshotFiles): void {
  const { meta, source, data } = memory.snapshot();
  if (meta.index > 0 && source === undefined) memory.releaseState(files.source(meta, data?.length ?? 0));
}
