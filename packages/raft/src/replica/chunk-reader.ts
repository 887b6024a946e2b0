// Reads lines from the start of a byte stream, and passes on the rest.

import type { Snapshot, SnapshotSource } from "../types.ts";

export const NEWLINE = 0x0a;
const CHUNK_BYTES = 1024 * 1024;

/** Copies chunks into one buffer. */
export function concat(chunks: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    whole.set(chunk, offset);
    offset += chunk.length;
  }
  return whole;
}

/** Streams a snapshot's data from its file or from memory. */
export async function* chunksOf({ data, source }: Omit<Snapshot, "meta">): AsyncGenerator<Uint8Array> {
  if (data === null) yield* source?.read() ?? [];
  else for (let i = 0; i < data.length; i += CHUNK_BYTES) yield data.subarray(i, i + CHUNK_BYTES);
}

/** Reads a snapshot's file into one buffer, for a state machine that cannot restore from a stream. */
export async function readWhole(source: SnapshotSource): Promise<Uint8Array> {
  const whole = new Uint8Array(source.sizeBytes);
  let offset = 0;
  for await (const chunk of source.read()) {
    whole.set(chunk, offset);
    offset += chunk.length;
  }
  return whole;
}

/** Iterating over it yields the unread bytes. The owner must call `close`. */
export class ChunkReader implements AsyncIterable<Uint8Array> {
  readonly #chunks: AsyncIterator<Uint8Array>;
  #unread: Uint8Array = new Uint8Array();

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]();
  }

  /** Whether any bytes are unread. */
  async hasMore(): Promise<boolean> {
    while (this.#unread.length === 0) {
      const next = await this.#chunks.next();
      if (next.done === true) return false;
      this.#unread = next.value;
    }
    return true;
  }

  /** Returns the next line without its newline. */
  async line(): Promise<Uint8Array> {
    const parts: Uint8Array[] = [];
    while (await this.hasMore()) {
      const end = this.#unread.indexOf(NEWLINE);
      parts.push(this.#take(end < 0 ? this.#unread.length : end + 1));
      if (end >= 0) return (parts.length === 1 ? parts[0]! : concat(parts)).subarray(0, -1);
    }
    throw new Error("the snapshot was not written by a replica");
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    while (await this.hasMore()) yield this.#take(this.#unread.length);
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  #take(length: number): Uint8Array {
    const taken = this.#unread.subarray(0, length);
    this.#unread = this.#unread.subarray(length);
    return taken;
  }
}
