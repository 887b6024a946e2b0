// Every recorded directory (etcd 2.0.0, 2.0.13, 2.3.8, 3.4.23): what inspect and export say without a server is what
// the server had answered, and nothing is touched.

import { existsSync, readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import {
  dumpedIndexes,
  expectedOf,
  kvctl,
  RECORDED,
  temporaryDirectory,
  traceOf,
} from "./data.test.support.ts";
import type { RecordedNode, RecordedState } from "./data.test.support.ts";

// Three of the recordings hold segments of 64 MB, which a busy machine takes its time to unpack.
const LARGE_LOG = { timeout: 120_000 };

/** What is wrong with the recordings that are damaged, by the codes of their problems. */
const PROBLEMS: Readonly<Record<string, readonly string[]>> = {
  "v238-corrupt-snap": ["SNAPSHOT"],
  "v238-crc-flip": ["E_CRC"],
  "v238-torn-body": ["UNFINISHED_WRITE"],
  "v238-zero-tail": ["UNFINISHED_WRITE"],
  "v238-backup": ["BACKUP"],
  "v2013-backup": ["BACKUP"],
};
/** The copies of these have lost nothing, so they hold what the original does. */
const ORIGINALS: Readonly<Record<string, string>> = {
  "v238-corrupt-snap": "v238-snapshots",
  "v238-stray-files": "v238-basic",
  "v238-zero-tail": "v238-basic",
  "v238-backup": "v238-snapshots",
  "v2013-backup": "v2013-snapshots",
};

const members = RECORDED.filter((name) => expectedOf(name).proxyClusterFile === undefined);

test.each(members)(
  "inspect and export say of %s what its server said, and touch nothing",
  LARGE_LOG,
  async (recording) => {
    using directory = temporaryDirectory(recording);
    const trace = traceOf(directory.path);
    for (const path of memberDirectories(join(directory.path, "data"))) {
      await expectReport(recording, path);
      await expectExport(recording, path);
    }
    expect(traceOf(directory.path)).toEqual(trace);
  },
);

async function expectReport(recording: string, path: string): Promise<void> {
  const { exitCode, stdout } = await kvctl("-o", "json", "data", "inspect", path);
  const [report] = JSON.parse(stdout).directories;

  const isRemoved = path.endsWith("m1");
  const codes = isRemoved ? ["REMOVED"] : (PROBLEMS[recording] ?? []);
  expect(report.problems.map(({ code }: { code: string }) => code)).toEqual(codes);
  expect(report.status).toBe(recording === "v238-crc-flip" ? "damaged" : "good");
  expect(exitCode).toBe(statusOf(recording));
  const dumped = dumpedIndexes(recording, basename(path));
  if (dumped !== null) expect(report.log).toMatchObject(dumped);
  const before = expectedOf(ORIGINALS[recording] ?? recording).beforeStop;
  if (before === undefined || isRemoved) return;
  const { headers } = before;
  expect(report.members).toEqual(before.members.map((member) => ({ ...member, isLearner: false })));
  expect(report.keys).toMatchObject({ etcdIndex: Number(headers["X-Etcd-Index"]), ...countsOf(before) });
  if (codes[0] === "BACKUP") return; // has ids of its own
  expect(report.clusterId).toBe(headers["X-Etcd-Cluster-Id"]);
  expect(before.members.map(({ id }) => id)).toContain(report.memberId);
}

async function expectExport(recording: string, path: string): Promise<void> {
  const { afterRestart } = expectedOf(recording);
  // The removed member does not start any more.
  if (afterRestart === undefined || path.endsWith("m1")) return;
  const { exitCode, stdout } = await kvctl("export", "--data-dir", path);

  const lines = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  expect(exitCode).toBe(0);
  expect(lines.map(withoutSeconds)).toEqual([...linesOf(stateAfter(afterRestart).body.node)]);
}

test("the directory of a proxy has a status of its own", async () => {
  using directory = temporaryDirectory("v238-proxy-dir");
  const path = join(directory.path, "data");

  expect(await kvctl("data", "inspect", path)).toEqual({
    exitCode: 7,
    stdout: "",
    stderr: `Error:  ${path}: it is that of a proxy, which has no keys\n`,
  });
});

/** `data` itself, or what is in it when several members were recorded together. */
function memberDirectories(path: string): readonly string[] {
  if (existsSync(join(path, "member")) || existsSync(join(path, "wal"))) return [path];
  return readdirSync(path).map((name) => join(path, name));
}

function statusOf(recording: string): number {
  if (recording === "v238-crc-flip") return 5;
  return recording.startsWith("v3423") ? 9 : 0;
}

/** Of 2.3.8 where it was tried, else of the newest that was. */
function stateAfter(afterRestart: Readonly<Record<string, RecordedState>>): RecordedState {
  const state = afterRestart["2.3.8"] ?? Object.values(afterRestart).at(-1);
  if (state === undefined) throw new Error("nothing recorded");
  return state;
}

/** The lines of export for a recorded answer; seconds that are left depend on the day. */
function* linesOf({ key = "", value, dir, ttl, nodes = [] }: RecordedNode): Generator<object, void, void> {
  yield { key, ...(dir === true ? { dir } : { value }), hasTtl: ttl !== undefined };
  for (const node of nodes) yield* linesOf(node);
}

function withoutSeconds({ ttl, ...line }: { ttl?: number }): object {
  return { ...line, hasTtl: ttl !== undefined };
}

function countsOf({ body }: RecordedState): { readonly count: number; readonly directories: number } {
  const [, ...lines] = linesOf(body.node);
  const directories = lines.filter((line) => "dir" in line).length;
  return { count: lines.length - directories, directories };
}

async function warningsOf({ path }: { readonly path: string }, ...more: string[]): Promise<string> {
  return (await kvctl("export", "--data-dir", join(path, "data"), ...more)).stderr;
}

test("an export says what it leaves out: hidden keys, and of everything the users", async () => {
  using basic = temporaryDirectory("v238-basic");
  using guarded = temporaryDirectory("v238-auth");

  expect(await warningsOf(basic)).toMatch(/hidden keys? left out/);
  expect(await warningsOf(basic, "--hidden")).not.toMatch(/hidden|users/);
  expect(await warningsOf(guarded)).toContain("no export has users or roles");
});
