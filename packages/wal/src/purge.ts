// Enforces a retention limit on segments and snapshots. The caller decides which files are removable.

import * as path from "node:path";
import { removeIfPresent, type FileSystem } from "./file-system.ts";

/**
 * Removes files from the start of `oldestFirst` until at most `maxCount` remain, stopping at the first that
 * is not `removable`. A `maxCount` of 0 (as in etcd's flags) or less keeps all files.
 *
 * @returns The names of the removed files.
 * @throws {WalError} `E_IO`. Some files may already have been removed.
 */
export async function purgeOldest(
  directory: string,
  oldestFirst: readonly string[],
  maxCount: number,
  removable: (name: string) => boolean,
  fileSystem: Pick<FileSystem, "remove">,
): Promise<string[]> {
  const removed: string[] = [];
  if (maxCount <= 0) return removed;
  for (const name of oldestFirst.slice(0, Math.max(0, oldestFirst.length - maxCount))) {
    if (!removable(name)) break;
    // Ignore a file that is already gone. Otherwise it would block all later purges.
    await removeIfPresent(fileSystem, path.join(directory, name));
    removed.push(name);
  }
  return removed;
}
