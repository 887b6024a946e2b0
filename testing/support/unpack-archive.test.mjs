import { execFileSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { unpackArchive } from "./unpack-archive.mjs";

const FILES = {
  empty: Buffer.alloc(0),
  zeros: Buffer.alloc(128 * 1024),
  "wal/preallocated": Buffer.concat([Buffer.from("records"), Buffer.alloc(200_000)]),
  "wal/torn": Buffer.concat([Buffer.alloc(200_000), Buffer.from("x"), Buffer.alloc(64 * 1024)]),
};

function createArchive() {
  const root = mkdtempSync(join(tmpdir(), "kv-unpack-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const [source, archive] = [join(root, "source"), join(root, "data.tar.gz")];
  for (const name of ["wal", "snap"]) mkdirSync(join(source, "data", name), { recursive: true, mode: 0o700 });
  for (const [name, bytes] of Object.entries(FILES))
    writeFileSync(join(source, "data", name), bytes, { mode: 0o600 });
  execFileSync("tar", ["czf", archive, "-C", source, "data"]);
  return { root, source, archive };
}

function contentsOf(directory) {
  return globSync("**/*", { cwd: directory })
    .toSorted()
    .map((name) => {
      const status = statSync(join(directory, name));
      return [name, status.mode, status.isFile() && readFileSync(join(directory, name), "base64")];
    });
}

test("reproduces names, modes and bytes, also from the cache", () => {
  const { root, source, archive } = createArchive();
  for (const target of [join(root, "first"), join(root, "second")]) {
    unpackArchive(archive, target);
    expect(contentsOf(target)).toEqual(contentsOf(source));
  }
});

test("unpacks a single entry, and rejects an unknown one", () => {
  const { root, archive } = createArchive();
  unpackArchive(archive, root, { only: "data/wal/torn" });
  expect(globSync("data/**/*", { cwd: root }).toSorted()).toEqual(["data/wal", "data/wal/torn"]);
  expect(() => unpackArchive(archive, root, { only: "data/other" })).toThrow("does not contain data/other");
});
