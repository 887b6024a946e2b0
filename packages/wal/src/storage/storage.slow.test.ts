// Tests the storage with a real raft node, including recovery after SIGKILL.

import { spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { EMPTY_CONF_STATE, parseNodeId } from "@kv/raft";
import { afterEach, beforeEach, expect, test } from "vitest";
import { entriesOf, entryOf, stateOf } from "../../test/support/log.ts";
import { nodeFileSystem } from "../file-system.ts";
import { Snapshotter } from "../snap/snapshotter.ts";
import { Wal } from "../wal.ts";
import { openStorage } from "./open-storage.ts";

const IDS = { nodeId: parseNodeId("a"), clusterId: parseNodeId("c") };
const BATCH = { snapshot: null, mustSync: true };
let directory = "";

beforeEach(() => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-storage-"));
});

afterEach(() => fs.rmSync(directory, { recursive: true }));

/**
 * A single-member counter. It prints whether its storage is new, and then each committed sum until it is
 * killed.
 */
const COUNTER = `
  import { EntryType, parseNodeId } from "@kv/raft";
  import { runNode, systemClock } from "@kv/raft/node";
  import { openStorage } from "@kv/wal";
  let sum = 0;
  const count = ({ type, data }) => (sum += type === EntryType.Normal && data !== null ? data[0] : 0);
  const id = parseNodeId("a");
  const { stable, memory, isNew } = await openStorage(process.argv[1], { nodeId: id, clusterId: parseNodeId("c") });
  const node = runNode({
    raft: { id, random: (n) => Math.floor(Math.random() * n) },
    stable,
    memory,
    transport: { send: () => {} },
    machine: {
      apply: (entries) => entries.map(count),
      applyConfChange: (change) => change,
      restore: ({ data }) => (sum = Number(Buffer.from(data).toString())),
    },
    clock: systemClock,
    tickMs: 5,
    ...(isNew ? { bootstrap: [{ id }] } : {}),
  });
  console.log("new", isNew);
  for (let i = 1; ; i++) {
    const { index, result } = await node.propose(Uint8Array.of(1));
    console.log("sum", result);
    if (i % 20 > 0) continue;
    const data = Buffer.from(String(result));
    await node.createSnapshot({ index, confState: node.appliedConfState, data, keepEntries: 0 });
  }`;

/** Runs the counter for `more` increments, kills it and returns its output lines. */
async function countUntilKilled(more: number): Promise<string[]> {
  const args = ["--conditions=@kv/source", "--input-type=module", "--eval", COUNTER, directory];
  const child = spawn(process.execPath, args, {
    cwd: import.meta.dirname,
    stdio: ["ignore", "pipe", "inherit"],
  });
  let text = "";
  child.stdout.setEncoding("utf8").on("data", (chunk: string) => {
    text += chunk;
    if (text.split("\n").length > more + 1) child.kill("SIGKILL");
  });
  await once(child, "close");
  return text.trim().split("\n");
}

test("loses no acknowledged write across repeated kills", { timeout: 120_000 }, async () => {
  let sum = 0;
  for (const [life, more] of [30, 5, 50].entries()) {
    const [first, ...sums] = await countUntilKilled(more);

    expect(first).toBe(`new ${life === 0}`);
    // At most one increment may have been committed but not printed before the kill.
    const [next, ...rest] = sums.map((line) => Number(line.replace("sum ", "")));
    expect([sum + 1, sum + 2]).toContain(next);
    sum = next! + rest.length;
    expect(rest.at(-1)).toBe(sum);
  }
});

test("keeps using the same files after the working directory changes", async () => {
  const before = process.cwd();
  try {
    process.chdir(directory);
    for (const name of ["snap", "elsewhere"]) fs.mkdirSync(name);
    const options = { fileSystem: nodeFileSystem, segmentSizeBytes: 1 };
    const wal = await Wal.create("log", { ...options, metadata: IDS });
    const snapshots = new Snapshotter("snap", options);

    process.chdir("elsewhere");
    await wal.save(stateOf(1), [entryOf(1)], true);
    await wal.save(stateOf(2), [entryOf(2)], true);
    await snapshots.save({ index: 1, term: 1, confState: EMPTY_CONF_STATE }, Buffer.from("state"));
    await wal.close();

    expect(fs.readdirSync(".")).toEqual([]);
    expect(fs.readdirSync("../snap")).toHaveLength(1);
  } finally {
    process.chdir(before);
  }
});

