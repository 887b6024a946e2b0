// Finds and rotates the backups in a directory. Files with other names are never touched.

import { readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";

const BACKUP_NAME = /^kv-\d{8}T\d{6}Z-\d+\.backup$/;
const PARTIAL_NAME = /^\.kv-[0-9a-f-]{36}\.partial$/;

/** A running download writes at least once a minute, so an older partial file is left over from a crash. */
const ABANDONED_AFTER_MS = 3_600_000;

/** Returns the names of the backups, oldest first. */
export async function listBackups(directory: string): Promise<string[]> {
  const names = (await readdir(directory)).filter((name) => BACKUP_NAME.test(name));
  return names.toSorted((a, b) => a.localeCompare(b, "en", { numeric: true }));
}

/** Returns a unique path for a download in progress. */
export function partialPath(directory: string): string {
  return join(directory, `.kv-${crypto.randomUUID()}.partial`);
}

/** Removes the partial files of downloads that were killed. */
export async function removeAbandoned(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!PARTIAL_NAME.test(name)) continue;
    const path = join(directory, name);
    const status = await stat(path).catch(() => null); // a concurrent download has finished
    if (status !== null && Date.now() - status.mtimeMs > ABANDONED_AFTER_MS) await rm(path, { force: true });
  }
}

/**
 * Returns the backups with a higher store index than `name`. If `name` is newer than these, it is stale, or the
 * cluster has lost its data and started empty.
 */
export function aheadOf(name: string, backups: readonly string[]): string[] {
  return backups.filter((other) => indexOf(other) > indexOf(name));
}

function indexOf(name: string): number {
  return Number.parseInt(name.slice(name.lastIndexOf("-") + 1), 10);
}

/**
 * Removes all but `keep` backups. `latest` is always kept, even if a wrong clock makes it sort first. Backups
 * that are {@link aheadOf} it are kept in addition, because they may hold the only copy of lost data.
 */
export async function rotate(directory: string, latest: string, keep: number): Promise<string[]> {
  const others = (await listBackups(directory)).filter(
    (name) => name !== latest && indexOf(name) <= indexOf(latest),
  );
  const removed = others.slice(0, Math.max(0, others.length - (keep - 1)));
  for (const name of removed) await rm(join(directory, name), { force: true });
  return removed;
}
