// Missing or incomplete member data produces a one-line error and a specific exit code.

import { mkdirSync, readdirSync, renameSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { kvctl, temporaryDirectory } from "../../test/support/data.ts";

const UNREADABLE = 3;
const NO_DATA = 7;
const INCOMPLETE = 8;

test.each<[string, (path: string) => void, number, RegExp]>([
  ["a missing directory", (path) => rmSync(path, { recursive: true }), NO_DATA, /no such directory$/],
  ["an empty directory", (path) => empty(path), NO_DATA, /the directory is empty$/],
  [
    "an unrelated directory",
    (path) => (empty(path), mkdirSync(join(path, "lib"))),
    NO_DATA,
    /not a data directory/,
  ],
  [
    "the parent of a data directory",
    (path) => (empty(path), mkdirSync(join(path, "default/member"), { recursive: true })),
    NO_DATA,
    /found member data in .*\/default$/,
  ],
  [
    "a file",
    (path) => (rmSync(path, { recursive: true }), writeFileSync(path, "text")),
    NO_DATA,
    /: not a kv backup$/,
  ],
  [
    "a member without a WAL",
    (path) => rmSync(join(path, "member/wal"), { recursive: true }),
    INCOMPLETE,
    /found snapshots but no WAL: .*--wal-dir/,
  ],
  [
    "a WAL that starts after the snapshot",
    (path) => (rmSync(segmentOf(path, 0)), rmSync(segmentOf(path, 0))),
    INCOMPLETE,
    /no segment starts at or before/,
  ],
  [
    "a WAL with a missing segment",
    (path) => {
      for (const name of readdirSync(join(path, "member/snap"))) rmSync(join(path, "member/snap", name));
      rmSync(segmentOf(path, 1));
    },
    INCOMPLETE,
    /does not follow/,
  ],
])("reports %s", async (_name, prepare, status, message) => {
  using directory = temporaryDirectory("v2013-snapshots");
  const path = join(directory.path, "data");
  prepare(path);

  const { exitCode, stdout, stderr } = await kvctl("data", "inspect", path);
  const exported = await kvctl("export", "--data-dir", path);

  expect(exitCode).toBe(status);
  expect(stdout + stderr).toMatch(new RegExp(message, "m"));
  if (stdout === "") {
    expect(stderr).toMatch(/^Error: {2}.*\n$/);
    // Only `data inspect` also accepts a backup file.
    expect(exported).toEqual({ exitCode, stdout, stderr: stderr.replace("a kv backup", "a directory") });
  }
});

test("--without-log exports the last snapshot if the WAL is lost", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  rmSync(join(path, "member/wal"), { recursive: true });

  const rejected = await kvctl("export", "--data-dir", path);
  const exported = await kvctl("export", "--data-dir", path, "--without-log");

  expect(rejected).toMatchObject({ exitCode: INCOMPLETE, stdout: "" });
  expect(exported.exitCode).toBe(INCOMPLETE);
  expect(exported.stderr).toMatch(/^Warning: {2}exporting the state at entry 1010: /);
  expect(exported.stdout).toContain('"key":"/load');
});

test.runIf(process.geteuid?.() === 0)(
  "a permission error names the owner's uid and the current uid",
  async () => {
    using directory = temporaryDirectory("v238-basic");
    const path = join(directory.path, "data");
    process.seteuid?.(65_534);
    try {
      const { exitCode, stdout, stderr } = await kvctl("data", "inspect", path);
      expect({ exitCode, stdout }).toEqual({ exitCode: UNREADABLE, stdout: "" });
      expect(stderr).toMatch(
        /^Error: {2}.*permission denied: .* is owned by uid 0, but kvctl runs as uid 65534\n$/,
      );
    } finally {
      process.seteuid?.(0);
    }
  },
);

test("reports a purged WAL that has no valid snapshot", async () => {
  using directory = temporaryDirectory("v2013-purged-wal");
  const path = join(directory.path, "data");
  for (const name of readdirSync(join(path, "member/snap")))
    truncateSync(join(path, "member/snap", name), 99);

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(5);
  expect(stdout).toMatch(/^log +entries 367 to 658 in 5 segments/m);
  expect(stdout).toContain("DAMAGED    no snapshot is valid, and the WAL begins at entry 367\n");
});

test("distinguishes a truncated copy from a torn write", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  truncateSync(segmentOf(path, 0), 60_000); // before the snapshot record

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(INCOMPLETE);
  expect(stdout).toContain("INCOMPLETE the WAL has no record of snapshot 1010");
});

test("accepts the member subdirectory and a separate WAL directory", async () => {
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
