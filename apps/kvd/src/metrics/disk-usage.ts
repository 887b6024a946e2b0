// How much room the files of a member take, and how much is left for them: a full disk ends the member.

import { readdir, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { systemClock } from "@kv/server";
import type { Clock, ServerConfig } from "@kv/server";

/** Bytes; NaN where the system does not tell. */
export interface DiskUsage {
  readonly logBytes: number;
  readonly snapshotBytes: number;
  /** For the log and for snapshots: of their two file systems that with less, because either ends the member. */
  readonly freeBytes: number;
}

type Places = Pick<ServerConfig, "dataDir" | "walDir">;

/** Only a disk that hangs takes longer. Whoever scrapes waits ten seconds, and then takes the whole member for dead. */
const PATIENCE_MS = 3_000;

const UNKNOWN: DiskUsage = { logBytes: Number.NaN, snapshotBytes: Number.NaN, freeBytes: Number.NaN };

/**
 * Looks when it is called, for a while. Who asks while a look is under way gets that one: a disk may hang, and scrapes go on
 * coming.
 */
export function sharedDiskUsage(
  places: Places,
  clock: Pick<Clock, "after"> = systemClock,
): () => Promise<DiskUsage> {
  let underWay: Promise<DiskUsage> | null = null;
  return () => {
    underWay ??= diskUsage(places).finally(() => {
      underWay = null;
    });
    const { promise: late, resolve } = Promise.withResolvers<DiskUsage>();
    const cancel = clock.after(PATIENCE_MS, () => resolve(UNKNOWN));
    return Promise.race([underWay, late]).finally(cancel);
  };
}

/**
 * A look at the files as they are now.
 *
 * One file after the other: on a disk that hangs each look keeps one of libuv's four threads for as long, and syncs of a log
 * on another disk wait for the same threads.
 */
export async function diskUsage({ dataDir, walDir }: Places): Promise<DiskUsage> {
  const log = walDir ?? join(dataDir, "member", "wal");
  const snapshots = join(dataDir, "member", "snap");
  const logBytes = await sizeOf(log);
  // Beside them lies the database of an etcd 3 whose directory was taken over. It may be large, and grows no more.
  const snapshotBytes = await sizeOf(snapshots, ".snap");
  const freeForLog = await freeIn(log);
  const freeForSnapshots = await freeIn(snapshots);
  return { logBytes, snapshotBytes, freeBytes: Math.min(freeForLog, freeForSnapshots) };
}

async function sizeOf(directory: string, ending: string = ""): Promise<number> {
  const names = await readdir(directory).catch(() => null);
  if (names === null) return Number.NaN;
  let sizeBytes = 0;
  for (const name of names.filter((one) => one.endsWith(ending))) {
    // Old files may go while they are looked at.
    const status = await stat(join(directory, name)).catch(() => null);
    if (status?.isFile() === true) sizeBytes += status.size;
  }
  return sizeBytes;
}

async function freeIn(directory: string): Promise<number> {
  const status = await statfs(directory).catch(() => null);
  if (status === null) return Number.NaN;
  // Shares of a host count in other blocks than they recommend for reading. Older releases of Node know only those.
  const { frsize }: { readonly frsize?: number } = status;
  return status.bavail * (frsize === undefined || frsize === 0 ? status.bsize : frsize);
}
