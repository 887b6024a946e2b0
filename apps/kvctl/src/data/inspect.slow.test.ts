import { copyFileSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { EMPTY_CONF_STATE } from "@kv/raft";
import { pathsOf, reopenStorage } from "@kv/wal";
import { kvctl, request, temporaryDirectory, writeMember } from "../../test/support/data.ts";
import { STATUS_OF } from "./data-error.ts";
import { findMember } from "./locate.ts";
import { readMember } from "./read-member.ts";
import { REPLACE } from "./report.ts";

const EMPTY_DIRECTORY_ADVICE = "move its data directory aside";

const DIFFERENT = 6;
const [A, B, C] = ["a", "b", "c"];
const CLUSTER = { members: [A, B, C] };

test("reports corruption, the entries it loses and how to recover", async () => {
  using directory = temporaryDirectory("v238-crc-flip");
  const path = join(directory.path, "data");

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(5);
  expect(stdout).toBe(`\
member     837219e913a142eb (v238-basic) of cluster 5e9009d684e07c95, written by etcd 2 or kv, cluster version 2.3.0
members    v238-basic
snapshots  none
log        entries 1 to 23 in 1 segment, committed up to 23, term 2
keys       15 keys, 8 directories, 2 with a TTL, at index 22
DAMAGED    wal: crc mismatch: the crc is 08ba645c, the record says e9fe9f48; this is not the end of an unfinished write: a valid frame follows at offset 3236 (0000000000000000-0000000000000000.wal at offset 3147)
           lost after it: 24 entries, 24 to 47
           to keep the data up to entry 23: kvctl data cut ${path} --at 0:3147
           restore a backup only if it is more recent; inspect it to compare
verdict    damaged: a server cannot start from this directory
`);
});

test("includes --wal-dir in the suggested cut command", async () => {
  using directory = temporaryDirectory("v238-crc-flip");
  const [path, log] = [join(directory.path, "data"), join(directory.path, "log")];
  renameSync(join(path, "member/wal"), log);

  const { stdout } = await kvctl("data", "inspect", path, "--wal-dir", log);

  expect(stdout).toContain(`kvctl data cut ${path} --wal-dir ${log} --at 0:3147\n`);
});

test.each([
  ["is empty, as after lost writes on an SD card", 0],
  ["has corrupt metadata", 40],
])("suggests exporting the snapshot of a single member whose WAL %s", async (_what, offset) => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  const wal = join(path, "member/wal", readdirSync(join(path, "member/wal"))[0]!);
  const bytes = readFileSync(wal);
  bytes[offset]! ^= 0xff;
  writeFileSync(wal, offset === 0 ? "" : bytes);

  const { stdout } = await kvctl("data", "inspect", path);
  const { stderr } = await kvctl("data", "cut", path, "--at", "0:12");

  expect(stdout).toContain(`up to entry 1010: kvctl export --without-log --hidden --data-dir ${path}\n`);
  // Replacing the only member would lose its data. The second assertion keeps the first one meaningful.
  expect(stdout + stderr).not.toContain(EMPTY_DIRECTORY_ADVICE);
  expect(REPLACE).toContain(EMPTY_DIRECTORY_ADVICE);
});

test.each([
  ["a single-member cluster starts without them; restore", [A]],
  ["if the other members are healthy: remove", [A, B]],
])("reports an empty last segment with the advice: %s", async (advice, members) => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, [request("PUT", "/1/x", "1")], { members });
  const segment = "0000000000000001-0000000000000010.wal";
  writeFileSync(join(path, "member/wal", segment), "");

  const { exitCode, stdout } = await kvctl("data", "inspect", path);

  expect(exitCode).toBe(8);
  expect(stdout).toContain(
    `INCOMPLETE ${segment} has lost its records: entries after ${members.length + 1} may be missing\n`,
  );
  expect(stdout).toContain(advice);
});

