import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, join, relative, resolve } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { mountPointsIn } from "./mounts.ts";

test("every path to a directory has the same mount points", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kv-mounts-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const [root, link] = [resolve("/"), join(directory, "link")];
  await symlink(root, link, "junction");
  const names = (await mountPointsIn(root)).map((path) => basename(path));

  expect(names.includes("proc")).toBe(process.platform === "linux");
  for (const path of [link, relative(".", root) || "."])
    expect(await mountPointsIn(path)).toStrictEqual(names.map((name) => join(path, name)));
});
