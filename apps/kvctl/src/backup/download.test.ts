import { createHash } from "node:crypto";
import { once } from "node:events";
import { chown, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { formatSize } from "@kv/shared/size";
import { Store } from "@kv/store";
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";
import { kvctl } from "../../test/support/run-program.ts";

const OLD = "kv-20250101T000000Z-0.backup";
const NEW = "kv-20260102T030405Z-0.backup";

const snapshot = [...new Store({ namespaces: ["/0", "/1"], now: () => 0n }).freeze().slices()].map((chunk) =>
  Buffer.from(chunk ?? []).toString(),
);
const header = {
  format: "kv-backup",
  version: 1,
  level: 0,
  clusterId: "c",
  raftIndex: 9,
  raftTerm: 2,
  index: 0,
};
const content = `${JSON.stringify({ ...header, time: "2026-01-02T03:04:05.000Z" })}\n${snapshot.join("")}\n`;
const BACKUP = `${content}{"sha256":"${createHash("sha256").update(content).digest("hex")}"}\n`;

let directory: string;
let served: string;
let requests: string[];
const server = createServer((request, response) => {
  requests.push(`${request.method} ${request.url}`);
  response.end(request.method === "GET" ? served : "{}");
});
beforeAll(() => once(server.listen(0, "127.0.0.1"), "listening"));
afterAll(() => void server.close());
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "kvctl-download-"));
  await writeFile(join(directory, OLD), "");
  served = BACKUP;
  requests = [];
});
afterEach(() => rm(directory, { recursive: true }));

async function run(words: readonly string[], isTerminal = false) {
  const text = { stdout: "", stderr: "" };
  const printer = new Printer({
    stdout: { write: (chunk) => void (text.stdout += chunk) },
    stderr: { write: (chunk) => void (text.stderr += chunk), isTerminal: () => isTerminal },
  });
  const environment = { ETCDCTL_ENDPOINTS: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
  return { exitCode: await runProgram(words, { printer, confirm: () => null, environment }), ...text };
}

test("saves a private file, rotates, and only then reports success to the cluster", async () => {
  const path = join(directory, NEW);
  const result = await run(["backup", "--to", directory, "--keep", "1"]);
  expect(result).toEqual({ exitCode: 0, stdout: `${path}\n`, stderr: "" });
  expect([await readdir(directory), await readFile(path, "utf8")]).toEqual([[NEW], BACKUP]);
  expect((await stat(path)).mode & 0o777).toBe(0o600);
  expect(requests).toEqual(["GET /kv/backup?record=false&stale=false", "POST /kv/backup/record"]);
});

test.each([
  ["truncated", BACKUP.slice(0, -100)],
  ["corrupt", BACKUP.replace('"CurrentIndex":0', '"CurrentIndex":1')],
])("a %s download leaves the directory unchanged and is not reported as a success", async (problem, body) => {
  served = body;
  const result = await run(["backup", "--to", directory, "--keep", "1"]);
  expect(result).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(`the backup is ${problem}`) });
  expect([await readdir(directory), requests.length]).toEqual([[OLD], 1]);
});

test("backup and restore show progress on a terminal, and restore takes the newest backup only once", async () => {
  const size = formatSize(Buffer.byteLength(BACKUP));
  expect((await run(["backup", "--to", directory, "--stale"], true)).stderr).toContain(
    `\rdownloaded ${size}`,
  );
  expect(requests).toEqual(["GET /kv/backup?record=false&stale=true"]);
  const restore = ["restore", directory, "--data-dir", join(directory, "data")];
  const { exitCode, stdout, stderr } = await run(restore, true);
  expect([exitCode, stdout.includes(NEW), stderr.includes(`\rread ${size} of ${size}`)]).toEqual([
    0,
    true,
    true,
  ]);
  expect(await run(restore)).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining("already contains data"),
  });
});

test("--stale downloads from the most advanced member that responds", async () => {
  const urls: string[] = [];
  for (const index of [5, null, 7, 90, 8]) {
    const member = createServer((request, response) => {
      if (index === null) response.destroy();
      else if (request.url === "/metrics") response.end(`etcd_server_proposals_applied_total ${index}\n`);
      else response.end(index === 90 ? BACKUP : "");
    });
    await once(member.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => void member.close());
    urls.push(`http://127.0.0.1:${(member.address() as AddressInfo).port}`);
  }

  const result = await kvctl(["--endpoints", urls.join(), "backup", "--to", directory, "--stale"]);

  expect(result).toMatchObject({ exitCode: 0, stderr: expect.stringContaining(`compare with ${urls[1]},`) });
});

test("a backup of a cluster that lost its data neither displaces nor outranks earlier ones", async () => {
  const full = "kv-20250601T000000Z-900.backup";
  await writeFile(join(directory, full), "");
  expect((await run(["backup", "--to", directory, "--keep", "1"])).stderr).toContain(full);
  expect(await readdir(directory)).toEqual([full, NEW]);

  const restored = await run(["restore", directory, "--data-dir", join(directory, "data")]);
  expect(restored).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(full) });
});

test("restored files belong to the owner of the parent directory", async () => {
  await writeFile(join(directory, NEW), BACKUP);
  if (process.geteuid?.() === 0) await chown(directory, 1234, 1234);
  const parent = join(directory, "new");
  await run(["restore", directory, "--data-dir", join(parent, "data"), "--wal-dir", join(parent, "wal")]);
  const names = ["", ...(await readdir(parent, { recursive: true }))];
  const owners = await Promise.all(names.map(async (name) => (await stat(join(parent, name))).uid));
  expect(names.filter((name) => /\.(wal|snap)$/.test(name))).toHaveLength(2);
  expect(new Set(owners)).toEqual(new Set([(await stat(directory)).uid]));
});

test.each([
  [["backup", "--keep", "3"], "--keep requires --to"],
  [["backup", "--to", "x", "--keep", "0"], "--keep must be at least 1"],
  [["backup", "--to", "x", "--data-dir", "y"], "--data-dir cannot be combined with --to"],
  [["backup", "--to", "-", "--keep", "1"], "--keep cannot be combined with --to -"],
  [["restore", "x"], "--data-dir is required"],
  [["restore", "x", "--data-dir", "y", "--name", "a"], "must be given together"],
])("rejects %j", async (words, message) => {
  expect(await run(words)).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(message) });
  expect(requests).toEqual([]);
});