test("a backup recovers the newest snapshot if the last segment is empty", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const [path, copy] = [join(directory.path, "data"), join(directory.path, "copy")];
  const { stdout: keys } = await kvctl("export", "--data-dir", path, "/load");
  // This segment starts before the snapshot at index 1010, so earlier segments are not needed.
  writeFileSync(join(path, "member/wal/0000000000000001-00000000000003e8.wal"), "");

  const { stdout } = await kvctl("data", "inspect", path);
  const { exitCode } = await kvctl("backup", "--data-dir", path, "--backup-dir", copy);

  expect(stdout).toContain(
    "to keep the data up to entry 1010: run kvctl backup on this directory and restore that backup\n",
  );
  expect(exitCode).toBe(0);
  expect((await kvctl("export", "--data-dir", copy, "/load")).stdout).toBe(keys);
});

test("reports consistent members as equal at their last common index", async () => {
  using directory = temporaryDirectory("v238-three-members");
  const paths = ["n1", "n2", "n3"].map((name) => join(directory.path, "data", name));

  const { exitCode, stdout } = await kvctl("-o", "json", "data", "inspect", ...paths);

  expect(exitCode).toBe(0);
  expect(JSON.parse(stdout).comparison).toEqual({
    fits: true,
    reasons: [],
    raftIndex: 290,
    equal: paths,
    different: [],
    behind: [],
  });
});

test("compares at the lagging member's index and names a differing key", async () => {
  using directory = temporaryDirectory();
  const [one = "", two = "", three = ""] = [A, B, C].map((name) => join(directory.path, name));
  const requests = [request("PUT", "/1/x", "1"), request("PUT", "/1/y", "1"), request("PUT", "/1/z", "1")];
  await writeMember(one, requests, { ...CLUSTER, id: A });
  await writeMember(two, requests.slice(0, 2), { ...CLUSTER, id: B });
  await writeMember(three, [requests[0]!, request("PUT", "/1/y", "2"), requests[2]!], { ...CLUSTER, id: C });

  const { exitCode, stdout } = await kvctl("data", "inspect", one, two, three);

  expect(exitCode).toBe(DIFFERENT);
  expect(stdout.split("\n").slice(-4)).toEqual([
    `${two} is 1 committed entry behind`,
    `same keys at entry 5: ${one}, ${two}`,
    `DIFFERENT at entry 5: ${three} and ${one}, at /1/y`,
    "",
  ]);
});

test("compares at the newest snapshot, skipping a member that has not reached it", async () => {
  using directory = temporaryDirectory();
  const [one = "", two = "", three = ""] = [A, B, C].map((name) => join(directory.path, name));
  const requests = [request("PUT", "/1/x", "1"), request("PUT", "/1/y", "1")];
  await writeMember(one, requests, { ...CLUSTER, id: A });
  await writeMember(two, requests, { ...CLUSTER, id: B });
  await writeMember(three, requests.slice(0, 1), { ...CLUSTER, id: C });
  const { state } = await readMember(await findMember(one, ""));
  state.store.set("/1/x", { value: "only in the snapshot", dir: false, expiration: null, refresh: false });
  const meta = { index: state.index, term: 1, confState: { ...EMPTY_CONF_STATE, voters: state.voters } };
  const data = Buffer.concat([...state.store.freeze().slices()].filter((chunk) => chunk !== null));
  const { stable } = await reopenStorage(pathsOf(one));
  await stable.saveSnapshot({ meta, data });
  await stable.close();

  const { exitCode, stdout } = await kvctl("data", "inspect", three, one, two);

  expect(stdout.split("\n").slice(-3)).toEqual([
    `${three} is 1 committed entry behind, too far to compare`,
    `DIFFERENT at entry 5: ${two} and ${one}, at /1/x`,
    "",
  ]);
  expect(exitCode).toBe(DIFFERENT);
  expect((await kvctl("data", "inspect", one, three)).stdout).toContain("the keys cannot be compared");
});

test("rejects directories from different clusters and duplicates of one member", async () => {
  using directory = temporaryDirectory("v238-basic");
  const [own, foreign] = [join(directory.path, "own"), join(directory.path, "data")];
  await writeMember(own, []);

  const mismatches = await kvctl("data", "inspect", own, foreign);
  const duplicates = await kvctl("data", "inspect", own, own);
  const withNothing = await kvctl("data", "inspect", own, join(directory.path, "nothing"));

  expect(mismatches.exitCode).toBe(DIFFERENT);
  expect(mismatches.stdout).toContain("DIFFERENT clusters: c, 5e9009d684e07c95\n");
  expect(duplicates.exitCode).toBe(DIFFERENT);
  expect(duplicates.stdout).toContain(`SAME member a: ${own}, ${own}; start at most one of them\n`);
  expect(withNothing.exitCode).toBe(7);
});

