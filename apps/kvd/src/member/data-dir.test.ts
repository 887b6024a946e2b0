import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { nodeFileSystem } from "@kv/server";
import { ensureWritable, inspectDataDir, rejectUnexpandedPath } from "./data-dir.ts";
import { recordingLogger } from "../../test/support/recording-logger.ts";

const suspicious = (dir: string) => ({ fields: { code: "data-dir-name-suspicious", dir: `"${dir}"` } });

test("warns about a backup nested inside the data directory", async () => {
  const dir = await mkdtemp(join(tmpdir(), "kvd-data-"));
  await mkdir(join(dir, "backup", "member"), { recursive: true });
  await mkdir(join(dir, "lost+found"));
  const lines: string[] = [];

  expect(await inspectDataDir(dir, recordingLogger(lines))).toBe("empty");

  const warnings = lines.filter((line) => line.includes("code=nested-data-dir"));
  expect(warnings).toEqual([expect.stringContaining(`path=${join(dir, "backup")}`)]);
  await rm(dir, { recursive: true });
});

test("omits the path from a system error that has none", async () => {
  const failure = Object.assign(new Error("EIO: i/o error, fsync"), {
    code: "EIO",
    errno: -5,
    syscall: "fsync",
  });
  using _ = vi.spyOn(nodeFileSystem, "makeDirectory").mockRejectedValue(failure);

  await expect(ensureWritable(tmpdir())).rejects.toThrow(/^cannot access data directory: fsync: \S+ error$/);
});

test("rejects a flag that was taken for the directory", async () => {
  await expect(rejectUnexpandedPath("--name=a")).rejects.toMatchObject(suspicious("--name=a"));
  await expect(rejectUnexpandedPath("no-flag.etcd")).resolves.toBeUndefined();
});

test.each(["~/kv", "~", "$DATA/kv", "${DATA}"])("rejects the unexpanded path %s", async (dir) => {
  await expect(rejectUnexpandedPath(dir)).rejects.toMatchObject(suspicious(dir));
});

// systemd produces the second form from a quoted value.
test.each(["/data/kv # on the SSD", "/data/kv# on the SSD"])(
  "rejects the trailing comment in %s",
  async (dir) => {
    await expect(rejectUnexpandedPath(dir)).rejects.toMatchObject(suspicious(dir));
  },
);

test.each(["a~", "~a.etcd", "/data/$a", "kv$", "kv#1"])("accepts %s", async (dir) => {
  await expect(rejectUnexpandedPath(dir)).resolves.toBeUndefined();
});
