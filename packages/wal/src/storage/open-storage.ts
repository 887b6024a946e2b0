// Opens a data directory and loads a raft node's initial state. The directory is locked first, and the WAL is
// then replayed from the newest valid snapshot.

import * as path from "node:path";
import { setImmediate } from "node:timers/promises";
import { MemoryStorage } from "@kv/raft";
import { EMPTY_HARD_STATE, Slab } from "@kv/raft/internal";
import type { Entry, NodeId } from "@kv/raft";
import { detectDataDir, pathsOf, checkWalPresent } from "../data-dir.ts";
import type { DataDirPaths } from "../data-dir.ts";
import { WalError } from "../errors.ts";
import { nodeFileSystem } from "../file-system.ts";
import type { FileSystem } from "../file-system.ts";
import { lockDirectory } from "../lock.ts";
import type { WalLogger, WalOptions } from "../options.ts";
import { BEGINNING, encodeMetadata } from "../record.ts";
import type { WalMetadata } from "../record.ts";
import type { LogContent } from "../replay.ts";
import { Snapshotter } from "../snap/snapshotter.ts";
import type { StoredSnapshot } from "../snap/state-reader.ts";
import { Wal } from "../wal.ts";
import { DiskStorage } from "./disk-storage.ts";
import type { DiskParts, Retention } from "./disk-storage.ts";

/** Options for opening storage. `maxSnapshots` and `maxSegments` both default to 5. */
export interface StorageOptions extends Partial<Retention> {
  /** Default: `nodeFileSystem`. */
  readonly fileSystem?: FileSystem;
  readonly logger?: WalLogger;
  /**
   * Does not load the snapshot's state into memory: `OpenedStorage.snapshot` has a `source` instead of `data`, unless
   * the state is empty. Default: false.
   */
  readonly lazySnapshot?: boolean;
  /** Called with the duration of each WAL fdatasync, for metrics. */
  readonly onFsync?: (durationMs: number) => void;
  /** The size at which the WAL starts a new segment. Default: 64 MB. */
  readonly segmentSizeBytes?: number;
  /** See `WalOptions.preallocate`. @internal */
  readonly preallocate?: boolean;
}

/** Open storage and the state recovered from it. */
export interface OpenedStorage {
  /** Pass this to `runNode`, which closes it when the node stops. */
  readonly stable: DiskStorage;
  /** The snapshot and the entries after it. Pass this to `runNode`. */
  readonly memory: MemoryStorage;
  /** Whether nothing has ever been saved. Bootstrap the node only if this is true. */
  readonly isNew: boolean;
  /** The node and cluster that own the storage. */
  readonly metadata: WalMetadata;
  readonly snapshot: StoredSnapshot | null;
  /** The WAL's content after the snapshot. `memory` holds the same entries. */
  readonly log: LogContent;
}

/** The directories that make up a node's storage. */
export type StoragePaths = Pick<DataDirPaths, "member" | "wal" | "snap">;

/**
 * Opens a raft node's storage, creating it if the directory is empty or missing.
 *
 * ```ts
 * const { stable, memory, isNew } = await openStorage("/var/lib/app", { nodeId, clusterId });
 * const node = runNode({ stable, memory, ...(isNew ? { bootstrap: members } : {}), ...rest });
 * ```
 *
 * Only one process can open a directory at a time. No cleanup is needed after a crash.
 *
 * @param dir The data directory. It contains `member/wal` and `member/snap`, as in etcd 2.x.
 * @throws {WalError} `E_METADATA` if the directory belongs to another node, `E_LOCKED` if it is in use,
 *   `E_LOG_LOST` if there are snapshots but no WAL, or any error of `Wal.open` and `readAll`.
 */
export async function openStorage(
  dir: string,
  options: StorageOptions & { readonly nodeId: NodeId; readonly clusterId: NodeId },
): Promise<OpenedStorage> {
  const { nodeId, clusterId, fileSystem = nodeFileSystem } = options;
  const kind = await detectDataDir(dir, fileSystem);
  if (kind !== "member" && kind !== "empty") {
    throw new WalError("E_LAYOUT", `${dir} has the layout of a ${kind}, not that of a node`);
  }
  const paths = pathsOf(dir);
  if (!(await Wal.exists(paths.wal, fileSystem))) {
    return createStorage(paths, { ...options, metadata: { nodeId, clusterId } });
  }
  const opened = await reopenStorage(paths, options);
  if (isSame(opened.metadata, { nodeId, clusterId })) return opened;
  await opened.stable.close();
  const { metadata } = opened;
  throw new WalError(
    "E_METADATA",
    `${dir} belongs to node ${metadata.nodeId} of cluster ${metadata.clusterId}, not to ${nodeId} of ${clusterId}`,
  );
}

