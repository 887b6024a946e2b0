// All snapshot files of a member, for somebody who looks into them; the files are only read.

import * as path from "node:path";
import type { Snapshot } from "@kv/raft";
import { WalError } from "../errors.ts";
import type { FileSystem } from "../file-system.ts";
import { readFile } from "../log-reader.ts";
import { isMissing } from "../system-error.ts";
import { decodeSnapshotFile, wasSyncedFirst } from "./snapshot-file.ts";

/** One file. */
export interface ExaminedSnapshot {
  readonly name: string;
  readonly sizeBytes: number;
  /** Null when the file is broken. */
  readonly snapshot: Snapshot | null;
  /** What is wrong with it; null when it is whole. */
  readonly reason: string | null;
  /** Whether this package has written it, and not etcd. */
  readonly isOwn: boolean;
}

/**
 * Reads the snapshot files of a directory, newest first, one for each step: none of them need stay in memory.
 *
 * @throws {WalError} `E_IO`
 */
export async function* readSnapshots(
  directory: string,
  fileSystem: FileSystem,
): AsyncGenerator<ExaminedSnapshot, void, void> {
  const names = await fileSystem.list(directory).catch((cause: unknown): string[] => {
    if (isMissing(cause)) return [];
    throw new WalError("E_IO", "the snapshot directory cannot be listed", { cause });
  });
  for (const name of names
    .filter((one) => one.endsWith(".snap"))
    .toSorted()
    .toReversed()) {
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
    return { ...common, snapshot: null, reason: error instanceof Error ? error.message : String(error) };
  }
}

/** A server that runs removes old files, large ones bit by bit: what was read of one may look damaged. */
async function isGone(file: string, fileSystem: FileSystem): Promise<boolean> {
  const status = await fileSystem.status(file).catch(() => undefined); // why it could not be read is known already
  return status === null;
}
