import {
  closeSync,
  constants,
  fsyncSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  writeFileSync,
  writev,
} from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { PowerLossModel } from "./power-loss.mjs";

function fsync(path) {
  const fd = openSync(path, "r");
  fsyncSync(fd);
  closeSync(fd);
}

test("a file needs an fsync of its content and of each new directory entry", async () => {
  using disk = await PowerLossModel.start();
  mkdirSync(join(disk.path, "a"));
  writeFileSync(join(disk.path, "a/file"), "text");

  const trees = ["", "a", "a/file"].map((name) => (fsync(join(disk.path, name)), disk.durable()));

  expect(trees).toEqual([{ a: null }, { a: null, "a/file": "" }, { a: null, "a/file": "text" }]);
});

test.runIf(process.platform === "linux")("an O_DSYNC write makes only its own range durable", async () => {
  using disk = await PowerLossModel.start();
  disk.restore({ file: "a" });
  writeFileSync(join(disk.path, "file"), "b", { flag: "a" });
  const fd = openSync(join(disk.path, "file"), constants.O_WRONLY | constants.O_DSYNC);

  await new Promise((resolve) => writev(fd, [Buffer.from("c")], 2, resolve));
  closeSync(fd);

  expect(disk.durable()).toEqual({ file: "a\0c" });
});

test.each([
  [true, ["old", "new"]],
  [false, ["old", ""]],
])("a rename after a write with flush: %s leaves one of %j", async (flush, versions) => {
  using disk = await PowerLossModel.start();
  disk.restore({ file: "old" });

  await writeFile(join(disk.path, "next"), "new", { flush });
  renameSync(join(disk.path, "next"), join(disk.path, "file"));

  expect(new Set(disk.crashStates().map(({ file }) => file))).toEqual(new Set(versions));
});

test("unsynced changes of a directory reach the disk in any order", async () => {
  using disk = await PowerLossModel.start();
  disk.restore({ a: "", b: "" });

  for (const name of ["a", "b"]) rmSync(join(disk.path, name));

  expect(new Set(disk.crashStates())).toEqual(new Set([{ a: "", b: "" }, { a: "" }, { b: "" }, {}]));
});
