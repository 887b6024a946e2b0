import type { PathLike } from "node:fs";
import { mkdtempDisposable, readdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { expect, test, vi } from "vitest";
import { Staging } from "./staging.ts";

// Simulates a file system that ignores case.
vi.mock(import("node:fs/promises"), async (original) => {
  const fs = await original();
  const lstat = async (path: PathLike) => {
    const [directory, wanted] = [dirname(String(path)), basename(String(path))];
    const found = (await fs.readdir(directory)).find((name) => name.toLowerCase() === wanted.toLowerCase());
    return fs.lstat(join(directory, found ?? wanted));
  };
  return { ...fs, lstat: lstat as typeof fs.lstat };
});

// A batch has 100 files, so the two names are in the same batch or in different ones.
test.each([0, 20, 100])(
  "rejects two names that differ only in case, %i files apart, and leaves no file",
  async (gap) => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "kvctl-staging-"));
    const names = ["name", ...Array.from({ length: gap }, (_, n) => `other-${n}`), "NAME"];
    const files = names.map((name) => ({
      name,
      content: Buffer.of(),
      nearest: ".",
      permissions: { mode: 0o600 },
    }));

    {
      await using staging = new Staging(folder.path);
      await expect(staging.write(files)).rejects.toThrow("the file system ignores case");
    }

    expect(await readdir(folder.path)).toEqual([]);
  },
);
