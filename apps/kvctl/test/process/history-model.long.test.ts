// Compares `export --at` from every source with a model, under random writes, restarts and purges. A result must
// be exact, or an error without output. Set `KV_SEED` for other inputs.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { EtcdError } from "@kv/client";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { parentsOf } from "../../src/tree/key-path.ts";
import { parseEntries } from "../../src/dump/read.ts";
import { TestMember } from "../support/member.ts";

const SEED = Number(process.env["KV_SEED"] ?? 1);
const SMALL_FILES = { snapshotCount: 10, walSegmentBytes: 2_500, maxWals: 3 };
const EXPIRING = Symbol("expiring");
/** The routes to block, so that kvctl must use one source. */
const BLOCKED: Record<string, string[]> = {
  log: ["files"],
  "log time": ["files"],
  api: ["history"],
  "api time": ["history"],
};

/** Null is a directory. */
type Model = Map<string, string | null | typeof EXPIRING>;

const keys = fc
  .array(fc.constantFrom("/a", "/b", "/a-\udce9"), { minLength: 1, maxLength: 3 })
  .map((names) => `/app${names.join("")}`);
const steps = fc.record({
  kind: fc.constantFrom("set", "set", "set", "txn", "txn", "ttl", "lease", "mkdir", "delete", "prune"),
  key: keys,
  other: keys,
  value: fc.constantFrom("", "1", "grün", "\ufffd", "\udcff\0", "\udcfe"),
});

/** Runs a step, and updates the model unless the server rejects it. */
async function write(
  member: TestMember,
  model: Model,
  step: { kind: string; key: string; other: string; value: string },
): Promise<void> {
  const { client } = member;
  const { kind, key, other, value } = step;
  const put = (content: string | null | typeof EXPIRING): void => {
    for (const parent of parentsOf(key)) model.set(parent, null);
    model.set(key, content);
  };
  const remove = (top: string): void => {
    for (const path of model.keys()) if (`${path}/`.startsWith(`${top}/`)) model.delete(path);
  };
  if (kind === "txn") {
    await client.txn().set("/outside", "").delete(other).set(key, value).commit();
    remove(other);
    put(value);
  } else if (kind === "delete" || kind === "prune") {
    const top = kind === "delete" ? key : parentsOf(key).at(-1)!;
    await client.keys.delete(top, { dir: true, recursive: kind === "prune" });
    remove(top);
  } else if (kind === "mkdir") {
    await client.keys.setDir(key);
    put(null);
  } else {
    const lease = kind === "lease" ? (await member.run("lease", "grant", 3_000)).stdout.trim() : undefined;
    await client.keys.set(key, value, { lease, ttl: kind === "ttl" ? 3_000 : undefined });
    put(kind === "set" ? value : EXPIRING);
  }
}

test.each([0, 1, 2])("every source gives the exact state or an error (run %i)", async (run) => {
  const options = run === 0 ? {} : { ...SMALL_FILES, ...(run === 1 ? {} : { maxSnapshots: 1 }) };
  await using member = await new TestMember().start(options);
  const model: Model = new Map();
  const states = new Map<number, Model>();
  const exact = new Set<string>();
  const files = ["--data-dir", member.dataDir];
  const check = async (
    source: string,
    index: number,
    flags: readonly string[],
    at: string | number = index,
  ) => {
    member.blocked = BLOCKED[source] ?? [];
    const { exitCode, stdout } = await member.run("export", "/app", "--at", at, ...flags);
    member.blocked = [];
    const expected = new Map([...states.get(index)!].filter(([, value]) => value !== EXPIRING));
    const mustSucceed = run === 0 && source !== "log" && source !== "log time";
    const found = new Map(parseEntries(stdout).map(({ key, value }) => [`/app${key}`, value]));
    expect([0, 4]).toContain(exitCode);
    expect(found, `${source} at ${at}`).toEqual(exitCode === 0 || mustSucceed ? expected : new Map());
    if (exitCode === 0) exact.add(source);
  };

  let backup: string[] = [];
  for (const [i, step] of (
    await fc.sample(fc.noBias(steps), { seed: 3 * SEED + run, numRuns: 60 })
  ).entries()) {
    await write(member, model, step).catch((error: unknown) => {
      if (!(error instanceof EtcdError) || error.outcomeUnknown) throw error;
    });
    const index = await member.index();
    states.set(index, new Map(model));
    if (i % 15 === 0) {
      backup = ["--backup", await member.backUp()];
      await check("backup", index, backup);
    }
    if (i % 30 === 20) await member.start(options);
    const recent = [...states.keys()].slice(-1 - (i % 8))[0]!;
    for (const source of ["log", "api", "cluster"]) await check(source, recent, []);
    await check("both", recent, [...files, ...backup]);
  }
  for (const index of states.keys()) {
    await check("data-dir", index, files);
    await check("api", index, []);
  }
  const { stdout } = await member.run("-o", "json", "history", "/app", ...files);
  const revisions: { time: string | null; index: number }[] = JSON.parse(
    `[${stdout.trim().replaceAll("\n", ",")}]`,
  );
  for (const [time, index] of new Map(revisions.map((one) => [one.time, one.index])))
    if (time !== null) {
      await check("time", index, files, time);
      for (const source of ["log time", "api time"]) await check(source, index, [], time);
    }

  expect([...exact]).toEqual(
    expect.arrayContaining([
      "backup",
      "log",
      "cluster",
      ...(run === 0 ? ["both", "data-dir", "time", "api", "api time", "log time"] : []),
    ]),
  );
});

