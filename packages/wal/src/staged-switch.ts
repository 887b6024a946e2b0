// Replaces the files of an etcd 3 member with a snapshot and a WAL that starts at it. File names record the progress,
// so every step can be repeated after a crash:
//
//   snap/PLAN.staged       the new snapshot. etcd ignores it, and can still run.
//   wal/7fff…-0000….wal    the fence, which is the new WAL. etcd exits at it, because it has a format record
//                          and continues no other segment. This package ignores the name.
//   snap/TIME.committed    the new snapshot, while etcd's files move aside.
//
// The files move one at a time, because etcd would start an empty cluster if it found no WAL.

import { basename, dirname, join } from "node:path";
import { NONE, type SnapshotMeta } from "@kv/raft";
import { writeLog } from "./backup.ts";
import { pathsOf, type DataDirPaths } from "./data-dir.ts";
import { WalError } from "./errors.ts";
import { lockOpenFiles } from "./file-locks.ts";
import { listOrEmpty, SEGMENT_MODE, withFile, writeAll } from "./file-system.ts";
import type { FileHandle, FileSystem } from "./file-system.ts";
import { lockDirectory, type DirectoryLock } from "./lock.ts";
import { listSegments, readFile } from "./log-reader.ts";
import type { WalMetadata } from "./record.ts";
import { recreateFile, SegmentFile } from "./segment-file.ts";
import { FENCE, segmentAt, UNFINISHED_SUFFIX } from "./segment.ts";
import { writeSnapshot, type SnapshotChunks } from "./snap/snapshot-writer.ts";
import { snapshotName } from "./snap/snapshotter.ts";
import { checkStateFile } from "./snap/state-reader.ts";
import { mountPointsIn, unlessForbidden } from "./mounts.ts";

const STAGED = ".staged";
const COMMITTED = ".committed";
const UNFINISHED = `takeover${UNFINISHED_SUFFIX}`;
const FENCE_SEGMENT = { ...segmentAt(0, 0), name: FENCE };

/** The switch of one locked data directory. Its methods throw a `WalError` or the system error. */
export class StagedSwitch {
  /** The plan whose snapshot is durably staged. */
  planId: string | null = null;
  isFenced = false;
  readonly #paths: DataDirPaths;
  readonly #fileSystem: FileSystem;
  readonly #locks: DirectoryLock[] = [];
  #committedAt: string | null = null;
  /** Known if this process has written the fence. */
  #meta: SnapshotMeta | null = null;

  private constructor(paths: DataDirPaths, fileSystem: FileSystem) {
    this.#paths = paths;
    this.#fileSystem = fileSystem;
  }

  /** Whether a directory has a switch of which only `finish` remains. It takes no lock. */
  static async isCommitted({ snap }: DataDirPaths, fileSystem: FileSystem): Promise<boolean> {
    return (await listOrEmpty(fileSystem, snap, "snapshot")).some((name) => name.endsWith(COMMITTED));
  }

  /** Locks a directory that has etcd's database or an unfinished switch. */
  static async open(paths: DataDirPaths, fileSystem: FileSystem): Promise<StagedSwitch> {
    const opened = new StagedSwitch(paths, fileSystem);
    try {
      await opened.#lock();
      await opened.#readProgress();
      return opened;
    } catch (error) {
      await opened.close();
      throw error;
    }
  }

  /** Whether only `finish` remains. */
  get isCommitted(): boolean {
    return this.#committedAt !== null;
  }

