import { mkdir, mkdtemp, rm, statfs, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { diskUsage } from "./disk-usage.ts";

// Uses two file systems that exist on every Linux machine.
test.runIf(process.platform === "linux")(
  "reports the smaller free space if the WAL and snapshots are on different disks",
  async () => {
    const directories = await Promise.all(
      [tmpdir(), "/dev/shm"].map((on) => mkdtemp(join(on, "kvd-usage-"))),
    );
    const free = await Promise.all(
      directories.map(async (directory) => {
        await mkdir(join(directory, "member", "snap"), { recursive: true });
        const { bavail, bsize } = await statfs(directory);
        return bavail * bsize;
      }),
    );
    const [a = "", b = ""] = directories;
    // Allow for concurrent writes by other processes.
    const middle = ((free[0] ?? 0) + (free[1] ?? 0)) / 2 + 100e6;

    expect((await diskUsage({ dataDir: a, walDir: b })).freeBytes).toBeLessThanOrEqual(middle);
    expect((await diskUsage({ dataDir: b, walDir: a })).freeBytes).toBeLessThanOrEqual(middle);

    for (const directory of directories) await rm(directory, { recursive: true });
  },
);

test("does not count a leftover etcd 3 database as a snapshot", async () => {
  const dataDir = await mkdtemp(join(tmpdir(), "kvd-usage-"));
  const snapshots = join(dataDir, "member", "snap");
  await mkdir(snapshots, { recursive: true });
  await writeFile(join(snapshots, "0000000000000002-0000000000000005.snap"), "12345");
  await writeFile(join(snapshots, "db"), "1234567890");

  expect((await diskUsage({ dataDir, walDir: null })).snapshotBytes).toBe(5);

  await rm(dataDir, { recursive: true });
});