test("omits uncommitted entries, except in a single-member cluster", async () => {
  using directory = temporaryDirectory();
  const requests = [request("PUT", "/1/x", "1"), request("PUT", "/1/y", "1")];
  const [alone, member] = [join(directory.path, "alone"), join(directory.path, "member")];
  await writeMember(alone, requests, { openCount: 1 });
  await writeMember(member, requests, { ...CLUSTER, openCount: 1 });

  const all = await kvctl("export", "--data-dir", alone);
  const agreed = await kvctl("export", "--data-dir", member);

  expect(all).toEqual({
    exitCode: 0,
    stdout: '{"key":"","dir":true}\n{"key":"/x","value":"1"}\n{"key":"/y","value":"1"}\n',
    stderr: "",
  });
  expect(agreed.stdout).toBe('{"key":"","dir":true}\n{"key":"/x","value":"1"}\n');
  expect(agreed.stderr).toMatch(/^Warning: {2}1 entry at the end of the WAL omitted: /);
});

test("a backup includes a last write that was not yet marked as committed", async () => {
  using directory = temporaryDirectory();
  const [member, copy] = [join(directory.path, "member"), join(directory.path, "copy")];
  await writeMember(member, [request("PUT", "/1/x", "1")], { ...CLUSTER, openCount: 1 });
  await kvctl("backup", "--data-dir", member, "--backup-dir", copy);

  const exported = await kvctl("export", "--data-dir", copy, "/x");

  expect(exported).toEqual({ exitCode: 0, stdout: '{"key":"","value":"1"}\n', stderr: "" });
});

test("export supports --hidden and single keys, and reports a missing key as the server would", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, [request("PUT", "/1/d/_h", "1"), request("PUT", "/1/d/x", "2")]);
  const run = (...words: string[]): ReturnType<typeof kvctl> => kvctl("export", "--data-dir", path, ...words);

  expect((await run("--hidden", "/d")).stdout).toBe(
    '{"key":"","dir":true}\n{"key":"/_h","value":"1"}\n{"key":"/x","value":"2"}\n',
  );
  expect((await run("d/x/")).stdout).toBe('{"key":"","value":"2"}\n');
  expect(await run("/../0/members")).toMatchObject({ exitCode: 1, stdout: "" });
  expect(await run("/0/members")).toEqual({
    exitCode: 4,
    stdout: "",
    stderr: "Error:  100: Key not found (/0) [3]\n",
  });
  expect((await run("--quorum")).exitCode).toBe(1);
  expect((await kvctl("export", "--hidden")).stderr).toContain("--hidden and --wal-dir require --data-dir");
});

test("--log lists entries with positions and without values, including those after corruption", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  const requests = [request("PUT", "/1/x", "secret"), request("QGET", "/1/x"), request("DELETE", "/1/x")];
  await writeMember(path, requests);
  const wal = join(path, "member/wal", readdirSync(join(path, "member/wal"))[0]!);

  const whole = await kvctl("data", "inspect", "--log", path);
  const bytes = readFileSync(wal);
  bytes[bytes.indexOf("secret")]! ^= 1;
  writeFileSync(wal, bytes);
  const corrupted = await kvctl("-o", "json", "data", "inspect", "--log", path);

  expect(whole.exitCode).toBe(0);
  expect(whole.stdout.split("\n").map((line) => line.split("\t").toSpliced(2, 1))).toEqual([
    ["1", "1", "add member a http://a:1"],
    ["2", "1", "PUT /1/x (6 bytes)"],
    ["3", "1", "QGET /1/x"],
    ["4", "1", "DELETE /1/x"],
    [""],
  ]);
  expect(corrupted.exitCode).toBe(5);
  const lines = corrupted.stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  expect(lines.map(({ index, kind, isLost }) => [index, kind, isLost])).toEqual([
    [1, "membership", false],
    [2, "request", true],
    [3, "request", true],
    [4, "request", true],
  ]);
  expect(lines[1]).toMatchObject({ method: "PUT", path: "/1/x", valueBytes: 6, expiration: null, term: 1 });
});

