import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { nodeFileSystem } from "@kv/server";
import { ensureWritable, inspectDataDir, refuseLeftovers } from "./data-dir.ts";
import { recordingLogger } from "./recording-logger.test.support.ts";

test("a backup that was copied into the directory instead of in its place is told of", async () => {
  const dir = await mkdtemp(join(tmpdir(), "kvd-data-"));
  await mkdir(join(dir, "backup", "member"), { recursive: true });
  await mkdir(join(dir, "lost+found"));
  const lines: string[] = [];

  expect(await inspectDataDir(dir, recordingLogger(lines))).toBe("empty");

  const told = lines.filter((line) => line.includes("is a data directory by itself"));
  expect(told).toEqual([expect.stringContaining(`start with --data-dir ${join(dir, "backup")}`)]);
  await rm(dir, { recursive: true });
});

test("a failed call that names no file is told without one", async () => {
  const failure = Object.assign(new Error("EIO: i/o error, fsync"), {
    code: "EIO",
    errno: -5,
    syscall: "fsync",
  });
  using _ = vi.spyOn(nodeFileSystem, "makeDirectory").mockRejectedValue(failure);

  await expect(ensureWritable(tmpdir())).rejects.toThrow(/^cannot access data directory: fsync: \S+ error$/);
});

test("the next flag, which follows where the variable with the directory is empty, is no directory", async () => {
  await expect(refuseLeftovers("--name=a")).rejects.toThrow('there is no directory "--name=a"');
  await expect(refuseLeftovers("no-flag.etcd")).resolves.toBeUndefined();
});

test.each(["~/kv", "~", "$DATA/kv", "${DATA}"])(
  "%s, which no shell has replaced, is no directory",
  async (dir) => {
    await expect(refuseLeftovers(dir)).rejects.toThrow(`there is no directory "${dir}"`);
  },
);

// The second is what systemd makes of a value in quotes.
test.each(["/data/kv # on the SSD", "/data/kv# on the SSD"])(
  "%s, which has the comment behind the variable, is no directory",
  async (dir) => {
    await expect(refuseLeftovers(dir)).rejects.toThrow(`there is no directory "${dir}"`);
  },
);

test.each(["a~", "~a.etcd", "/data/$a", "kv$", "kv#1"])("%s is a name like others", async (dir) => {
  await expect(refuseLeftovers(dir)).resolves.toBeUndefined();
});
