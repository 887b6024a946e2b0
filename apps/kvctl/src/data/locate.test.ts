// What is no whole member gets one line, and a status for its kind.

import { mkdirSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { kvctl, temporaryDirectory } from "./data.test.support.ts";

const UNREADABLE = 3;
const NO_DATA = 7;
const INCOMPLETE = 8;

test.each<[string, (path: string) => void, number, RegExp]>([
  ["nothing at all", (path) => rmSync(path, { recursive: true }), NO_DATA, /there is no such directory$/],
  ["an empty directory", (path) => empty(path), NO_DATA, /it is empty$/],
  [
    "something else",
    (path) => (empty(path), mkdirSync(join(path, "lib"))),
    NO_DATA,
    /there is no member in it/,
  ],
  [
    "the directory of a service, which has that of the member in it",
    (path) => (empty(path), mkdirSync(join(path, "default/member"), { recursive: true })),
    NO_DATA,
    /there is a member in .*\/default$/,
  ],
  [
    "a file",
    (path) => (rmSync(path, { recursive: true }), writeFileSync(path, "")),
    NO_DATA,
    /it is a file, not a directory$/,
  ],
  [
    "a member without a log",
    (path) => rmSync(join(path, "member/wal"), { recursive: true }),
    INCOMPLETE,
    /there are snapshots but no log: .*--wal-dir/,
  ],
  [
    "a log that begins behind the snapshot",
    (path) => (rmSync(segmentOf(path, 0)), rmSync(segmentOf(path, 0))),
    INCOMPLETE,
    /no segment starts at or before/,
  ],
  [
    "a log with a hole",
    (path) => {
      for (const name of readdirSync(join(path, "member/snap"))) rmSync(join(path, "member/snap", name));
      rmSync(segmentOf(path, 1));
    },
    INCOMPLETE,
    /does not follow/,
  ],
])("%s", async (_name, prepare, status, message) => {
  using directory = temporaryDirectory("v2013-snapshots");
  const path = join(directory.path, "data");
  prepare(path);

  const { exitCode, stdout, stderr } = await kvctl("data", "inspect", path);
  const exported = await kvctl("export", "--data-dir", path);

  expect(exitCode).toBe(status);
  expect(stdout + stderr).toMatch(new RegExp(message, "m"));
  if (stdout === "") {
    expect(stderr).toMatch(/^Error: {2}.*\n$/);
    expect(exported).toEqual({ exitCode, stdout, stderr });
  }
});

test("where the log is lost, the keys of the last snapshot can be had", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  rmSync(join(path, "member/wal"), { recursive: true });

  const refused = await kvctl("export", "--data-dir", path);
  const exported = await kvctl("export", "--data-dir", path, "--without-log");

  expect(refused).toMatchObject({ exitCode: INCOMPLETE, stdout: "" });
  expect(exported.exitCode).toBe(INCOMPLETE);
  expect(exported.stderr).toMatch(/^Warning: {2}the keys are those of entry 1010: /);
  expect(exported.stdout).toContain('"key":"/load');
});

test.runIf(process.geteuid?.() === 0)("files of another user name both", async () => {
  using directory = temporaryDirectory("v238-basic");
  const path = join(directory.path, "data");
  process.seteuid?.(65_534);
  try {
    const { exitCode, stdout, stderr } = await kvctl("data", "inspect", path);
    expect({ exitCode, stdout }).toEqual({ exitCode: UNREADABLE, stdout: "" });
    expect(stderr).toMatch(/^Error: {2}.*permission denied: .* belongs to user 0, and this is user 65534\n$/);
  } finally {
    process.seteuid?.(0);
  }
});

test("without a whole snapshot a log that begins later says so", async () => {
  using directory = temporaryDirectory("v2013-purged-wal");
  const path = join(directory.path, "data");
  for (const name of readdirSync(join(path, "member/snap")))
    truncateSync(join(path, "member/snap", name), 99);

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(5);
  expect(stdout).toMatch(/^log +entries 367 to 658 in 5 segments/m);
  expect(stdout).toContain("DAMAGED    no snapshot is whole, and the log begins at entry 367\n");
});

test("a copy that ended too early is told apart from an unfinished write", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  truncateSync(segmentOf(path, 0), 60_000); // in front of the snapshot's record

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(INCOMPLETE);
  expect(stdout).toContain("INCOMPLETE the log knows nothing of the snapshot 1010");
});

test("the member directory itself and a log elsewhere are found", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  const { stdout } = await kvctl("data", "inspect", path);

  expect(await kvctl("data", "inspect", join(path, "member"))).toMatchObject({ exitCode: 0, stdout });
  renameSync(join(path, "member/wal"), join(directory.path, "log"));
  const elsewhere = ["--wal-dir", join(directory.path, "log")];
  expect(await kvctl("data", "inspect", ...elsewhere, path)).toMatchObject({ exitCode: 0, stdout });
  expect((await kvctl("export", "--data-dir", path, ...elsewhere, "/load/c")).exitCode).toBe(0);
});

function empty(path: string): void {
  rmSync(path, { recursive: true });
  mkdirSync(path);
}

function segmentOf(path: string, number: number): string {
  const wal = join(path, "member/wal");
  return join(wal, readdirSync(wal).toSorted()[number] ?? "");
}
