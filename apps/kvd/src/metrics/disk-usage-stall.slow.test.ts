// Tests for a hung snapshot disk. With --wal-dir on another disk, the member keeps running.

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

test("concurrent scrapes of a hung disk occupy only one libuv thread", async () => {
  const measure = sharedDiskUsage({ dataDir: "data", walDir: "log" });

  void measure();
  void measure();
  await new Promise((resolve) => {
    setImmediate(resolve);
  });

  expect(disk.waitingCount).toBe(1);
});

test("reports unknown usage when the disk does not respond in time", async () => {
  const delayed: (() => void)[] = [];
  const after = (_delayMs: number, callback: () => void) => {
    delayed.push(callback);
    return () => undefined;
  };
  const usage = sharedDiskUsage({ dataDir: "data", walDir: "log" }, { after })();

  delayed[0]?.();

  expect(await usage).toEqual({ logBytes: Number.NaN, snapshotBytes: Number.NaN, freeBytes: Number.NaN });
});
