// Read-only access to all of a member's snapshot files, for inspection tools.

import * as path from "node:path";
import type { Snapshot } from "@kv/raft";
import { messageOf } from "@kv/shared/error-message";
import { listOrEmpty, type FileSystem } from "../file-system.ts";
import { readFile } from "../log-reader.ts";
import { decodeSnapshotFile, wasSyncedFirst } from "./snapshot-file.ts";

/** Describes one snapshot file. */
export interface ExaminedSnapshot {
  readonly name: string;
  readonly sizeBytes: number;
  /** Null if the file is corrupt. */
  readonly snapshot: Snapshot | null;
  /** Describes the corruption, or is null if the file is valid. */
  readonly reason: string | null;
  /** Whether this package wrote the file, as opposed to etcd. */
  readonly isOwn: boolean;
}

/**
 * Yields the snapshot files in a directory, newest first. Only one is read into memory at a time.
 *
 * @throws {WalError} `E_IO`
 */
export async function* readSnapshots(
  directory: string,
  fileSystem: FileSystem,
): AsyncGenerator<ExaminedSnapshot, void, void> {
  const names = (await listOrEmpty(fileSystem, directory, "snapshot")).filter((name) =>
    name.endsWith(".snap"),
  );
  for (const name of names.toSorted().toReversed()) {
    const file = path.join(directory, name);
    const found = await examine(name, file, fileSystem).catch(async (error: unknown) => {
      if (await isGone(file, fileSystem)) return null;
      throw error;
    });
    if (found === null || (found.snapshot === null && (await isGone(file, fileSystem)))) continue;
    yield found;
  }
}

async function examine(name: string, file: string, fileSystem: FileSystem): Promise<ExaminedSnapshot> {
  const bytes = await readFile(fileSystem, file);
  const common = { name, sizeBytes: bytes.length, isOwn: wasSyncedFirst(bytes) };
  try {
    return { ...common, snapshot: decodeSnapshotFile(bytes), reason: null };
  } catch (error) {
    return { ...common, snapshot: null, reason: messageOf(error) };
  }
}

/**
 * Reports whether a file was deleted. A running server deletes old snapshots incrementally, which can look
 * like corruption.
 */
async function isGone(file: string, fileSystem: FileSystem): Promise<boolean> {
  // the caller reports the original error
  const status = await fileSystem.status(file).catch(() => undefined);
  return status === null;
}