test.each([
  ["level 3 keeps a snapshot for the oldest WAL segment", {}, 0],
  ["with --max-snapshots, only a backup reaches that far", { maxSnapshots: 5 }, 4],
  ["at level 0, only a backup reaches that far", { featureLevel: 0 }, 4],
] as const)("%s", async (_name, more, exitCode) => {
  const options = { snapshotCount: 2, walSegmentBytes: 200_000, maxWals: 0, ...more };
  await using member = await new TestMember().start(options);
  const count = (folder: string): number =>
    readdirSync(join(member.dataDir, "member", folder)).filter((name) => name.endsWith(`.${folder}`)).length;
  const addSnapshots = async (added: number): Promise<void> => {
    for (const wanted = count("snap") + added; count("snap") < wanted;) await member.addEntry();
  };
  await member.client.keys.set("/filler", "x".repeat(200_000));
  await addSnapshots(2);
  const backup = await member.backUp();
  const { node } = await member.client.keys.set("/app/a", "1");
  await member.client.keys.delete("/app", { recursive: true });
  await addSnapshots(6);
  const maxWals = count("wal") - 1;
  await member.start({ ...options, maxWals, snapshotCount: 10_000 });
  await vi.waitUntil(() => count("wal") === maxWals, { timeout: 30_000 });
  const argv = ["export", "/app/a", "--at", node.modifiedIndex, "--data-dir", member.dataDir];

  expect((await member.run(...argv)).exitCode).toBe(exitCode);
  expect((await member.run(...argv, "--backup", backup)).stdout).toBe('{"key":"","value":"1"}\n');
});

test.each([
  ["level 3 keeps more than five small WAL segments", {}, 0],
  ["--max-wals limits the WAL at level 3", { maxWals: 5 }, 4],
  ["level 0 keeps five WAL segments", { featureLevel: 0 }, 4],
] as const)("%s", async (_name, more, exitCode) => {
  const options = { snapshotCount: 2, walSegmentBytes: 50_000, ...more };
  await using member = await new TestMember().start({ ...options, maxWals: 0, maxSnapshots: 0 });
  const { node } = await member.client.keys.set("/app/a", "1");
  for (let i = 0; i < 8; i++) await member.client.keys.set("/filler", "x".repeat(50_000));
  const countSnapshots = (): number => readdirSync(join(member.dataDir, "member/snap")).length;
  for (const wanted = countSnapshots() + 3; countSnapshots() < wanted;) await member.addEntry();
  await member.start({ ...options, maxSnapshots: 1 });
  await vi.waitUntil(() => member.hasPurged, { timeout: 30_000 });

  const result = await member.run("export", "/app", "--at", node.modifiedIndex, "--data-dir", member.dataDir);

  expect(result.exitCode).toBe(exitCode);
});

test("one command restores 10,000 keys that were deleted before a restart", async () => {
  await using member = await new TestMember().start();
  for (let group = 0; group < 100; group++) {
    const txn = member.client.txn();
    for (let i = 0; i < 100; i++) txn.set(`/app/${group}/${i}`, `${i}`);
    await txn.commit();
  }
  const before = await member.run("export", "/app");
  const { node } = await member.client.keys.delete("/app", { recursive: true });
  await member.start();

  const { stderr } = await member.run(
    "rollback",
    "/app",
    "--to",
    node.modifiedIndex - 1,
    "--data-dir",
    member.dataDir,
    "--batches",
  );

  expect(stderr).toContain("applied 10000 changes");
  expect(await member.run("export", "/app")).toEqual(before);
});
