// Checks that inspect and export agree with the recorded server responses for every recorded directory (etcd
// 2.0.0, 2.0.13, 2.3.8 and 3.4.23), and that they modify nothing.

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
} from "../../test/support/data.ts";
import type { RecordedNode, RecordedState } from "../../test/support/data.ts";

// Three recordings contain 64 MB segments, which are slow to extract under load.
const LARGE_LOG = { timeout: 120_000 };

/** The expected problem codes of the corrupt recordings. */
const PROBLEMS: Readonly<Record<string, readonly string[]>> = {
  "v238-corrupt-snap": ["SNAPSHOT"],
  "v238-crc-flip": ["E_CRC"],
  "v238-torn-body": ["UNFINISHED_WRITE"],
  "v238-zero-tail": ["UNFINISHED_WRITE"],
  "v238-backup": ["BACKUP"],
  "v2013-backup": ["BACKUP"],
};
/** Maps recordings that lost no data to the recordings that they were derived from. */
const ORIGINALS: Readonly<Record<string, string>> = {
  "v238-corrupt-snap": "v238-snapshots",
  "v238-stray-files": "v238-basic",
  "v238-zero-tail": "v238-basic",
  "v238-backup": "v238-snapshots",
  "v2013-backup": "v2013-snapshots",
};

const members = RECORDED.filter((name) => expectedOf(name).proxyClusterFile === undefined);

test.each(members)(
  "inspect and export of %s match the recorded server and modify nothing",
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
  if (codes[0] === "BACKUP") return; // a backup has new IDs
  expect(report.clusterId).toBe(headers["X-Etcd-Cluster-Id"]);
  expect(before.members.map(({ id }) => id)).toContain(report.memberId);
}

async function expectExport(recording: string, path: string): Promise<void> {
  const { afterRestart } = expectedOf(recording);
  // The removed member can no longer start.
  if (afterRestart === undefined || path.endsWith("m1")) return;
  const { exitCode, stdout } = await kvctl("export", "--data-dir", path);

  const lines = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line));
  expect(exitCode).toBe(0);
  expect(lines.map(withoutSeconds)).toEqual([...linesOf(stateAfter(afterRestart).body.node)]);
}

test("exits with 7 for a proxy's directory", async () => {
  using directory = temporaryDirectory("v238-proxy-dir");
  const path = join(directory.path, "data");

  expect(await kvctl("data", "inspect", path)).toEqual({
    exitCode: 7,
    stdout: "",
    stderr: `Error:  ${path}: this is a proxy's directory, which contains no keys\n`,
  });
});

/** Returns `path`, or its subdirectories if the recording contains several members. */
function memberDirectories(path: string): readonly string[] {
  if (existsSync(join(path, "member")) || existsSync(join(path, "wal"))) return [path];
  return readdirSync(path).map((name) => join(path, name));
}

function statusOf(recording: string): number {
  if (recording === "v238-crc-flip") return 5;
  return recording.startsWith("v3423") ? 9 : 0;
}

/** Returns the state recorded with 2.3.8 if there is one, or else with the newest version. */
function stateAfter(afterRestart: Readonly<Record<string, RecordedState>>): RecordedState {
  const state = afterRestart["2.3.8"] ?? Object.values(afterRestart).at(-1);
  if (state === undefined) throw new Error("nothing recorded");
  return state;
}

/**
 * Converts a recorded response to export lines. Remaining TTLs depend on the date, so only their presence is
 * kept.
 */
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

test("export warns about omitted hidden keys and users", async () => {
  using basic = temporaryDirectory("v238-basic");
  using guarded = temporaryDirectory("v238-auth");

  expect(await warningsOf(basic)).toMatch(/hidden keys? omitted/);
  expect(await warningsOf(basic, "--hidden")).not.toMatch(/hidden|users/);
  expect(await warningsOf(guarded)).toContain("exports omit users and roles");
});
