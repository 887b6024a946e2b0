// Checks that deprecated names still work at run time. `pnpm api check` covers their types.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { EMPTY_CONF_STATE } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { expect, onTestFinished, test, vi } from "vitest";
import * as api from "./index.ts";
import { createLog, entryOf } from "../test/support/log.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";
import { Snapshotter } from "./snap/index.ts";

test("deprecated exports are aliases of their replacements", () => {
  expect(api.readRemains).toBe(api.readAfterCorruption);
  expect(api.makeSoleMember).toBe(api.forceNewCluster);
  expect(api.cutLog).toBe(api.truncateLog);
  expect(api.refuseLostLog).toBe(api.checkWalPresent);
});

test.each([
  [{ isLone: true }, true],
  [{ mayBlock: true, isLone: true }, true],
  [{ mayBlock: true, isLone: false }, false],
  [{ mayBlock: false, isLone: true }, false],
])("with %j, saves block on the fsync of a fast disk: %j", async (options, blocks) => {
  const disk = new SimulatedDisk();
  await using wal = await createLog(disk, { now: () => 0 });
  const operations = new Set<string>();
  disk.beforeOperation = (operation) => void operations.add(operation);

  for (let index = 1; index <= 80; index++) await wal.save(null, [entryOf(index)], true, options);

  expect(operations.has("datasyncSync")).toBe(blocks);
});

test("leavesState loads a snapshot lazily, and readLent reads it", async () => {
  const dir = await mkdtemp(join(tmpdir(), "kv-wal-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const id = parseNodeId("1");
  const options = { fileSystem: api.nodeFileSystem, nodeId: id, clusterId: id, leavesState: true };
  const meta = { index: 1, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [id] } };
  const { stable } = await api.openStorage(dir, options);
  const hardState = { term: 1, vote: id, commit: 1 };
  await stable.save({
    hardState,
    entries: [],
    snapshot: { meta, data: Uint8Array.of(7) },
    mustSync: true,
    isLone: false,
  });
  await stable.close();

  const reopened = await api.openStorage(dir, options);
  const loaded = await new Snapshotter(api.pathsOf(dir).snap, options).load(options);

  for (const snapshot of [reopened.snapshot, loaded]) {
    const bytes: number[] = [];
    for await (const chunk of snapshot!.source!.readLent()) bytes.push(...chunk);
    expect(bytes).toStrictEqual([7]);
  }
  await reopened.stable.close();
});

test("Snapshotter.hurry stops the throttling", () => {
  const snapshotter = new Snapshotter("/snap", { fileSystem: new SimulatedDisk() });
  const stopThrottling = vi.spyOn(snapshotter, "stopThrottling");

  snapshotter.hurry();

  expect(stopThrottling).toHaveBeenCalledOnce();
});
