// Streams a member's snapshots and WAL segments, from which kvctl replays past states.

import { ErrorCode, EtcdError } from "@kv/store";
import type { FileInfo, FileListing, FileReader, FileService } from "../api/files-api.ts";
import type { MemoryHolder } from "../memory/memory-holder.ts";
import type { Clock } from "../runtime/clock.ts";

const CHUNK_BYTES = 256 * 1024;
/** The pause after each chunk, which limits all downloads together to about 100 MB/s. */
const CHUNK_PAUSE_MS = 2;
const SAVE_POLL_MS = 5;

interface ReadableFile extends FileInfo {
  read(offset: number, buffer: Uint8Array): Promise<Uint8Array>;
}

export interface FileServerDeps {
  readonly listFiles: () => Promise<Record<"snapshots" | "segments", readonly ReadableFile[]>>;
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly appliedIndex: () => number;
  readonly savedIndex: () => number;
}

/** Reads one chunk at a time for all downloads, so that an fsync never waits for a thread of the pool. */
export class FileServer implements FileService {
  readonly #deps: FileServerDeps;
  #queue: Promise<void> = Promise.resolve();

  constructor(deps: FileServerDeps) {
    this.#deps = deps;
  }

  async list(): Promise<FileListing> {
    const { listFiles, clock, timeoutMs, appliedIndex, savedIndex } = this.#deps;
    const commit = appliedIndex();
    // The other members can commit an entry before this one has written it.
    for (const deadlineMs = clock.now() + timeoutMs; savedIndex() < commit;) {
      if (clock.now() > deadlineMs) throw new EtcdError(ErrorCode.RaftInternal, "the WAL write timed out", 0);
      await this.#sleep(SAVE_POLL_MS);
    }
    const { snapshots, segments } = await this.#enqueue(listFiles);
    return { commit, snapshots: snapshots.map(infoOf), segments: segments.map(infoOf) };
  }

  async open(
    name: string,
    { signal, isFlushed }: FileReader,
  ): Promise<(AsyncIterable<Uint8Array> & MemoryHolder) | null> {
    const { snapshots, segments } = await this.#enqueue(this.#deps.listFiles);
    const file = [...snapshots, ...segments].find((listed) => listed.name === name);
    if (file === undefined) return null;
    const read = (offset: number, buffer: Uint8Array): Promise<Uint8Array> =>
      this.#enqueue(() => file.read(offset, buffer));
    async function* chunks(sizeBytes: number): AsyncGenerator<Uint8Array> {
      let buffer: Uint8Array | null = null;
      for (let offset = 0; offset < sizeBytes; offset += CHUNK_BYTES) {
        signal?.throwIfAborted();
        if (buffer === null || !isFlushed()) buffer = new Uint8Array(CHUNK_BYTES);
        yield await read(offset, buffer);
      }
    }
    return Object.assign(chunks(file.sizeBytes), { reservedBytes: CHUNK_BYTES });
  }

  #enqueue<T>(read: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(read);
    const pause = (): Promise<void> => this.#sleep(CHUNK_PAUSE_MS);
    this.#queue = result.then(pause, pause);
    return result;
  }

  #sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#deps.clock.after(delayMs, resolve));
  }
}

function infoOf({ name, sizeBytes }: FileInfo): FileInfo {
  return { name, sizeBytes };
}