test("reports isNew until the first save, and then restores the saved state", async () => {
  const first = await openStorage(directory, IDS);
  expect(first).toMatchObject({ isNew: true, metadata: IDS, snapshot: null });
  await first.stable.close();
  const second = await openStorage(directory, IDS);
  expect(second.isNew).toBe(true);
  await second.stable.save({ ...BATCH, hardState: stateOf(2), entries: entriesOf(1, 3) });
  const meta = { index: 2, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [IDS.nodeId] } };
  await second.stable.saveSnapshot({ meta, data: Buffer.from("state") });
  await second.stable.close();

  const { stable, memory, isNew, snapshot } = await openStorage(directory, IDS);

  expect(isNew).toBe(false);
  expect(snapshot?.meta).toEqual(meta);
  expect(Buffer.from(snapshot!.data!).toString()).toBe("state");
  expect(memory.initialState()).toMatchObject({ hardState: stateOf(2), confState: meta.confState });
  expect([memory.firstIndex(), memory.lastIndex()]).toEqual([3, 3]);
  await stable.close();
});

test("loads a long WAL without pinning segment buffers for the newest entries", async () => {
  const entries = Array.from({ length: 30_000 }, (_, i) => ({
    ...entryOf(i + 1),
    data: Buffer.from(`entry ${i + 1}`.padEnd(50)),
  }));
  const first = await openStorage(directory, IDS);
  await first.stable.save({ ...BATCH, hardState: stateOf(entries.length), entries });
  await first.stable.close();

  const { stable, memory } = await openStorage(directory, IDS);

  const found = memory.entries(1, entries.length + 1, Number.POSITIVE_INFINITY) as typeof entries;
  expect(Buffer.concat(found.map(({ data }) => data))).toEqual(
    Buffer.concat(entries.map(({ data }) => data)),
  );
  expect(found.map(({ index }) => index)).toEqual(entries.map(({ index }) => index));
  for (const { data } of found.slice(-5_000)) expect(data.buffer.byteLength).toBeLessThanOrEqual(65_536);
  await stable.close();
});

test("a received snapshot replaces the log and raises the commit index", async () => {
  const first = await openStorage(directory, IDS);
  await first.stable.save({ ...BATCH, hardState: stateOf(1), entries: [entryOf(1)] });
  const meta = { index: 50, term: 3, confState: { ...EMPTY_CONF_STATE, voters: [IDS.nodeId] } };
  await first.stable.save({
    ...BATCH,
    hardState: stateOf(1, 3),
    entries: [entryOf(51, 3)],
    snapshot: { meta, data: null },
  });
  await first.stable.close();

  const { stable, memory, log } = await openStorage(directory, IDS);

  expect(log.hardState).toEqual(stateOf(50, 3));
  expect([memory.firstIndex(), memory.lastIndex()]).toEqual([51, 51]);
  await stable.close();
});

test("purges old snapshots automatically", async () => {
  const { stable } = await openStorage(directory, { ...IDS, maxSnapshots: 2 });
  for (let index = 1; index <= 4; index++) {
    await stable.save({ ...BATCH, hardState: stateOf(index), entries: [entryOf(index)] });
    await stable.saveSnapshot({ meta: { index, term: 1, confState: EMPTY_CONF_STATE }, data: null });
  }
  await stable.close();

  expect(fs.readdirSync(path.join(directory, "member/snap"))).toEqual([
    "0000000000000001-0000000000000003.snap",
    "0000000000000001-0000000000000004.snap",
  ]);
});

test("rejects a directory that is locked, belongs to another node or a proxy, or has lost its WAL", async () => {
  const { stable } = await openStorage(directory, IDS);
  await expect(openStorage(directory, IDS)).rejects.toMatchObject({ code: "E_LOCKED" });
  await stable.save({ ...BATCH, hardState: stateOf(1), entries: [entryOf(1)] });
  await stable.saveSnapshot({ meta: { index: 1, term: 1, confState: EMPTY_CONF_STATE }, data: null });
  await stable.close();

  const other = { ...IDS, nodeId: parseNodeId("b") };
  await expect(openStorage(directory, other)).rejects.toMatchObject({
    code: "E_METADATA",
    message: `${directory} belongs to node a of cluster c, not to b of c`,
  });
  await (await openStorage(directory, IDS)).stable.close();

  fs.rmSync(path.join(directory, "member/wal"), { recursive: true });
  await expect(openStorage(directory, IDS)).rejects.toMatchObject({ code: "E_LOG_LOST" });
  fs.mkdirSync(path.join(directory, "proxy"));
  await expect(openStorage(directory, IDS)).rejects.toMatchObject({ code: "E_LAYOUT" });
});
