// The write-ahead log, which makes raft's entries and votes durable before they are acknowledged. It is a
// directory of segment files that are read once at startup and then only appended to. Hot path: `save`.
//
//   0-0.wal ... 7-5c1.wal   8-63f.wal
//   ^ released, may be       ^ appended to, cut when it reaches 64,000,000 bytes
//     purged

import { join, resolve } from "node:path";
import type { Entry, HardState } from "@kv/raft";
import { EMPTY_HARD_STATE } from "@kv/raft/internal";
import { assert } from "./assert.ts";
import { Encoder } from "./encoder.ts";
import { WalError } from "./errors.ts";
import { listOrEmpty, nodeFileSystem } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { lockDirectory } from "./lock.ts";
import type { DirectoryLock } from "./lock.ts";
import { WalWriter } from "./writer.ts";
import { listSegments, readSegments } from "./log-reader.ts";
import { continueLog } from "./open-for-append.ts";
import { OperationQueue } from "./operation-queue.ts";
import { SEGMENT_SIZE_BYTES } from "./options.ts";
import type { SaveOptions, WalOptions } from "./options.ts";
import { PREALLOCATED_FORMAT, Preallocator } from "./preallocator.ts";
import { purgeOldest } from "./purge.ts";
import { BEGINNING, encodeMetadata } from "./record.ts";
import type { SnapshotPosition, WalMetadata } from "./record.ts";
import type { LogContent } from "./replay.ts";
import { FENCE, segmentAt, segmentsFrom, UNFINISHED_SUFFIX } from "./segment.ts";
import type { Segment } from "./segment.ts";
import { SegmentFile } from "./segment-file.ts";
import { SegmentLocks } from "./segment-locks.ts";
import { StoredFile } from "./stored-file.ts";
import { FsyncTimer } from "./inline-fsync.ts";

/**
 * Matches names that do not indicate a WAL: `lost+found` and hidden files such as a lock or `.gitkeep`.
 * rsync's hidden partial segments do not match, because an interrupted restore must not start as a new
 * member.
 */
const NON_WAL_NAME = /^(?:\.(?!.*\.wal)|lost\+found$)/;

const FIRST_SEGMENT = segmentAt(0, 0);

/** Larger saves never run inline, because copying them into the page cache takes too long. */
const INLINE_MAX_BYTES = 256 * 1024;

/**
 * A WAL that is open for writing. Concurrent calls run in order, but at most one `save` may be in flight.
 *
 * If a write, fsync or rename fails, every later call rejects with the same `E_FAILED`. The state on disk is
 * then unknown, and a retried fsync can falsely report success.
 */
export class Wal implements AsyncDisposable {
  readonly #directory: string;
  readonly #options: WalOptions;
  readonly #lock: DirectoryLock | null;
  readonly #segmentLocks: SegmentLocks;
  readonly #at: SnapshotPosition;
  /** The segments, oldest first. The last one receives appends. */
  #segments: readonly Segment[];
  /** Null until the WAL has been read or created. */
  #writer: WalWriter | null = null;
  /** Segments before this sequence number may be purged. */
  #heldFromSequence: number;
  readonly #operations = new OperationQueue();
  readonly #syncs: FsyncTimer;
  readonly #preallocator: Preallocator;
  #isSaving = false;
  /** Cancels the flush of the latest deferred save. */
  #cancelFlush: (() => void) | null = null;
  #closing: Promise<void> | null = null;

  private constructor(
    directory: string,
    options: WalOptions,
    locks: { readonly directory: DirectoryLock | null; readonly segments: SegmentLocks },
    at: SnapshotPosition,
    segments: readonly Segment[],
  ) {
    this.#directory = directory;
    this.#options = options;
    this.#syncs = new FsyncTimer(options);
    this.#preallocator = new Preallocator(options.segmentSizeBytes ?? SEGMENT_SIZE_BYTES);
    this.#lock = locks.directory;
    this.#segmentLocks = locks.segments;
    this.#at = at;
    this.#segments = segments;
    this.#heldFromSequence = segments[0]?.sequence ?? 0;
  }

