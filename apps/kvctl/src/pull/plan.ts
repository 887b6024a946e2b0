// Compares the wanted files with a folder. It finds conflicts before anything is written, and follows no symlink.

import type { Stats } from "node:fs";
import { lstat, readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { argumentError, codeOf } from "../errors/kvctl-error.ts";
import { isSafePath } from "./manifest.ts";

/** Paths are relative to the folder. */
export interface Plan {
  readonly writes: ReadonlySet<string>;
  readonly deletions: readonly string[];
}

/** @throws {KvctlError} if a name is invalid, or a write would replace something that is not in `owned` */
export async function planUpdate(
  folder: string,
  wanted: ReadonlyMap<string, Buffer>,
  owned: ReadonlySet<string>,
  mode: number,
): Promise<Plan> {
  const writes = new Set<string>();
  for (const [name, content] of wanted) {
    if (!isSafePath(name))
      throw argumentError(`${JSON.stringify(name)} is not allowed as a file name; rename the key`);
    const found = await find(folder, name);
    if (found !== null) {
      const { stats } = found;
      const mayMatch = found.name === name && stats.isFile() && stats.size === content.length;
      if (!mayMatch || !content.equals(await readFile(join(folder, name))))
        await checkOwned(folder, found.name, owned);
      else if ((stats.mode & 0o777) === mode) continue;
    }
    writes.add(name);
  }
  const deletions = [];
  for (const name of owned) {
    const found = wanted.has(name) ? null : await find(folder, name);
    if (found?.name === name && found.stats.isFile()) deletions.push(name);
  }
  return { writes, deletions };
}

/** Returns the directories above a relative path, outermost first. */
export function parentsOf(name: string): readonly string[] {
  return Array.from(name.matchAll(/\//g), ({ index }) => name.slice(0, index));
}

/** Returns the entry at `name`, or the first one above it that is not a directory. */
async function find(folder: string, name: string): Promise<{ name: string; stats: Stats } | null> {
  try {
    for (const parent of parentsOf(name)) {
      const stats = await lstat(join(folder, parent));
      if (!stats.isDirectory()) return { name: parent, stats };
    }
    return { name, stats: await lstat(join(folder, name)) };
  } catch (error) {
    if (codeOf(error) === "ENOENT") return null;
    throw error;
  }
}

/** Throws unless deleting the owned files, and the directories that this empties, removes `root`. */
async function checkOwned(folder: string, root: string, owned: ReadonlySet<string>): Promise<void> {
  const names = [root];
  for (const name of names) {
    const path = join(folder, name);
    const stats = await lstat(path);
    if (stats.isFile() && owned.has(name)) continue;
    const children = stats.isDirectory() ? await readdir(path) : [];
    const problem = stats.isSymbolicLink() ? "is a symlink" : "was not written by kvctl pull";
    if (children.length === 0) throw argumentError(`${path} ${problem}; move it away, or rename the key`);
    for (const child of children) names.push(`${name}/${child}`);
  }
}
