// Manages a member's snapshot directory. The newest valid file is the current snapshot.
//
//   %016x-%016x.snap      term and index, so that names sort by age

import * as path from "node:path";
import type { SnapshotMeta, SnapshotSource } from "@kv/raft";
import { assert, assertBytes } from "../assert.ts";
import { crc32c } from "../crc32c.ts";
import { reasonOf, WalError } from "../errors.ts";
import { listOrEmpty, removeIfPresent, SNAPSHOT_MODE, syncFile, writeAll } from "../file-system.ts";
import type { FileHandle, FileSystem } from "../file-system.ts";
import { readFile } from "../log-reader.ts";
import { purgeOldest } from "../purge.ts";
import { BROKEN_SUFFIX, hex16, UNFINISHED_SUFFIX } from "../segment.ts";
import { recreateFile } from "../segment-file.ts";
import { StoredFile } from "../stored-file.ts";
import type { WalLogger } from "../options.ts";
import {
  decodeSnapshotFile,
  encodeSnapshotHead,
  encodeSnapshotTail,
  HEAD_BYTES,
  wasSyncedFirst,
} from "./snapshot-file.ts";
import { selectForHistory, type HistoryRetention } from "./history-retention.ts";
import { IncrementalDeleter } from "./incremental-delete.ts";
import { checkStateFile, readState, type StoredSnapshot } from "./state-reader.ts";

const SUFFIX = ".snap";
const NAME = /^[0-9a-f]{16}-[0-9a-f]{16}\.snap$/;

/** The maximum size of one write, which keeps each checksum call under a millisecond. */
const WRITE_BYTES = 1024 * 1024;
/**
 * Fsync periodically: one fsync of 200 MB stalls the WAL's fsync for 100 ms, one of a few MiB for 10 to 15
 * ms.
 */
const SYNC_EVERY_BYTES = 4 * 1024 * 1024;

/** Matches files that need no warning: etcd 3's database and replaced files, and corrupt snapshots that were renamed. */
const KNOWN_OTHERS = /^db$|\.snap\.db$|\.broken$|^\.replaced-etcd3-/;

/** A snapshot's state, as one buffer or as a sequence of chunks. */
export type SnapshotChunks = Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/** The dependencies of a `Snapshotter`. */
export interface SnapshotterDeps {
  readonly fileSystem: FileSystem;
  readonly logger?: WalLogger;
}

/** Saves and loads snapshots. At most one `save` may be in flight. */
export class Snapshotter {
  readonly #directory: string;
  readonly #fileSystem: FileSystem;
  readonly #logger: WalLogger | null;
  readonly #deleter: IncrementalDeleter;
  #isSaving = false;

  constructor(directory: string, deps: SnapshotterDeps) {
    this.#directory = path.resolve(directory); // the working directory may change later
    this.#fileSystem = deps.fileSystem;
    this.#logger = deps.logger ?? null;
    this.#deleter = new IncrementalDeleter(deps.fileSystem);
  }