  /**
   * Reports whether `directory` contains a WAL. Any file counts except temporary files, hidden files and
   * `lost+found`.
   */
  static async exists(directory: string, fileSystem: FileSystem = nodeFileSystem): Promise<boolean> {
    const names = await listOrEmpty(fileSystem, directory, "WAL");
    return names.some(
      (name) => !name.endsWith(UNFINISHED_SUFFIX) && !NON_WAL_NAME.test(name) && name !== FENCE,
    );
  }

  /**
   * Atomically and durably creates a WAL, and its directory if necessary.
   *
   * @throws {WalError} `E_EXISTS` if a WAL already exists, `E_LOCKED`, `E_FAILED`.
   */
  static async create(place: string, options: WalOptions & { readonly metadata: WalMetadata }): Promise<Wal> {
    const directory = resolve(place); // the working directory may change later
    const { fileSystem } = options;
    try {
      await fileSystem.makeDirectory(directory);
    } catch (cause) {
      throw new WalError("E_FAILED", "the WAL directory cannot be created", { cause });
    }
    return withLock(directory, options, async (lock) => {
      if (await Wal.exists(directory, fileSystem)) throw new WalError("E_EXISTS", "a WAL already exists");
      const metadata = encodeMetadata(options.metadata);
      const encoder = new Encoder(0);
      encoder.putCrc();
      encoder.putMetadata(metadata);
      encoder.putSnapshotPosition(BEGINNING);
      const segments = await SegmentLocks.take(directory, [], options);
      try {
        const blank = await segments.blankFor(FIRST_SEGMENT);
        const file = await SegmentFile.create(directory, FIRST_SEGMENT, encoder.take(), fileSystem, blank);
        const wal = new Wal(directory, options, { directory: lock, segments }, BEGINNING, [FIRST_SEGMENT]);
        wal.#writer = new WalWriter(file, encoder, metadata, EMPTY_HARD_STATE, BEGINNING);
        return wal;
      } catch (cause) {
        await segments.close();
        throw new WalError("E_FAILED", "the log cannot be created", { cause });
      }
    });
  }

  /**
   * Opens a WAL at the given snapshot, or at {0, 0} if there is none. Call `readAll` before writing.
   *
   * @throws {WalError} `E_NO_SEGMENT` or `E_GAP` if segments are missing, `E_LOCKED`.
   */
  static async open(place: string, options: WalOptions & { readonly at: SnapshotPosition }): Promise<Wal> {
    const directory = resolve(place);
    const { fileSystem, at } = options;
    if ((await fileSystem.status(directory)) === null) {
      throw new WalError("E_NO_SEGMENT", "wal: file not found: there is no WAL directory");
    }
    return withLock(directory, options, async (lock) => {
      const segments = await listSegments(directory, fileSystem);
      const needed = segmentsFrom(segments, at.index);
      const locks = { directory: lock, segments: await SegmentLocks.take(directory, needed, options) };
      const wal = new Wal(directory, options, locks, at, segments);
      wal.#heldFromSequence = needed[0]!.sequence;
      return wal;
    });
  }

  /** The index of the last entry, or of a later snapshot record. */
  get lastIndex(): number {
    return this.#writerOrThrow().lastIndex;
  }

