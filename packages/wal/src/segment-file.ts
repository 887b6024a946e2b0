// The segment being appended to: its frames, and the zeros that may follow them (see preallocator.ts).

import * as path from "node:path";
import { SEGMENT_MODE, writeAll, writeAllSync } from "./file-system.ts";
import type { FileHandle, FileSystem } from "./file-system.ts";
import { UNFINISHED_SUFFIX } from "./segment.ts";
import type { Segment } from "./segment.ts";
import { isMissing } from "./system-error.ts";

/**
 * Writes up to this size are synchronous (2 to 5 µs into the page cache). Larger ones use the thread pool.
 */
const SYNC_WRITE_MAX_BYTES = 256 * 1024;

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
  /** The end of the last frame. */
  #sizeBytes: number;
  /** The end of the zeros. The file's size is the larger of this and `#sizeBytes`. */
  #zerosEnd = 0;
  /** The end of the frames that this object has fsynced. It is at most `#sizeBytes`. */
  #syncedBytes = 0;

  private constructor(segment: Segment, file: FileHandle, sizeBytes: number) {
    this.segment = segment;
    this.#file = file;
    this.#sizeBytes = sizeBytes;
  }

  /** Opens a segment and truncates it to `sizeBytes`, which drops any zeros that etcd 3 preallocated. */
  static async open(
    directory: string,
    segment: Segment,
    sizeBytes: number,
    fileSystem: FileSystem,
  ): Promise<SegmentFile> {
    const file = await fileSystem.open(path.join(directory, segment.name), "write", SEGMENT_MODE);
    try {
      await file.truncate(sizeBytes);
      return new SegmentFile(segment, file, sizeBytes);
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
    try {
      const segmentFile = new SegmentFile(segment, file, 0);
      await segmentFile.append(content);
      await segmentFile.datasync();
      await fileSystem.rename(unfinished, finished);
      await fileSystem.syncDirectory(directory);
      return segmentFile;
    } catch (error) {
      await file.close();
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

  /** Whether zeros follow the last frame. */
  get hasZeros(): boolean {
    return this.#zerosEnd > this.#sizeBytes;
  }

  /**
   * Appends `bytes` with one system call. Returns null if the write completed synchronously. Otherwise it
   * returns a promise, and `bytes` must not change until that resolves.
   */
  append(bytes: Uint8Array): Promise<void> | null {
    if (bytes.length > SYNC_WRITE_MAX_BYTES) return this.#appendInPool(bytes);
    writeAllSync(this.#file, bytes, this.#sizeBytes);
    this.#sizeBytes += bytes.length;
    return null;
  }

  /** Writes zeros after the last frame, up to the offset `end`. */
  writeZerosUpTo(end: number): void {
    for (let position = this.#sizeBytes; position < end; position = this.#zerosEnd) {
      const chunk = ZEROS.subarray(position % ZEROS.length).subarray(0, end - position);
      writeAllSync(this.#file, chunk, position);
      this.#zerosEnd = position + chunk.length;
    }
  }

  /** Truncates the file after its last frame. */
  async dropZeros(): Promise<void> {
    if (this.hasZeros) await this.#file.truncate(this.#sizeBytes);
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

  close(): Promise<void> {
    return this.#file.close();
  }

  async #appendInPool(bytes: Uint8Array): Promise<void> {
    await writeAll(this.#file, bytes, this.#sizeBytes);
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