/**
 * Creates storage for a new node at the given paths.
 *
 * @throws {WalError} `E_EXISTS` if a WAL already exists, `E_LOG_LOST`, `E_LOCKED`, `E_FAILED`.
 */
export async function createStorage(
  paths: StoragePaths,
  options: StorageOptions & { readonly metadata: WalMetadata },
): Promise<OpenedStorage> {
  const { metadata, fileSystem = nodeFileSystem } = options;
  await checkWalPresent(paths, fileSystem);
  return withLock(paths, options, async (parts, walOptions) => {
    const wal = await Wal.create(paths.wal, { ...walOptions, metadata });
    return load({ ...parts, wal }, null, { metadata, hardState: EMPTY_HARD_STATE, entries: [] });
  });
}

/**
 * Opens existing storage without checking which node owns it.
 *
 * @throws {WalError} See `openStorage`.
 */
export function reopenStorage(paths: StoragePaths, options: StorageOptions = {}): Promise<OpenedStorage> {
  return withLock(paths, options, async (parts, walOptions) => {
    const snapshot = await parts.snapshotter.load({
      lazySnapshot: options.lazySnapshot === true,
    });
    const wal = await Wal.open(paths.wal, { ...walOptions, at: snapshot?.meta ?? BEGINNING });
    try {
      return await load({ ...parts, wal }, snapshot, await wal.readAll());
    } catch (error) {
      await wal.close();
      throw error;
    }
  });
}

/** Limits the entries loaded between yields to the event loop to a few milliseconds of work. */
const SLICE_ENTRIES = 10_000;
const SLICE_BYTES = 8 * 1024 * 1024;

/**
 * The newest entries stay in memory for slow followers. They are copied so that the segment buffers can be
 * freed.
 */
const KEPT_ENTRIES = 10_000;

async function keep(memory: MemoryStorage, entries: readonly Entry[]): Promise<void> {
  const slab = new Slab();
  const keptFrom = entries.length - KEPT_ENTRIES;
  let slice: Entry[] = [];
  let copiedBytes = 0;
  for (const [i, entry] of entries.entries()) {
    slice.push(i < keptFrom ? entry : withOwnData(entry, slab));
    if (i >= keptFrom) copiedBytes += entry.data?.length ?? 0;
    if (slice.length < SLICE_ENTRIES && copiedBytes < SLICE_BYTES) continue;
    memory.append(slice);
    slice = [];
    copiedBytes = 0;
    await setImmediate();
  }
  memory.append(slice);
}

function withOwnData(entry: Entry, slab: Slab): Entry {
  if (entry.data === null) return entry;
  const data = slab.cut(entry.data.length);
  data.set(entry.data);
  return { ...entry, data };
}

/** Locks the directory and calls `open`. Releases the lock if `open` fails. */
async function withLock(
  paths: StoragePaths,
  options: StorageOptions,
  open: (parts: Omit<DiskParts, "wal">, walOptions: WalOptions) => Promise<OpenedStorage>,
): Promise<OpenedStorage> {
  const { fileSystem = nodeFileSystem, maxSnapshots = 5, maxSegments = 5, keepsFallback = false } = options;
  try {
    await fileSystem.makeDirectory(paths.snap);
  } catch (cause) {
    throw new WalError("E_IO", "the snapshot directory cannot be created", { cause });
  }
  const lock = await lockDirectory(paths.member, fileSystem, options);
  try {
    const { logger, onFsync, segmentSizeBytes, preallocate = false } = options;
    const walOptions = {
      fileSystem,
      preallocate,
      isParentLocked: path.dirname(paths.wal) === paths.member,
      ...(logger === undefined ? {} : { logger }),
      ...(onFsync === undefined ? {} : { onFsync }),
      ...(segmentSizeBytes === undefined ? {} : { segmentSizeBytes }),
    };
    const snapshotter = new Snapshotter(paths.snap, walOptions);
    const kept = { maxSnapshots, maxSegments, keepsFallback };
    return await open({ snapshotter, lock, kept, logger: logger ?? null }, walOptions);
  } catch (error) {
    await lock.release();
    throw error;
  }
}

async function load(
  parts: DiskParts,
  snapshot: StoredSnapshot | null,
  log: LogContent,
): Promise<OpenedStorage> {
  const memory = new MemoryStorage();
  if (snapshot !== null) memory.applySnapshot(snapshot);
  memory.setHardState(log.hardState);
  await keep(memory, log.entries);
  return {
    stable: new DiskStorage(parts),
    memory,
    isNew: snapshot === null && log.entries.length === 0 && log.hardState.term === 0,
    metadata: log.metadata,
    snapshot,
    log,
  };
}

/** Compares the encoded IDs, because one ID can have several spellings. */
function isSame(one: WalMetadata, other: WalMetadata): boolean {
  return Buffer.compare(encodeMetadata(one), encodeMetadata(other)) === 0;
}