  /**
   * Reads everything after the snapshot. Call it exactly once, before the first write.
   *
   * After an unclean shutdown, the last segment is rewritten, because Linux may serve cached pages whose
   * writeback failed. A torn tail is dropped, and the original file is kept as `<segment>.broken`. If etcd 3
   * wrote to the last segment, a new one is started so that etcd 2.x tools can read later records.
   *
   * @throws {WalError} If the WAL is corrupt or incomplete: `E_CRC`, `E_DAMAGED`, `E_TORN`, `E_GAP`,
   *   `E_METADATA`, `E_SNAPSHOT_MISMATCH`, `E_NO_SNAPSHOT` or `E_COMMIT`. The files are left unchanged.
   */
  async readAll(): Promise<LogContent> {
    assert(this.#writer === null, "a log is read once");
    const { fileSystem } = this.#options;
    const needed = this.#segments.filter((segment) => segment.sequence >= this.#heldFromSequence);
    const { replay, tail } = await readSegments(this.#directory, needed, this.#at, fileSystem);
    if (!replay.hasSnapshotRecord) {
      const { index, term } = this.#at;
      throw new WalError(
        "E_NO_SNAPSHOT",
        `wal: snapshot not found: no record of index ${index} and term ${term}`,
      );
    }
    const content = replay.finish();
    const found = { tail, replay, hardState: content.hardState, earlier: needed.slice(0, -1) };
    await this.#operations.run(async () => {
      const locks = this.#segmentLocks;
      const place = { directory: this.#directory, fileSystem, locks, logger: this.#options.logger ?? null };
      this.#writer = await continueLog(place, found);
      this.#writer.format = replay.format;
      if (tail.hasPadding) await this.#cut(this.#writer);
      // Rewrite the entries that survived an uninstalled snapshot. Otherwise later entries would appear to
      // follow that snapshot's record.
      await this.#save(null, replay.spared, true, false);
      await locks.release(this.#heldFromSequence);
    });
    return content;
  }

  /**
   * Appends `entries` and then `hardState`, if any, with one write. If `sync` is true, they are durable when
   * the promise resolves. The event loop does not wait for the disk unless `options.mayBlock` allows it.
   *
   * `entries` must be consecutive and may overwrite uncommitted entries. Do not modify the arguments until
   * the promise resolves.
   *
   * @throws {WalError} `E_FAILED`. Neither this save nor any later one may then be considered durable.
   */
  async save(
    hardState: HardState | null,
    entries: readonly Entry[],
    sync: boolean,
    options: SaveOptions = {},
  ): Promise<void> {
    assert(!this.#isSaving, "at most one save is in flight");
    this.#isSaving = true;
    const mayBlock = options.mayBlock === true;
    const shouldWait = sync ? this.#syncs.shouldWait(mayBlock) : this.#syncs.followsInline();
    try {
      const save = (): Promise<void> | null =>
        this.#save(hardState, entries, sync, shouldWait, options.flushLater);
      await this.#operations.run(() => this.#startSyncMarkers()?.then(() => save() ?? undefined) ?? save());
    } finally {
      this.#isSaving = false;
    }
  }

  /**
   * Durably and permanently marks the WAL with a data format, which etcd and releases that predate the format
   * reject. Call it before saving entries that those programs would misread. Idempotent.
   */
  raiseFormat(format: 2 | 3 | 4 | 5): Promise<void> {
    return this.#operations.run(async () => {
      const writer = this.#writerOrThrow();
      if (writer.format >= format) return;
      writer.beginWrite().putFormat(format);
      await this.#syncs.run(writer.file, writer.encoder.take());
      writer.format = format;
    });
  }

  /** Durably appends a snapshot record. Call it before writing the snapshot file. */
  saveSnapshotRecord(at: SnapshotPosition): Promise<void> {
    return this.#operations.run(async () => {
      const writer = this.#writerOrThrow();
      writer.beginWrite().putSnapshotPosition(at);
      await this.#syncs.run(writer.file, writer.encoder.take());
      writer.noteSnapshot(at.index);
    });
  }

  /**
   * Allows `purge` to remove segments that hold only entries below `index`. Call it once a snapshot at
   * `index` is durable. One more segment is kept than is strictly needed.
   */
  release(index: number): Promise<void> {
    return this.#operations.run(async () => {
      const last = this.#segments.findLast((segment) => segment.index < index);
      if (last === undefined || last.sequence <= this.#heldFromSequence) return;
      this.#heldFromSequence = last.sequence;
      await this.#segmentLocks.release(last.sequence);
    });
  }

  /**
   * Removes the oldest released segments while more than `maxSegments` exist; 0 keeps all.
   *
   * @returns The names of the removed files.
   * @throws {WalError} `E_IO`
   */
  async purge(options: { readonly maxSegments: number }): Promise<string[]> {
    this.#operations.throwIfUnusable();
    const byName = new Map(this.#segments.map((segment) => [segment.name, segment]));
    const removed = await purgeOldest(
      this.#directory,
      [...byName.keys()],
      options.maxSegments,
      (name) => (byName.get(name)?.sequence ?? Infinity) < this.#heldFromSequence,
      this.#options.fileSystem,
    );
    this.#segments = this.#segments.filter((segment) => !removed.includes(segment.name));
    return removed;
  }

  /**
   * Returns how many segments must be kept to retain `sizeBytes`: the open segment and the newest full ones.
   * Returns Infinity if all full segments together are smaller.
   *
   * @internal
   */
  async countSegmentsHolding(sizeBytes: number): Promise<number> {
    let [count, totalBytes] = [1, 0];
    for (const { name } of this.#segments.slice(0, -1).toReversed()) {
      totalBytes += (await this.#options.fileSystem.status(join(this.#directory, name)))?.sizeBytes ?? 0;
      count++;
      if (totalBytes >= sizeBytes) return count;
    }
    return Infinity;
  }

  /**
   * Lists the segments, oldest first. The open one ends with its last complete write.
   *
   * @internal
   */
  listFiles(): Promise<StoredFile[]> {
    const { segment, sizeBytes } = this.#writerOrThrow().file;
    const names = this.#segments.map(({ name }) => name);
    return StoredFile.list(this.#options.fileSystem, this.#directory, names, { [segment.name]: sizeBytes });
  }

  /**
   * The first raft index of each segment, oldest first.
   *
   * @internal
   */
  get segmentIndexes(): readonly number[] {
    return this.#segments.map(({ index }) => index);
  }

  /**
   * Waits for the running operation, fsyncs, closes the WAL and releases its locks. It is safe to call this
   * twice.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Makes the first sync marker durable, because readers tolerate holes and zeros only after one. Returns null if none
   * is due.
   */
  #startSyncMarkers(): Promise<void> | null {
    const writer = this.#writerOrThrow();
    if (writer.hasSyncMarkers || this.#options.preallocate !== true || writer.format < PREALLOCATED_FORMAT)
      return null;
    assert(writer.file.isSynced, "opening the WAL and raising its format end with an fsync");
    writer.hasSyncMarkers = true;
    return this.#syncs.run(writer.file, writer.beginWrite().take());
  }

  /** Returns null if it did not have to wait, as for an inline fsync or a deferred save. */
  #save(
    hardState: HardState | null,
    entries: readonly Entry[],
    sync: boolean,
    shouldWait: boolean,
    flushLater?: SaveOptions["flushLater"],
  ): Promise<void> | null {
    const writer = this.#writerOrThrow();
    writer.checkSave(hardState, entries);
    const hasState = hardState !== null && hardState.term > 0;
    if (entries.length === 0 && !hasState) return null;
    assert(
      sync || entries.length === 0 || !writer.hasSyncMarkers,
      "entries are fsynced before the next write",
    );
    // Only one save is deferred at a time, so that later ones cannot postpone its flush.
    const isDeferred = flushLater !== undefined && !sync && writer.encoder.isEmpty;
    const encoder = writer.beginWrite();
    encoder.putEntries(entries);
    if (hasState) encoder.putState(hardState);

    this.#cancelFlush?.();
    this.#cancelFlush = isDeferred ? flushLater(this.#flush) : null;
    if (isDeferred) {
      writer.noteSave(hardState, entries);
      return null;
    }
    const saved = this.#write(writer, encoder.take(), sync, shouldWait);
    if (saved === null) return this.#finishSave(writer, hardState, entries);
    return saved.then(() => this.#finishSave(writer, hardState, entries) ?? undefined);
  }

  /** Writes a deferred save. If that fails, the queue rejects the next operation with the error. */
  readonly #flush = (): void => {
    this.#operations.run(() => this.#writerOrThrow().flush()).catch(() => undefined);
  };

  /** Returns null if it has written inline. */
  #write(writer: WalWriter, bytes: Uint8Array, sync: boolean, shouldWait: boolean): Promise<void> | null {
    const { file } = writer;
    const zerosEnd =
      sync && writer.hasSyncMarkers ? this.#preallocator.zerosEndAfter(file, bytes.length) : null;
    if (zerosEnd !== null) {
      return file
        .append(bytes)
        .then(() => file.writeZerosUpTo(zerosEnd))
        .then(() => this.#syncs.run(file));
    }
    if (!shouldWait || bytes.length > INLINE_MAX_BYTES)
      return sync ? this.#syncs.run(file, bytes) : file.append(bytes);
    if (sync) this.#syncs.runInline(file, bytes);
    else file.appendSync(bytes);
    return null;
  }

  #finishSave(
    writer: WalWriter,
    hardState: HardState | null,
    entries: readonly Entry[],
  ): Promise<void> | null {
    writer.noteSave(hardState, entries);
    const isFull = writer.file.sizeBytes >= (this.#options.segmentSizeBytes ?? SEGMENT_SIZE_BYTES);
    return isFull ? this.#cut(writer) : null;
  }

  /** Fsyncs the current segment and starts the next one. */
  async #cut(writer: WalWriter): Promise<void> {
    const { file } = writer;
    assert(file.zeroBytes === 0, "the zeros end within the segment's size");
    await this.#syncs.run(file);
    const segment = segmentAt(file.segment.sequence + 1, writer.lastIndex + 1);
    const header = writer.takeSegmentHeader();
    const blank = await this.#blankFor(segment, file);
    const { fileSystem } = this.#options;
    writer.file = await SegmentFile.create(this.#directory, segment, header, fileSystem, blank);
    this.#segments = [...this.#segments, segment];
    await file.close();
  }

  /**
   * Returns the blank file for `next`, or null if it was deleted, for example by a cleanup job. The WAL then
   * continues with a segment that is not locked against etcd.
   *
   * If `last` is also missing or has a different size, the WAL itself was deleted or replaced by a copy. The
   * missing path is then returned so that the cut fails, instead of hiding the loss or corrupting the copy.
   */
  async #blankFor(next: Segment, last: SegmentFile): Promise<string | null> {
    const blank = await this.#segmentLocks.blankFor(next);
    if (blank === null || (await this.#options.fileSystem.status(blank)) !== null) return blank;
    const found = await this.#options.fileSystem.status(join(this.#directory, last.segment.name));
    return found?.sizeBytes === last.sizeBytes ? null : blank;
  }

  async #close(): Promise<void> {
    const isHealthy = await this.#operations.close();
    this.#cancelFlush?.();
    try {
      if (this.#writer !== null) await (isHealthy ? this.#writer.close() : this.#writer.file.close());
    } catch (cause) {
      throw new WalError("E_FAILED", "the log cannot be closed", { cause });
    } finally {
      await this.#segmentLocks.close();
      await this.#lock?.release();
    }
  }

  #writerOrThrow(): WalWriter {
    assert(this.#writer !== null, "a log is read before it is written");
    return this.#writer;
  }
}

/** Locks the directory and calls `use`. Releases the lock only if `use` fails. */
async function withLock(
  directory: string,
  options: WalOptions,
  use: (lock: DirectoryLock | null) => Promise<Wal>,
): Promise<Wal> {
  const lock = options.lockless === true ? null : await lockDirectory(directory, options.fileSystem, options);
  try {
    return await use(lock);
  } catch (error) {
    await lock?.release();
    throw error;
  }
}
