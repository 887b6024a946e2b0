// Compares the wanted files with a folder. It finds conflicts before anything is written, and follows no symlink.
//
// It reads synchronously, because a round trip through the thread pool costs several times as much as a cached lstat.

import { lstatSync, readFileSync, readdirSync } from "node:fs";
import type { Stats } from "node:fs";
import { dirname, join } from "node:path";
import { argumentError } from "../errors/kvctl-error.ts";
import { parentsOf } from "../tree/key-path.ts";
import { MANIFEST_NAME, isSafePath } from "./manifest.ts";
import type { Manifest } from "./manifest.ts";

/** Every file system accepts a name of this length. */
const SHORT_NAME_BYTES = 128;

/** A path, and what is there. Its parent is a directory. */
interface Entry {
  readonly name: string;
  readonly stats: Stats | null;
}

/** A wanted file, and the result of {@link find} for it. */
export interface PlannedFile {
  readonly name: string;
  readonly content: Buffer;
  readonly found: Entry;
}

/** Paths are relative to the folder. */
export interface Plan {
  readonly files: readonly PlannedFile[];
  /** The names of the files that differ. */
  readonly writes: ReadonlySet<string>;
  /** The directories that the writes need and that do not exist. */
  readonly creations: ReadonlySet<string>;
  readonly deletions: readonly string[];
  /** The directories to remove if they are empty, innermost first. */
  readonly removals: readonly string[];
}

/** @throws {KvctlError} if a name is invalid, or a write would replace something that is not in the manifest */
export function planUpdate(
  folder: string,
  wanted: ReadonlyMap<string, Buffer>,
  { files, created, unrecorded }: Manifest,
  mode: number | undefined,
): Plan {
  const owned = { files: new Set(files), directories: new Set([...created, ...unrecorded]) };
  // If the file system ignores case, deleting one of these also deletes a wanted file with the same letters.
  const unwanted = new Set(files.flatMap((name) => (wanted.has(name) ? [] : name.toLowerCase())));
  const planned: PlannedFile[] = [];
  const writes = new Set<string>();
  const creations = new Set<string>();
  for (const [name, content] of wanted) {
    if (!isSafePath(name))
      throw argumentError(`${JSON.stringify(name)} is not allowed as a file name; rename the key`);
    const found = find(folder, name);
    planned.push({ name, content, found });
    const { stats } = found;
    if (stats !== null) {
      const mayMatch = found.name === name && stats.isFile() && stats.size === content.length;
      if (!mayMatch || !content.equals(readFileSync(join(folder, name))))
        checkOwned(folder, found.name, owned);
      else if (
        (mode === undefined || (stats.mode & 0o777) === mode) &&
        (owned.files.has(name) || !unwanted.has(name.toLowerCase()))
      )
        continue;
    }
    writes.add(name);
    for (const parent of parentsOf(name)) if (parent.length >= found.name.length) creations.add(parent);
    // Let the file system reject a name that is too long now, rather than in the middle of the update.
    for (const part of name.split("/"))
      if (Buffer.byteLength(part) > SHORT_NAME_BYTES) find(join(folder, dirname(found.name)), part);
  }

  const statsOf = (name: string): Stats | null => {
    const found = find(folder, name);
    return found.name === name ? found.stats : null;
  };
  const deletions = [];
  for (const name of files) if (!wanted.has(name) && statsOf(name)?.isFile()) deletions.push(name);
  const needed = new Set([...wanted.keys()].flatMap(parentsOf));
  const replaced = unrecorded.filter((name) => [name, ...parentsOf(name)].some((path) => wanted.has(path)));
  const removals = [];
  for (const name of new Set([...created, ...replaced].toSorted().toReversed()))
    if (!needed.has(name) && statsOf(name)?.isDirectory()) removals.push(name);
  return { files: planned, writes, creations, deletions, removals };
}

/** Returns the entry at `name`, or the first one above it that is not a directory. */
export function find(folder: string, name: string): Entry {
  const at = (path: string): Entry => ({
    name: path,
    stats: lstatSync(join(folder, path), { throwIfNoEntry: false }) ?? null,
  });
  for (const parent of parentsOf(name)) {
    const entry = at(parent);
    if (entry.stats?.isDirectory() !== true) return entry;
  }
  return at(name);
}

/** Throws unless `root` and everything below it belongs to `pull`. */
function checkOwned(
  folder: string,
  root: string,
  owned: Readonly<Record<"files" | "directories", ReadonlySet<string>>>,
): void {
  const names = [root];
  for (const name of names) {
    const path = join(folder, name);
    const stats = lstatSync(path);
    if (stats.isDirectory() && owned.directories.has(name)) {
      for (const child of readdirSync(path))
        if (!child.includes(MANIFEST_NAME)) names.push(`${name}/${child}`);
    } else if (!stats.isFile() || !owned.files.has(name)) {
      const problem = stats.isSymbolicLink() ? "is a symlink" : "was not written by kvctl pull";
      throw argumentError(`${path} ${problem}; move it away, or rename the key`);
    }
  }
}
