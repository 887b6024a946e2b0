// Manages a member's snapshot directory. The newest valid file is the current snapshot.
//
//   %016x-%016x.snap      term and index, so that names sort by age

import * as path from "node:path";
import type { SnapshotMeta, SnapshotSource } from "@kv/raft";
import { messageOf } from "@kv/shared/error-message";
import { assert } from "../assert.ts";
import { WalError } from "../errors.ts";
import { listOrEmpty, removeIfPresent, SNAPSHOT_MODE, syncFile } from "../file-system.ts";
import type { FileSystem } from "../file-system.ts";
import { readFile } from "../log-reader.ts";
import { purgeOldest } from "../purge.ts";
import { BROKEN_SUFFIX, hex16, UNFINISHED_SUFFIX } from "../segment.ts";
import { recreateFile } from "../segment-file.ts";
import { StoredFile } from "../stored-file.ts";
import type { WalLogger } from "../options.ts";
import { decodeSnapshotFile, wasSyncedFirst } from "./snapshot-file.ts";
import { writeSnapshot, type SnapshotChunks } from "./snapshot-writer.ts";
import { Spool } from "./spool.ts";
import { selectForHistory, type HistoryRetention } from "./history-retention.ts";
import { IncrementalDeleter } from "./incremental-delete.ts";
import { checkStateFile, readState, stateSource, type StoredSnapshot } from "./state-reader.ts";

const SUFFIX = ".snap";
const NAME = /^[0-9a-f]{16}-[0-9a-f]{16}\.snap$/;

/** A larger file that cannot be streamed is corrupt, because neither etcd nor kv writes another layout. */
const FALLBACK_MAX_BYTES = 16 * 1024 * 1024;

/** Matches files that need no warning: etcd 3's database and replaced files, and corrupt snapshots that were renamed. */
const KNOWN_OTHERS = /^db$|\.snap\.db$|\.broken$|^\.replaced-etcd3-/;

/** The dependencies of a `Snapshotter`. */
export interface SnapshotterDeps {
  readonly fileSystem: FileSystem;
  readonly logger?: WalLogger;
}

/** Saves and loads snapshots. At most one `save` may be in flight. */
export class Snapshotter {
  /** @internal */
  readonly spool: Spool;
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
    this.spool = new Spool(this.#directory, deps.fileSystem, this.#logger);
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
    } = {},
  ): Promise<StoredSnapshot | null> {
    const readOnly = options.readOnly ?? false;
    const isLazy = options.lazySnapshot === true;
    for (const name of (await this.#names(readOnly)).toReversed()) {
      const found = isLazy ? await this.#findFile(name, readOnly) : null;
      const snapshot = found ?? (await this.#loadFile(name, readOnly, isLazy));
      if (snapshot !== null) return snapshot;
    }
    return null;
  }

  /**
   * Writes a snapshot atomically and durably. The WAL's snapshot record must already be durable.
   *
   * @throws {WalError} `E_FAILED`. The partial file is removed.
   */
  save(meta: SnapshotMeta, data: SnapshotChunks): Promise<void> {
    const unfinished = this.#fileOf(meta) + UNFINISHED_SUFFIX;
    return this.#publish(meta, unfinished, async () => {
      await this.#fileSystem.makeDirectory(this.#directory);
      const file = await recreateFile(this.#fileSystem, unfinished, SNAPSHOT_MODE);
      try {
        await writeSnapshot(file, meta, data);
      } finally {
        await file.close();
      }
    });
  }

  /**
   * Like `save`, but only renames the file if `source` is from `spool`.
   *
   * @internal
   */
  async saveFrom(meta: SnapshotMeta, source: SnapshotSource): Promise<void> {
    const isMoved = await this.spool.move(source, this.#fileOf(meta), (file) =>
      this.#publish(meta, file, null),
    );
    if (!isMoved) await this.save(meta, source.read());
  }

  /** Gives a file its final name, after `write` has created it. */
  async #publish(meta: SnapshotMeta, unfinished: string, write: (() => Promise<void>) | null): Promise<void> {
    assert(!this.#isSaving, "at most one snapshot is being saved");
    assert(meta.index > 0, "a snapshot covers at least one entry");
    this.#isSaving = true;
    const finished = this.#fileOf(meta);
    let leftOver = unfinished;
    try {
      await write?.();
      const isNew = (await this.#fileSystem.status(finished)) === null;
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
    this.spool.discardThrough(meta.index);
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
    const source = stateSource(this.#fileSystem, () => file, stateBytes);
    if (!readOnly) await this.#secure(file, head, meta, source.read());
    return { meta, data: null, source };
  }

  async #loadFile(name: string, readOnly: boolean, isFallback: boolean): Promise<StoredSnapshot | null> {
    const file = path.join(this.#directory, name);
    const isTooLarge =
      isFallback && ((await this.#fileSystem.status(file))?.sizeBytes ?? 0) > FALLBACK_MAX_BYTES;
    const bytes = isTooLarge ? null : await readFile(this.#fileSystem, file);
    const snapshot = this.#decode(name, bytes);
    if (readOnly) return snapshot;
    if (bytes !== null && snapshot !== null) {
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

  #decode(name: string, bytes: Uint8Array | null): StoredSnapshot | null {
    try {
      if (bytes === null) throw new Error("its length or checksum is wrong");
      const { meta, data } = decodeSnapshotFile(bytes);
      return { meta, data };
    } catch (error) {
      const reason = messageOf(error);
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
