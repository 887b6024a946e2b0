// Measures the size of a member's files and the free space on their disks. A full disk stops the member.

import { readdir, stat, statfs } from "node:fs/promises";
import { join } from "node:path";
import { systemClock } from "@kv/server";
import type { Clock, ServerConfig } from "@kv/server";

/** Sizes in bytes. A value is NaN if it cannot be determined. */
export interface DiskUsage {
  readonly logBytes: number;
  readonly snapshotBytes: number;
  /**
   * The smaller free space of the WAL and snapshot file systems, because filling either one stops the member.
   */
  readonly freeBytes: number;
}

type Directories = Pick<ServerConfig, "dataDir" | "walDir">;

/**
 * Only a hung disk takes longer. Prometheus times out after ten seconds and would then mark the member as
 * down.
 */
const TIMEOUT_MS = 3_000;

const UNKNOWN: DiskUsage = { logBytes: Number.NaN, snapshotBytes: Number.NaN, freeBytes: Number.NaN };

/**
 * Returns a function that measures disk usage with a timeout. Concurrent calls share one measurement, because
 * scrapes keep arriving while a disk is hung.
 */
export function sharedDiskUsage(
  dirs: Directories,
  clock: Pick<Clock, "after"> = systemClock,
): () => Promise<DiskUsage> {
  let inFlight: Promise<DiskUsage> | null = null;
  return () => {
    inFlight ??= diskUsage(dirs).finally(() => {
      inFlight = null;
    });
    const { promise: timedOut, resolve } = Promise.withResolvers<DiskUsage>();
    const cancel = clock.after(TIMEOUT_MS, () => resolve(UNKNOWN));
    return Promise.race([inFlight, timedOut]).finally(cancel);
  };
}

/**
 * Measures the current disk usage.
 *
 * The calls are sequential. On a hung disk each one blocks one of libuv's four threads, which WAL fsyncs on
 * another disk also need.
 */
export async function diskUsage({ dataDir, walDir }: Directories): Promise<DiskUsage> {
  const log = walDir ?? join(dataDir, "member", "wal");
  const snapshots = join(dataDir, "member", "snap");
  const logBytes = await sizeOf(log);
  // Skip the database left by etcd 3 after a takeover. It may be large, but it no longer grows.
  const snapshotBytes = await sizeOf(snapshots, ".snap");
  const freeForLog = await freeIn(log);
  const freeForSnapshots = await freeIn(snapshots);
  return { logBytes, snapshotBytes, freeBytes: Math.min(freeForLog, freeForSnapshots) };
}

async function sizeOf(directory: string, suffix: string = ""): Promise<number> {
  const names = await readdir(directory).catch(() => null);
  if (names === null) return Number.NaN;
  let sizeBytes = 0;
  for (const name of names.filter((one) => one.endsWith(suffix))) {
    // The file may have been purged since the directory was listed.
    const status = await stat(join(directory, name)).catch(() => null);
    if (status?.isFile() === true) sizeBytes += status.size;
  }
  return sizeBytes;
}

async function freeIn(directory: string): Promise<number> {
  const status = await statfs(directory).catch(() => null);
  if (status === null) return Number.NaN;
  // Block counts are in units of frsize, which differs from bsize on host shares. Older Node.js releases
  // report only bsize.
  const { frsize }: { readonly frsize?: number } = status;
  return status.bavail * (frsize === undefined || frsize === 0 ? status.bsize : frsize);
}
