import { chmodSync, existsSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

const RECORDED = join(
  import.meta.dirname,
  "../../../../conformance/fixtures/disk/v238-snapshots/data.tar.gz",
);
const SEGMENT = "0000000000000000-0000000000000000.wal";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "kvctl-backup-"));
  unpackArchive(RECORDED, directory);
});
afterEach(() => rmSync(directory, { recursive: true }));

async function run(words: readonly string[], options: { readonly isTerminal: boolean }) {
  const text = { stdout: "", stderr: "" };
  const printer = new Printer({
    stdout: { write: (chunk) => void (text.stdout += chunk) },
    stderr: { write: (chunk) => void (text.stderr += chunk), isTerminal: () => options.isTerminal },
  });
  const exitCode = await runProgram(["backup", ...words], { printer, confirm: () => null, environment: {} });
  return { exitCode, ...text };
}

test("writes the WAL and snapshot to the given directories without output", async () => {
  const words = ["--data-dir", join(directory, "data"), "--backup-dir", join(directory, "copy")];

  const result = await run([...words, "--backup-wal-dir", join(directory, "log")], { isTerminal: false });

  expect(result).toEqual({ exitCode: 0, stdout: "", stderr: "" });
  expect(existsSync(join(directory, "log", SEGMENT))).toBe(true);
  expect(existsSync(join(directory, "copy/member/snap/0000000000000002-00000000000003f2.snap"))).toBe(true);
  expect(existsSync(join(directory, "copy/member/wal"))).toBe(false);
});

test("reports progress and a summary on a terminal", async () => {
  const words = ["--data-dir", join(directory, "data"), "--backup-dir", join(directory, "copy")];

  const { exitCode, stdout, stderr } = await run(words, { isTerminal: true });

  expect({ exitCode, stdout }).toEqual({ exitCode: 0, stdout: "" });
  expect(stderr).toMatch(
    /^read \.\.\.\nwrite snapshot \.\.\.\nwrite log \.\.\.\nsnapshot at index 1010, \d+ entries up to index 105\d, committed up to index 105\d; as member [0-9a-f]+ of cluster [0-9a-f]+\n$/,
  );
});

test("does not overwrite an existing backup", async () => {
  const words = ["--data-dir", join(directory, "data"), "--backup-dir", join(directory, "copy")];
  await run(words, { isTerminal: false });

  const { exitCode, stderr } = await run(words, { isTerminal: false });

  expect(exitCode).toBe(1);
  expect(stderr).toMatch(/^file already exists: .*\/copy\/member\)\. Choose another directory/);
});

test.each([
  ["an argument instead of --backup-dir", (data: string) => ["--data-dir", data, "copy"]],
  [
    "an argument between the flags",
    (data: string) => ["--data-dir", data, "x", "--backup-dir", `${data}-copy`],
  ],
  ["arguments without flags", (data: string) => [data, "copy"]],
])("rejects %s before it copies", async (_what, words) => {
  const { exitCode, stderr } = await run(words(join(directory, "data")), { isTerminal: false });

  expect(exitCode).toBe(1);
  expect(stderr).toMatch(/^Error: {2}unexpected argument /);
});

test("points to the data directory when given its parent", async () => {
  const words = ["--data-dir", directory, "--backup-dir", join(directory, "copy")];

  const { exitCode, stderr } = await run(words, { isTerminal: false });

  expect([exitCode, stderr]).toEqual([
    1,
    `${join(directory, "member/wal")}: no such directory; found member data in ${join(directory, "data")}\n`,
  ]);
});

test("suggests --wal-dir if the WAL directory is missing", async () => {
  const data = join(directory, "data");
  renameSync(join(data, "member/wal"), join(directory, "log"));

  const { stderr } = await run(["--data-dir", data, "--backup-dir", join(directory, "copy")], {
    isTerminal: false,
  });

  expect(stderr).toContain("--wal-dir");
});

test("suggests --wal-dir if the WAL directory is empty", async () => {
  renameSync(join(directory, "data/member/wal", SEGMENT), join(directory, SEGMENT));
  const words = ["--data-dir", join(directory, "data"), "--backup-dir", join(directory, "copy")];

  const { exitCode, stderr } = await run(words, { isTerminal: false });

  expect(exitCode).toBe(1);
  expect(stderr).toContain("no WAL files found; if the WAL is elsewhere, set --wal-dir");
});

test.runIf(process.geteuid?.() === 0)(
  "reports another user's directory as inaccessible, not missing",
  async () => {
    const data = join(directory, "data");
    chmodSync(directory, 0o711);
    chmodSync(data, 0o700);
    process.seteuid?.(65_534);
    try {
      const { exitCode, stderr } = await run(["--data-dir", data, "--backup-dir", join(directory, "copy")], {
        isTerminal: false,
      });

      expect(exitCode).toBe(1);
      expect(stderr).toBe(
        `${join(data, "member/wal")}: permission denied: ${data} is owned by uid 0, but kvctl runs as uid 65534\n`,
      );
    } finally {
      process.seteuid?.(0);
    }
  },
);

test("names a missing directory", async () => {
  const words = ["--data-dir", join(directory, "dta"), "--backup-dir", join(directory, "copy")];

  const { exitCode, stderr } = await run(words, { isTerminal: false });

  expect([exitCode, stderr]).toEqual([1, `${join(directory, "dta/member/wal")}: no such directory\n`]);
});
