// The segment being appended to: its frames, and the zeros that may follow them (see preallocator.ts).
//
// A frozen file system blocks even a write into the page cache, so only the `…Sync` methods run on the event loop.

import * as path from "node:path";
import { SEGMENT_MODE, writeAll, writeAllSync } from "./file-system.ts";
import type { DurableWriter, FileHandle, FileSystem } from "./file-system.ts";
import { UNFINISHED_SUFFIX } from "./segment.ts";
import type { Segment } from "./segment.ts";
import { isMissing } from "./system-error.ts";

/** The most unsynced bytes that a durable write repeats. They are commit indexes, of about 40 bytes each. */
const REPEATED_MAX_BYTES = 4 * 1024;

/**
 * Zeros are written a page at a time. Linux caches a larger write in one large page, and then counts all of it as written
 * by each save that changes a part.
 */
const ZEROS = new Uint8Array(4 * 1024);

/**
 * A segment that is open for appending. Methods throw system errors, after which the file must not be used.
 */
export class SegmentFile {
  readonly segment: Segment;
  readonly #file: FileHandle;
  readonly #durable: DurableWriter | null;
  /** A copy of the frames after `#syncedBytes`, if they fit. */
  readonly #unsynced = new Uint8Array(REPEATED_MAX_BYTES);
  /** The end of the last frame. */
  #sizeBytes: number;
  /** The end of the zeros. The file's size is the larger of this and `#sizeBytes`. */
  #zerosEnd = 0;
  /** The end of the frames that this object has made durable. It is at most `#sizeBytes`. */
  #syncedBytes: number;

  private constructor(segment: Segment, file: FileHandle, durable: DurableWriter | null, sizeBytes: number) {
    this.segment = segment;
    this.#file = file;
    this.#durable = durable;
    this.#sizeBytes = this.#syncedBytes = sizeBytes;
  }

  /**
   * Opens a segment and durably truncates it to `sizeBytes`, which drops any preallocated zeros.
   *
   * @param unsynced The last bytes before `sizeBytes`, which may not be durable. They are written again.
   */
  static async open(
    directory: string,
    segment: Segment,
    sizeBytes: number,
    unsynced: Uint8Array,
    fileSystem: FileSystem,
  ): Promise<SegmentFile> {
    const file = await fileSystem.open(path.join(directory, segment.name), "write", SEGMENT_MODE);
    try {
      await writeAll(file, unsynced, sizeBytes - unsynced.length);
      await file.truncate(sizeBytes);
      await file.datasync();
      return new SegmentFile(segment, file, (await file.openDurable?.()) ?? null, sizeBytes);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /**
   * Atomically and durably creates or replaces a segment: writes a temporary file, fsyncs it and renames it.
   *
   * @param blank An existing empty file in the directory to use as the temporary file.
   */
  static async create(
    directory: string,
    segment: Segment,
    content: Uint8Array,
    fileSystem: FileSystem,
    blank: string | null = null,
  ): Promise<SegmentFile> {
    const finished = path.join(directory, segment.name);
    const unfinished = blank ?? finished + UNFINISHED_SUFFIX;
    const file =
      blank === null
        ? await recreateFile(fileSystem, unfinished)
        : await fileSystem.open(blank, "write", SEGMENT_MODE);
    let durable: DurableWriter | null = null;
    try {
      durable = (await file.openDurable?.()) ?? null;
      const segmentFile = new SegmentFile(segment, file, durable, 0);
      await segmentFile.append(content);
      await segmentFile.datasync();
      await fileSystem.rename(unfinished, finished);
      await fileSystem.syncDirectory(directory);
      return segmentFile;
    } catch (error) {
      await Promise.all([file.close(), durable?.close()]);
      // Remove the partial file, which wastes space on a full disk. Report the original error even if that
      // fails.
      await fileSystem.remove(unfinished).catch(() => undefined);
      throw error;
    }
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Whether every frame is durable. */
  get isSynced(): boolean {
    return this.#syncedBytes === this.#sizeBytes;
  }

  /** The number of zeros that follow the last frame. */
  get zeroBytes(): number {
    return Math.max(0, this.#zerosEnd - this.#sizeBytes);
  }

  /** Appends `bytes` without making them durable. They must not change until it resolves. */
  async append(bytes: Uint8Array): Promise<void> {
    await writeAll(this.#file, bytes, this.#sizeBytes);
    this.#noteAppend(bytes);
  }

  /** Like `append`, but blocks the event loop. */
  appendSync(bytes: Uint8Array): void {
    writeAllSync(this.#file, bytes, this.#sizeBytes);
    this.#noteAppend(bytes);
  }

  /**
   * Like `append` and then `datasync`, but normally with one trip to the thread pool. An O_DSYNC write makes only its
   * own range durable, so it starts with the unsynced frames.
   */
  async appendDurably(bytes: Uint8Array): Promise<void> {
    const unsyncedBytes = this.#sizeBytes - this.#syncedBytes;
    if (this.#durable !== null && unsyncedBytes <= REPEATED_MAX_BYTES) {
      const sources = unsyncedBytes === 0 ? [bytes] : [this.#unsynced.subarray(0, unsyncedBytes), bytes];
      // After a short write, the `append` below surfaces the error.
      if ((await this.#durable.write(sources, this.#syncedBytes)) === unsyncedBytes + bytes.length) {
        this.#syncedBytes = this.#sizeBytes += bytes.length;
        return;
      }
    }
    await this.append(bytes);
    await this.datasync();
  }

  /**
   * Writes zeros after the last frame, up to the offset `end`. The pages are submitted together, because each would
   * otherwise wait for an event-loop iteration.
   */
  async writeZerosUpTo(end: number): Promise<void> {
    const writes: Promise<void>[] = [];
    for (let position = this.#sizeBytes; position < end; position = this.#zerosEnd) {
      const chunk = ZEROS.subarray(position % ZEROS.length).subarray(0, end - position);
      writes.push(writeAll(this.#file, chunk, position));
      this.#zerosEnd = position + chunk.length;
    }
    // A failure closes the descriptor, so no write may still be queued then.
    for (const result of await Promise.allSettled(writes))
      if (result.status === "rejected") throw result.reason;
  }

  /** Truncates the file after its last frame. */
  async dropZeros(): Promise<void> {
    if (this.zeroBytes > 0) await this.#file.truncate(this.#sizeBytes);
    this.#zerosEnd = 0;
  }

  /** Do not append until it resolves. */
  async datasync(): Promise<void> {
    await this.#file.datasync();
    this.#syncedBytes = this.#sizeBytes;
  }

  datasyncSync(): void {
    this.#file.datasyncSync();
    this.#syncedBytes = this.#sizeBytes;
  }

  async close(): Promise<void> {
    await Promise.all([this.#file.close(), this.#durable?.close()]);
  }

  #noteAppend(bytes: Uint8Array): void {
    const offset = this.#sizeBytes - this.#syncedBytes;
    if (offset + bytes.length <= REPEATED_MAX_BYTES) this.#unsynced.set(bytes, offset);
    this.#sizeBytes += bytes.length;
  }
}

/**
 * Creates an empty file, first removing any existing one. A leftover file is not reused, because it may be a
 * link or belong to another user.
 */
export async function recreateFile(
  fileSystem: FileSystem,
  file: string,
  mode: number = SEGMENT_MODE,
): Promise<FileHandle> {
  try {
    await fileSystem.remove(file);
  } catch (error) {
    if (!isMissing(error)) throw error;
  }
  return fileSystem.open(file, "create", mode);
}
