// Runs the README's examples, which are copies of the code between the markers below.
// scripts/e2e/test-consumer.mjs also runs them with their imports.

import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { EMPTY_CONF_STATE, EntryType, parseNodeId } from "@kv/raft";
import { runNode, systemClock } from "@kv/raft/node";
import { afterEach, beforeEach, expect, test } from "vitest";
import { nodeFileSystem, openStorage, Wal } from "./index.ts";
import { Snapshotter } from "./snap/index.ts";

let dir = "";
let printed: unknown[] = [];
const console = { log: (...values: unknown[]) => void printed.push(...values) };

beforeEach(() => {
  dir = fs.mkdtempSync(path.join(os.tmpdir(), "kv-readme-"));
  printed = [];
});

afterEach(() => fs.rmSync(dir, { recursive: true }));

test("the openStorage example applies a proposal", async () => {
  // example
  const id = parseNodeId("a");
  const { stable, memory, isNew } = await openStorage(dir, { nodeId: id, clusterId: parseNodeId("c") });

  let sum = 0;
  const node = runNode({
    stable,
    memory,
    ...(isNew ? { bootstrap: [{ id }] } : {}), // bootstrap only on the first start
    machine: {
      apply: (entries) =>
        entries.map(({ type, data }) => (sum += type === EntryType.Normal ? (data?.[0] ?? 0) : 0)),
      applyConfChange: (change) => change,
      restore: ({ data }) => void (sum = data?.[0] ?? 0),
    },
    transport: { send: () => {} }, // a single member has no peers
    raft: { id, random: (n) => Math.floor(Math.random() * n) },
    clock: systemClock,
    tickMs: 10,
  });
  const { result } = await node.propose(Uint8Array.of(5)); // durable once this resolves
  await node.stop(); // also closes the storage
  console.log(result);
  // end

  expect(printed).toEqual([5]);
});

test("the Wal and Snapshotter example recovers its state", async () => {
  // example
  const [nodeId, clusterId] = [parseNodeId("a"), parseNodeId("c")];
  const confState = { ...EMPTY_CONF_STATE, voters: [nodeId] };
  const options = { fileSystem: nodeFileSystem };
  const wal = await Wal.create(`${dir}/wal`, { ...options, metadata: { nodeId, clusterId } });

  const entry = { type: EntryType.Normal, term: 1, index: 1, data: Buffer.from("x") };
  await wal.save({ term: 1, vote: nodeId, commit: 1 }, [entry], true); // durable once this resolves

  const snapshots = new Snapshotter(`${dir}/snap`, options);
  await wal.saveSnapshotRecord({ index: 1, term: 1 }); // write the record before the file
  await snapshots.save({ index: 1, term: 1, confState }, Buffer.from("{}"));
  await wal.release(1); // older segments may now be purged
  await wal.purge({ maxSegments: 5 });
  await wal.close();

  // After a restart, load the newest valid snapshot, if any, and replay the WAL after it.
  const at = (await snapshots.load())?.meta ?? { index: 0, term: 0 };
  await using log = await Wal.open(`${dir}/wal`, { ...options, at });
  const { hardState, entries } = await log.readAll();
  console.log(at.index, hardState, entries);
  // end

  expect(printed).toEqual([1, { term: 1, vote: parseNodeId("a"), commit: 1 }, []]);
});

test("the README contains these examples verbatim", () => {
  const source = fs.readFileSync(import.meta.filename, "utf8");
  const examples = [...source.matchAll(/ \/\/ example\n([^]*?)\n {2}\/\/ end/g)];
  const readme = fs.readFileSync(path.join(import.meta.dirname, "../README.md"), "utf8");
  expect(examples).toHaveLength(2);
  for (const [, example] of examples) expect(readme).toContain(example!.replaceAll(/^ {2}/gm, ""));
});