test("--before recovers a deleted key despite newer snapshots", async () => {
  using directory = temporaryDirectory("v238-snapshots");
  const path = join(directory.path, "data");
  const key = "/load/b/k005";
  const valueBefore = (entry: number | string) =>
    kvctl("export", "--data-dir", path, "--before", `${entry}`, key);

  const { stdout } = await kvctl("data", "inspect", "--log", path);
  const removed = /^(\d+)\t.*\tDELETE \/1\/load\/b\/k005$/m.exec(stdout)?.[1] ?? "";

  expect(removed).toBe("509");
  expect(await valueBefore(removed)).toEqual({
    exitCode: 0,
    stdout: '{"key":"","value":"value-449-b"}\n',
    stderr: expect.stringMatching(/^stopped before WAL entry 509, at index \d+; .* use --at\n$/),
  });
  expect((await valueBefore(510)).stderr).toMatch(
    /^stopped before WAL entry 510.*\nError: {2}100: Key not found/,
  );
  expect((await valueBefore(99_999)).stderr).toMatch("--before 99999: the WAL ends at entry ");
});

test("warns that v2 keys exported from etcd 3 may be stale", async () => {
  expect(await warningsAt("v3423-mixed-v3")).toContain("after 'gateway to-v3' they are stale");
  expect(await warningsAt("v238-snapshots")).not.toContain("to-v3");
});

test("--before fails if the requested state was purged", async () => {
  using directory = temporaryDirectory("v2013-purged-wal");

  const { exitCode, stdout, stderr } = await kvctl(
    "export",
    "--data-dir",
    join(directory.path, "data"),
    "--before",
    "9",
  );

  expect([exitCode, stdout]).toEqual([1, ""]);
  expect(stderr).toContain("--before 9: this member no longer has the state before that entry");
});

test("counts expired keys only within the exported subtree", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  const until2001 = Buffer.from([0x48, 0x80, 0x80, 0x90, 0xbb, 0xba, 0xd6, 0xad, 0xf0, 0x0d]);
  const registration = Buffer.concat([request("PUT", "/1/services/x", "1"), until2001]);
  const session = Buffer.concat([request("PUT", "/1/session"), Buffer.from([0x28, 1]), until2001]); // a directory
  const inSession = request("PUT", "/1/session/z", "3");
  await writeMember(path, [request("PUT", "/1/config/y", "2"), registration, session, inSession]);
  const warningsOf = async (key: string) => (await kvctl("export", "--data-dir", path, key)).stderr;

  expect(await warningsOf("/config")).toBe("");
  expect(await warningsOf("/services")).toBe("Warning:  1 expired key omitted\n");
  expect(await warningsOf("/session/z")).toMatch(/^Warning: {2}1 expired key omitted\n/);
});

/** Returns the stderr output of exporting a recording. */
async function warningsAt(recording: string): Promise<string> {
  using directory = temporaryDirectory(recording);
  return (await kvctl("export", "--data-dir", join(directory.path, "data"))).stderr;
}

/** Flips one bit in `file` and returns the advice for the first problem. */
async function adviceAfter(path: string, file: string, offset: number): Promise<string> {
  const bytes = readFileSync(join(path, file));
  bytes[offset]! ^= 1;
  writeFileSync(join(path, file), bytes);
  const { stdout } = await kvctl("-o", "json", "data", "inspect", path);
  return JSON.parse(stdout).directories[0].problems[0].advice.join("; ");
}

const SEGMENT = "member/wal/0000000000000000-0000000000000000.wal";

test("recommends a cut before a backup if kvd has taken over an etcd 3 directory", async () => {
  using directory = temporaryDirectory("v238-basic");
  using previous = temporaryDirectory("v3423-v2only");
  const path = join(directory.path, "data");
  mkdirSync(join(path, "member/snap"), { recursive: true });
  copyFileSync(join(previous.path, "data/member/snap/db"), join(path, "member/snap/db"));

  expect(await adviceAfter(path, SEGMENT, 3_200)).toMatch(
    /^to keep the data up to entry \d+: kvctl data cut /,
  );
});

