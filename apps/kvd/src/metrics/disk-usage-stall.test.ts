// Where --wal-dir gives the log a disk of its own, the one with the snapshots may hang alone.

import type * as FsPromises from "node:fs/promises";
import { expect, test, vi } from "vitest";
import { sharedDiskUsage } from "./disk-usage.ts";

const disk = vi.hoisted(() => ({
  waitingCount: 0,
  hang: (): Promise<never> => {
    disk.waitingCount++;
    return Promise.withResolvers<never>().promise;
  },
}));

vi.mock("node:fs/promises", async (importOriginal) => {
  const { hang } = disk;
  return { ...(await importOriginal<typeof FsPromises>()), readdir: hang, stat: hang, statfs: hang };
});

test("scrapes of a disk that hangs keep one thread, and leave the others to the log", async () => {
  const look = sharedDiskUsage({ dataDir: "data", walDir: "log" });

  void look();
  void look();
  await new Promise((resolve) => {
    setImmediate(resolve);
  });

  expect(disk.waitingCount).toBe(1);
});

test("a scrape tells the rest while the disk hangs", async () => {
  const delayed: (() => void)[] = [];
  const after = (_delayMs: number, callback: () => void) => {
    delayed.push(callback);
    return () => undefined;
  };
  const usage = sharedDiskUsage({ dataDir: "data", walDir: "log" }, { after })();

  delayed[0]?.();

  expect(await usage).toEqual({ logBytes: Number.NaN, snapshotBytes: Number.NaN, freeBytes: Number.NaN });
});
