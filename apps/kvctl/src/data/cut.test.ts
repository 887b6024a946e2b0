import { chownSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { lockDirectory } from "@kv/wal/internal";
import { expect, test } from "vitest";
import { kvctl, request, temporaryDirectory, traceOf, writeMember } from "../../test/support/data.ts";

const SEGMENT = "0000000000000000-0000000000000000.wal";

/** Corrupts the entry that contains `text`, and returns its position in `--at` format. */
async function corruptEntry(dataDir: string, text: string): Promise<string> {
  const file = join(dataDir, "member/wal", SEGMENT);
  const bytes = readFileSync(file);
  bytes[bytes.indexOf(text)]! ^= 1;
  writeFileSync(file, bytes);
  const { stdout } = await kvctl("-o", "json", "data", "inspect", dataDir);
  return `0:${JSON.parse(stdout).directories[0].problems[0].at.offset}`;
}

const REQUESTS = ["first", "second", "third"].map((value, i) => request("PUT", `/1/${i}`, value));

test("cuts a single member's WAL at the reported position, listing and saving the discarded entries", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS);
  const at = await corruptEntry(path, "second");
  const corrupted = readFileSync(join(path, "member/wal", SEGMENT));

  const { exitCode, stdout, stderr } = await kvctl("data", "cut", path, "--at", at);

  expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: "" });
  expect(stdout.split("\n").map((line) => line.split("\t").at(-1))).toEqual([
    "discarded entries (as far as they are readable):",
    "PUT /1/1 (6 bytes)",
    "PUT /1/2 (5 bytes)",
    "cut: the WAL is valid up to entry 2; the removed data is saved in",
    `  ${path}/member/wal/${SEGMENT}.cut.broken`,
    "",
  ]);
  expect(readFileSync(join(path, "member/wal", `${SEGMENT}.cut.broken`)).equals(corrupted)).toBe(true);
  expect((await kvctl("export", "--data-dir", path)).stdout).toContain('"value":"first"');
  expect((await kvctl("data", "inspect", path)).exitCode).toBe(0);
  const again = await kvctl("data", "cut", path, "--at", at);
  expect(again.stderr).toContain("the WAL is valid; nothing to cut");
});

test.runIf(process.geteuid?.() === 0)("preserves the WAL's owner when run as root", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS);
  const at = await corruptEntry(path, "second");
  const file = join(path, "member/wal", SEGMENT);
  chownSync(file, 65_534, 65_534);

  await kvctl("data", "cut", path, "--at", at);

  expect(statSync(file)).toMatchObject({ uid: 65_534, gid: 65_534 });
});

test("requires --alone if the cluster has other members", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS, { members: ["a", "b"] });
  const at = await corruptEntry(path, "third");
  const before = traceOf(path);

  const rejected = await kvctl("data", "cut", path, "--at", at);
  const after = traceOf(path);
  const forced = await kvctl("data", "cut", path, "--at", at, "--alone");

  expect(rejected).toMatchObject({ exitCode: 1, stdout: "" });
  expect(rejected.stderr).toMatch(/the cluster has other members: b: remove this member, .* --alone/);
  expect(after).toEqual(before);
  expect(forced.exitCode).toBe(0);
  expect(forced.stdout).toMatch(/\nstart the member once with --force-new-cluster\n$/);
});

test("counts members that were added after the corrupt record", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS, { members: ["a", "b"] });
  const at = await corruptEntry(path, "http://b:1");

  const { stdout } = await kvctl("data", "inspect", path);
  const { stderr } = await kvctl("data", "cut", path, "--at", at);

  expect(stdout).toContain("if the other members are healthy: remove this member");
  expect(stderr).toMatch(/the cluster has other members: 0*b: remove this member, .* --alone/);
});

test("counts the existing member if the corruption precedes this member's own addition", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS, { id: "b", members: ["a", "b"] });
  await corruptEntry(path, "http://b:1");

  const { stdout } = await kvctl("data", "inspect", path);

  expect(stdout).toContain("if the other members are healthy: remove this member");
});

test("requires --alone if the corruption precedes all membership entries", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS);
  const at = await corruptEntry(path, "peerURLs");

  expect((await kvctl("data", "cut", path, "--at", at)).stderr).toContain(
    "cannot determine the cluster's members",
  );
});

test.each([
  [[], "--at SEGMENT:OFFSET required; the corruption begins at 0:"],
  [["--at", "0"], "--at SEGMENT:OFFSET required"],
  [["--at", "7:1"], "no segment 7"],
  [["--at", "0:1"], "nothing was changed"],
])("changes nothing with %j", async (words, message) => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS);
  await corruptEntry(path, "second");
  const before = traceOf(path);

  const { exitCode, stdout, stderr } = await kvctl("data", "cut", path, ...words);

  expect({ exitCode, stdout }).toEqual({ exitCode: 1, stdout: "" });
  expect(stderr).toContain(message);
  expect(traceOf(path)).toEqual(before);
});

test("does not cut a locked directory, which inspect can still read", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, REQUESTS);
  const at = await corruptEntry(path, "second");
  const lock = await lockDirectory(join(path, "member/wal"), nodeFileSystem);
  try {
    const cut = await kvctl("data", "cut", path, "--at", at);
    const inspected = await kvctl("data", "inspect", path);

    expect(cut.stderr).toBe(`Error:  ${path}: in use by a running server; stop it first\n`);
    expect(inspected.exitCode).toBe(5);
    expect(readdirSync(join(path, "member/wal"))).toEqual([SEGMENT]);
  } finally {
    await lock.release();
  }
});