test("treats a single member with corrupt WAL metadata as a single-member cluster", async () => {
  using directory = temporaryDirectory("v238-basic");

  expect(await adviceAfter(join(directory.path, "data"), SEGMENT, 40)).toContain(
    "for a single-member cluster: restore a backup",
  );
});

test("accounts for --force-new-cluster entries after the corruption", async () => {
  using directory = temporaryDirectory("v238-members-force-new");

  const advice = await adviceAfter(join(directory.path, "data"), SEGMENT, 1_954);

  expect(advice).toMatch(/^to keep the data up to entry 16: kvctl data cut .* --alone; /);
});

test("does not assume a single-member cluster if a joined member's snapshot is corrupt", async () => {
  using directory = temporaryDirectory("v238-joined-by-snapshot");
  const path = join(directory.path, "data/B");

  const advice = await adviceAfter(path, "member/snap/0000000000000002-00000000000014b1.snap", 5_000);

  expect(advice).toMatch(
    /^if the other members are healthy: remove this member.*; for a single-member cluster: restore a backup/,
  );
  expect(advice).not.toContain("data cut");
});

test("reports corruption in an obsolete segment as a note", async () => {
  using directory = temporaryDirectory("v2013-purged-wal");
  const path = join(directory.path, "data");
  const wal = join(path, "member/wal");
  const oldest = join(wal, readdirSync(wal).toSorted()[0]!);
  const bytes = readFileSync(oldest);
  bytes[1_000]! ^= 1;
  writeFileSync(oldest, bytes);

  const inspected = await kvctl("data", "inspect", path);
  const listed = await kvctl("data", "inspect", "--log", path);

  expect(inspected.exitCode).toBe(0);
  expect(inspected.stdout).toMatch(/^note .*that segment is no longer needed$/m);
  expect(listed.exitCode).toBe(0);
  expect(listed.stderr).toMatch(/^Warning: .*that segment is no longer needed\n$/);
  expect(listed.stdout).not.toContain("LOST");
  expect(listed.stdout).toMatch(/^658\t/m);
});

test("does not tell a newly added member to use --force-new-cluster unconditionally", async () => {
  using directory = temporaryDirectory();
  await writeMember(directory.path, [request("PUT", "/1/x", "1")], { id: B, members: [A] });

  const { stdout } = await kvctl("data", "inspect", directory.path);

  expect(stdout).toMatch(
    /start it once with --force-new-cluster\n +if this member was just added, start it normally/,
  );
});

test("reports usage errors before reading any files", async () => {
  expect((await kvctl("data", "inspect")).stderr).toBe("Error:  data directory required\n");
  expect((await kvctl("data", "inspect", "--log", "/a", "/b")).exitCode).toBe(1);
  expect((await kvctl("data", "cut")).stderr).toBe("Error:  exactly one data directory required\n");
});

test("offline commands require a newer release if the cluster version is 100 or above", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  await writeMember(path, [request("PUT", "/0/version", "100.5.0"), request("PUT", "/1/x", "1")]);

  for (const words of [
    ["data", "inspect"],
    ["data", "cut", "--at", "0:12"],
    ["export", "--data-dir"],
  ]) {
    const { exitCode, stdout, stderr } = await kvctl(...words, path);

    expect({ exitCode, stdout }).toEqual({ exitCode: STATUS_OF.unreadable, stdout: "" });
    expect(stderr).toContain("requires a newer kvd");
  }
});

test("shows the feature level and the operations of a transaction", async () => {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  // ID 1, method TXN, and field 100 with one write: set /1/t to "v".
  const txn = Buffer.from("0801120354584ea2060d120b080112042f312f741a0176", "hex");
  await writeMember(path, [request("PUT", "/0/version", "100.1.0"), txn]);

  const { stdout } = await kvctl("data", "inspect", path);
  expect(stdout).toContain("feature level 1, data format 2: etcd and older versions of kvd cannot open it");
  expect(stdout).toContain("1 key,");
  expect((await kvctl("data", "inspect", "--log", path)).stdout).toContain("\tTXN set /1/t\n");
});