  /** Returns a file of etcd that is a mount point of its own, which `finish` could not move, or null. */
  async findMountedFile(): Promise<string | null> {
    if (this.#fileSystem.lockDirectory !== undefined) return null; // the directories are not on this machine
    for (const directory of [this.#paths.snap, this.#paths.wal])
      for (const path of await mountPointsIn(directory))
        if ((await this.#fileSystem.status(path))?.isDirectory === false) return path;
    return null;
  }

  /** Stages a snapshot of the given state. */
  stage(planId: string, meta: SnapshotMeta, state: SnapshotChunks): Promise<void> {
    return this.#stage(planId, async (file) => void (await writeSnapshot(file, meta, state)));
  }

  /** Stages a copy of another member's file, from the results of its `readStaged`. */
  stageCopy(planId: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#stage(planId, async (file, path) => {
      let position = 0;
      for await (const chunk of chunks) {
        await writeAll(file, chunk, position);
        position += chunk.length;
      }
      await file.datasync();
      await this.#verify(path);
    });
  }

  /** Reads a part of the staged file, which is shorter at its end. */
  async readStaged(position: number, length: number): Promise<Uint8Array> {
    const bytes = Buffer.allocUnsafe(length);
    const read = (file: FileHandle): Promise<number> => file.read(bytes, position);
    return bytes.subarray(0, await withFile(this.#fileSystem, this.#stagedPath(), "read", read));
  }

  /** Prevents etcd from starting. `meta` is that of the staged snapshot, and `format` must be above 1. */
  async fence(metadata: WalMetadata, meta: SnapshotMeta, format: number): Promise<void> {
    const hardState = { term: meta.term, vote: NONE, commit: meta.index };
    const log = { metadata, hardState, entries: [], format };
    await writeLog(this.#paths.wal, log, meta, this.#fileSystem, FENCE_SEGMENT);
    this.isFenced = true;
    this.#meta = meta;
  }

  /** Removes the fence and the staged snapshot, which leaves the directory as etcd wrote it. */
  async discard(): Promise<void> {
    const files = [this.isFenced && join(this.#paths.wal, FENCE), this.planId !== null && this.#stagedPath()];
    [this.isFenced, this.planId] = [false, null];
    for (const path of files.filter((file) => file !== false)) {
      await this.#fileSystem.remove(path);
      await this.#fileSystem.syncDirectory(dirname(path));
    }
  }

  /** Makes the switch irrevocable. The time names the directory for etcd's files. */
  async commit(unixMs: number): Promise<void> {
    this.#committedAt = unixMs.toFixed(0);
    await this.#rename(this.#stagedPath(), this.#committedAt + COMMITTED);
  }

  /** Moves etcd's files aside and the new ones into place. Returns the directories that have etcd's files. */
  async finish(): Promise<string[]> {
    const { wal, snap } = this.#paths;
    const snapshot = join(snap, `${this.#committedAt}${COMMITTED}`);
    const meta = this.#meta ?? (await this.#verify(snapshot));
    const [walTarget, snapTarget] = [await this.#chooseAside(wal), await this.#chooseAside(snap)];
    if (this.isFenced) {
      // etcd cannot start in a default directory that is not writable.
      await unlessForbidden(this.#fenceDefaultDirectory());
      await this.#moveAside(wal, walTarget, FENCE);
      await this.#moveAside(snap, snapTarget, basename(snapshot));
      await this.#rename(join(wal, FENCE), segmentAt(0, 0).name);
    }
    await this.#rename(snapshot, snapshotName(meta));
    return [snapTarget, walTarget];
  }

  async close(): Promise<void> {
    for (const lock of this.#locks.splice(0)) await lock.release();
  }

  /** Excludes kvd through the directories, and etcd through its last segment. */
  async #lock(): Promise<void> {
    const [{ member, wal }, fileSystem] = [this.#paths, this.#fileSystem];
    this.#locks.push(await lockDirectory(member, fileSystem));
    const last = (await listSegments(wal, fileSystem)).at(-1);
    if (last === undefined) return;
    this.#locks.push(await lockDirectory(wal, fileSystem, { isParentLocked: true }));
    const file = await fileSystem.open(join(wal, last.name), "write", SEGMENT_MODE);
    this.#locks.push({ release: () => file.close() });
    const outcome =
      file.fd === undefined || process.platform !== "linux" ? null : await lockOpenFiles([file.fd]);
    if (outcome?.kind === "busy") throw new WalError("E_LOCKED", "file already locked");
    // A mandatory lock would block this process's own reads.
    if (outcome?.kind !== "held") await this.#locks.pop()?.release();
  }

  async #readProgress(): Promise<void> {
    const [{ snap, wal }, fileSystem] = [this.#paths, this.#fileSystem];
    const names = await fileSystem.list(snap);
    const stemOf = (suffix: string): string | null =>
      names.find((name) => name.endsWith(suffix))?.slice(0, -suffix.length) ?? null;
    [this.planId, this.#committedAt] = [stemOf(STAGED), stemOf(COMMITTED)];
    this.isFenced = (await fileSystem.status(join(wal, FENCE))) !== null;
    if (!this.isCommitted && this.planId === null) return;
    // The previous process may have been killed between a rename and its fsync.
    const targets = this.isCommitted ? [wal, snap].flatMap((one) => this.#asidesOf(one)) : [];
    for (const directory of [...targets, wal, snap])
      if ((await fileSystem.status(directory)) !== null) await fileSystem.syncDirectory(directory);
  }

  /** Leaves a copy of the fence for an etcd that is started without the member's `--wal-dir`. */
  async #fenceDefaultDirectory(): Promise<void> {
    const [{ member, wal }, fileSystem] = [this.#paths, this.#fileSystem];
    const directory = pathsOf(dirname(member)).wal;
    await fileSystem.makeDirectory(directory);
    if ((await fileSystem.status(join(directory, FENCE))) !== null)
      return fileSystem.syncDirectory(directory);
    const content = await readFile(fileSystem, join(wal, FENCE));
    await (await SegmentFile.create(directory, FENCE_SEGMENT, content, fileSystem)).close();
  }

  async #stage(planId: string, write: (file: FileHandle, path: string) => Promise<void>): Promise<void> {
    const unfinished = join(this.#paths.snap, UNFINISHED);
    const file = await recreateFile(this.#fileSystem, unfinished);
    try {
      await write(file, unfinished);
    } catch (error) {
      // etcd needs the space if the disk is full. Report the original error even if the removal fails.
      await this.#fileSystem.remove(unfinished).catch(() => undefined);
      throw error;
    } finally {
      await file.close();
    }
    await this.#rename(unfinished, planId + STAGED);
    this.planId = planId;
  }

  #stagedPath(): string {
    return join(this.#paths.snap, `${this.planId}${STAGED}`);
  }

  async #verify(path: string): Promise<SnapshotMeta> {
    const found = await checkStateFile(this.#fileSystem, path);
    if (found === null) throw new WalError("E_IO", `${path} is corrupt`);
    return found.meta;
  }

  async #rename(path: string, name: string): Promise<void> {
    await this.#fileSystem.rename(path, join(dirname(path), name));
    await this.#fileSystem.syncDirectory(dirname(path));
  }

  /** The places for the files of one of etcd's directories: inside it under a name that the WAL ignores, or next to `member`. */
  #asidesOf(directory: string): [inner: string, outer: string] {
    const name = `replaced-etcd3-${this.#committedAt}`;
    return [
      join(directory, `.${name}`),
      join(dirname(this.#paths.member), name, "member", basename(directory)),
    ];
  }

  /** Tries the rename with an empty file, because bind mounts of one file system have the same device ID. */
  async #chooseAside(directory: string): Promise<string> {
    const [{ member }, fileSystem] = [this.#paths, this.#fileSystem];
    const [inner, outer] = this.#asidesOf(directory);
    if (dirname(directory) !== member || (await fileSystem.status(inner)) !== null) return inner;
    const [from, to] = [
      join(directory, UNFINISHED),
      join(dirname(member), `replaced-etcd3${UNFINISHED_SUFFIX}`),
    ];
    await (await recreateFile(fileSystem, from)).close();
    const canLeave = await unlessForbidden(fileSystem.rename(from, to));
    await fileSystem.remove(canLeave ? to : from);
    return canLeave ? outer : inner;
  }

  async #moveAside(directory: string, target: string, except: string): Promise<void> {
    const fileSystem = this.#fileSystem;
    await fileSystem.makeDirectory(target);
    for (const name of await fileSystem.list(directory)) {
      const [from, to] = [join(directory, name), join(target, name)];
      if (name === except || name.startsWith(".") || (await fileSystem.status(from))?.isDirectory) continue;
      // If etcd was started after an interrupted move, it has created an empty database.
      if ((await fileSystem.status(to)) === null) await fileSystem.rename(from, to);
      else await fileSystem.remove(from);
    }
    await fileSystem.syncDirectory(target);
    await fileSystem.syncDirectory(directory);
  }
}