  /**
   * Loads the newest valid snapshot, or returns null. Unless `readOnly` is set, it also renames newer corrupt
   * files to `….broken`, removes leftovers of interrupted saves, and makes the snapshot durable so that the
   * WAL before it can be purged.
   *
   * The snapshot's data is a view of the whole file. With `lazySnapshot`, a non-empty state stays on disk and
   * is available through `source`.
   *
   * @throws {WalError} `E_IO`, `E_FAILED`
   */
  async load(
    options: {
      readonly readOnly?: boolean;
      readonly lazySnapshot?: boolean;
      /** @deprecated Use `lazySnapshot`. */
      readonly leavesState?: boolean;
    } = {},
  ): Promise<StoredSnapshot | null> {
    const readOnly = options.readOnly ?? false;
    const isLazy = (options.lazySnapshot ?? options.leavesState) === true;
    for (const name of (await this.#names(readOnly)).toReversed()) {
      const found = isLazy ? await this.#findFile(name, readOnly) : null;
      const snapshot = found ?? (await this.#loadFile(name, readOnly));
      if (snapshot !== null) return snapshot;
    }
    return null;
  }

  /**
   * Writes a snapshot atomically and durably. The WAL's snapshot record must already be durable.
   *
   * @throws {WalError} `E_FAILED`. The partial file is removed.
   */
  async save(meta: SnapshotMeta, data: SnapshotChunks): Promise<void> {
    assert(!this.#isSaving, "at most one snapshot is being saved");
    assert(meta.index > 0, "a snapshot covers at least one entry");
    this.#isSaving = true;
    const finished = this.#fileOf(meta);
    const unfinished = finished + UNFINISHED_SUFFIX;
    let leftOver = unfinished;
    try {
      await this.#fileSystem.makeDirectory(this.#directory);
      const isNew = (await this.#fileSystem.status(finished)) === null;
      const file = await recreateFile(this.#fileSystem, unfinished, SNAPSHOT_MODE);
      try {
        await writeSnapshot(file, meta, data);
      } finally {
        await file.close();
      }
      await this.#fileSystem.rename(unfinished, finished);
      if (isNew) leftOver = finished;
      await this.#fileSystem.syncDirectory(this.#directory);
    } catch (cause) {
      // The next start must not find a file whose name may not be durable. Report the original error even if
      // the removal fails.
      await this.#fileSystem.remove(leftOver).catch(() => undefined);
      throw new WalError("E_FAILED", "the snapshot cannot be saved", { cause });
    } finally {
      this.#isSaving = false;
    }
  }

  /**
   * Returns a source that streams the state of a saved or loaded snapshot from its file. A read in progress
   * completes even if the file is purged.
   */
  source(meta: SnapshotMeta, sizeBytes: number): SnapshotSource {
    const file = this.#fileOf(meta);
    return { sizeBytes, read: () => readState(this.#fileSystem, file, sizeBytes) };
  }

  /**
   * Removes the oldest snapshots until `maxSnapshots` remain; 0 keeps all. With `isSlow`, large files are
   * deleted over several seconds so that concurrent fsyncs do not stall.
   *
   * @returns The names of the removed files.
   * @throws {WalError} `E_IO`
   */
  async purge(options: { readonly maxSnapshots: number; readonly isSlow?: boolean }): Promise<string[]> {
    const names = await this.#names(true);
    const remover = options.isSlow === true ? this.#deleter : this.#fileSystem;
    return purgeOldest(this.#directory, names, options.maxSnapshots, () => true, remover);
  }

  /**
   * Like a slow `purge`, but also keeps the snapshots that `history` selects.
   *
   * @internal
   */
  async purgeKeeping(maxSnapshots: number, history: HistoryRetention): Promise<string[]> {
    const names = await this.#names(true);
    const sizeOf = async (name: string): Promise<number> =>
      (await this.#fileSystem.status(path.join(this.#directory, name)))?.sizeBytes ?? Infinity;
    const kept = await selectForHistory(names.slice(0, -maxSnapshots), history, sizeOf);
    return purgeOldest(
      this.#directory,
      names.filter((name) => !kept.has(name)),
      maxSnapshots,
      () => true,
      this.#deleter,
    );
  }

  /**
   * Lists the snapshots, oldest first.
   *
   * @internal
   */
  async listFiles(): Promise<StoredFile[]> {
    const names = (await this.#names(true)).filter((name) => NAME.test(name));
    return StoredFile.list(this.#fileSystem, this.#directory, names);
  }

  /** Makes a throttled `purge` finish at full speed. Call it before shutting down. */
  stopThrottling(): void {
    this.#deleter.stopThrottling();
  }

  /** @deprecated Use `stopThrottling`. */
  hurry(): void {
    this.stopThrottling();
  }

  #fileOf(meta: SnapshotMeta): string {
    return path.join(this.#directory, snapshotName(meta));
  }

  /** Lists the snapshot files, oldest first. */
  async #names(readOnly: boolean): Promise<string[]> {
    const names = await listOrEmpty(this.#fileSystem, this.#directory, "snapshot");
    for (const name of names) {
      if (readOnly || name.endsWith(SUFFIX) || KNOWN_OTHERS.test(name)) continue;
      if (name.endsWith(SUFFIX + UNFINISHED_SUFFIX)) {
        // A purge that was still running when the storage was closed may have removed it.
        await removeIfPresent(this.#fileSystem, path.join(this.#directory, name));
      } else {
        this.#logger?.warn("skipped unexpected non snapshot file", {
          code: "snapshot-dir-unknown-file",
          name,
        });
      }
    }
    return names.filter((name) => name.endsWith(SUFFIX)).toSorted();
  }

  /** Validates a file without loading its state. Returns null if the file must be fully loaded instead. */
  async #findFile(name: string, readOnly: boolean): Promise<StoredSnapshot | null> {
    const file = path.join(this.#directory, name);
    const found = await checkStateFile(this.#fileSystem, file);
    if (found === null) return null;
    const { meta, stateBytes, head } = found;
    const readReusingBuffer = (): AsyncIterable<Uint8Array> =>
      readState(this.#fileSystem, file, stateBytes, true);
    const source = {
      sizeBytes: stateBytes,
      read: () => readState(this.#fileSystem, file, stateBytes),
      readReusingBuffer,
      readLent: readReusingBuffer,
    };
    if (!readOnly) await this.#secure(file, head, meta, source.read());
    return { meta, data: null, source };
  }

  async #loadFile(name: string, readOnly: boolean): Promise<StoredSnapshot | null> {
    const file = path.join(this.#directory, name);
    const bytes = await readFile(this.#fileSystem, file);
    const snapshot = this.#decode(name, bytes);
    if (readOnly) return snapshot;
    if (snapshot !== null) {
      await this.#secure(file, bytes, snapshot.meta, snapshot.data ?? new Uint8Array());
      return snapshot;
    }
    try {
      await this.#fileSystem.rename(file, file + BROKEN_SUFFIX);
    } catch (cause) {
      throw new WalError("E_IO", `${name} is broken and cannot be renamed`, { cause });
    }
    return null;
  }

  #decode(name: string, bytes: Uint8Array): StoredSnapshot | null {
    try {
      const { meta, data } = decodeSnapshotFile(bytes);
      return { meta, data };
    } catch (error) {
      const reason = reasonOf(error);
      this.#logger?.warn("snapshot file is corrupt", { code: "snapshot-corrupt", name, reason });
      return null;
    }
  }

  /** Ensures that a loaded snapshot is on disk, not just in the page cache. */
  async #secure(file: string, head: Uint8Array, meta: SnapshotMeta, state: SnapshotChunks): Promise<void> {
    // Linux keeps serving pages whose writeback failed, so rewrite a file that was named before it was
    // fsynced.
    if (!wasSyncedFirst(head) && meta.index > 0) return this.save(meta, state);
    try {
      await syncFile(this.#fileSystem, file);
      await this.#fileSystem.syncDirectory(this.#directory);
    } catch (cause) {
      throw new WalError("E_IO", `${path.basename(file)} cannot be synced`, { cause });
    }
  }
}

/** Returns the name of a snapshot's file. */
export function snapshotName({ term, index }: SnapshotMeta): string {
  return `${hex16(term)}-${hex16(index)}${SUFFIX}`;
}

/** Streams the body of a snapshot file, then writes its header and fsyncs it. */
export async function writeSnapshot(
  file: FileHandle,
  meta: SnapshotMeta,
  data: SnapshotChunks,
): Promise<void> {
  let sizeBytes = HEAD_BYTES;
  let syncedBytes = 0;
  let bodyCrc = 0;
  const append = async (chunk: Uint8Array): Promise<void> => {
    assertBytes(chunk);
    for (let start = 0; start < chunk.length; start += WRITE_BYTES) {
      const part = chunk.subarray(start, start + WRITE_BYTES);
      bodyCrc = crc32c(part, bodyCrc);
      await writeAll(file, part, sizeBytes);
      sizeBytes += part.length;
      if (sizeBytes - syncedBytes < SYNC_EVERY_BYTES) continue;
      await file.datasync();
      syncedBytes = sizeBytes;
    }
  };
  const tail = encodeSnapshotTail(meta);
  for await (const chunk of data instanceof Uint8Array ? [data] : data) await append(chunk);
  const stateBytes = sizeBytes - HEAD_BYTES;
  await append(tail);
  await writeAll(file, encodeSnapshotHead(stateBytes, tail, bodyCrc), 0);
  await file.datasync();
}
