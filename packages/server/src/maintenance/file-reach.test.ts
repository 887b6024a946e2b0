import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { EntryType } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { nodeFileSystem, pathsOf } from "@kv/wal";
import { createStorage } from "@kv/wal/internal";
import { expect, onTestFinished, test, vi } from "vitest";
import { encodeSync } from "../entries/v2/request-codec.ts";
import { systemClock } from "../runtime/clock.ts";
import { temporaryDirectory } from "../../test/support/server.ts";
import { FileReach } from "./file-reach.ts";

const id = parseNodeId("a");
const confState = { voters: [id], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
const snapshotAt = (index: number) => ({ meta: { index, term: 1, confState }, data: Buffer.from("{}") });

/** A storage in which entry N is a SYNC at N milliseconds. */
async function openStorage(segmentSizeBytes = 1_000_000) {
  const directory = await temporaryDirectory();
  const paths = pathsOf(directory.path);
  const { stable } = await createStorage(paths, {
    fileSystem: nodeFileSystem,
    metadata: { nodeId: id, clusterId: id },
    segmentSizeBytes,
    maxSnapshots: 0,
    maxSegments: 0,
  });
  onTestFinished(async () => {
    await stable.close();
    await directory[Symbol.asyncDispose]();
  });
  const state = { index: 0, restoredIndex: 0 };
  const save = (fields: object) => {
    const hardState = { term: 1, vote: id, commit: state.index };
    return stable.save({ hardState, entries: [], snapshot: null, mustSync: false, ...fields });
  };
  return {
    stable,
    paths,
    async append(count: number, data?: Uint8Array) {
      for (let left = count; left > 0; left--) {
        const index = ++state.index;
        const sync = encodeSync(BigInt(index) * 1_000_000n, 0);
        await save({ entries: [{ type: EntryType.Normal, term: 1, index, data: data ?? sync }] });
      }
    },
    snapshot: () => stable.saveSnapshot(snapshotAt(state.index)),
    receive: (index: number) => save({ snapshot: snapshotAt((state.index = state.restoredIndex = index)) }),
    /** Returns the reach as a member that has just started would find it. */
    async start() {
      state.restoredIndex = 0;
      const reach = new FileReach({
        listFiles: () => stable.listFiles(),
        clock: systemClock,
        restoredIndex: () => state.restoredIndex,
        isStopped: () => false,
      });
      await reach.update();
      return reach;
    },
  };
}

test("starts after the last snapshot from the leader, which a purge keeps, also after a restart", async () => {
  const storage = await openStorage();
  await storage.append(5);
  await storage.snapshot();
  await storage.append(1, Buffer.alloc(300_000)); // longer than a chunk
  await storage.append(5);
  const reach = await storage.start();
  expect(reach.startMs).toBe(1);

  await storage.receive(100);
  expect(reach.startMs).toBeNull();
  for (let round = 0; round < 3; round++) {
    await storage.append(5);
    await storage.snapshot();
  }
  await reach.update();
  expect(reach.startMs).toBe(101);

  const { startMs, gapIndex } = await storage.start();
  expect(startMs).toBe(101);
  await storage.stable.purge({ maxSnapshots: 1, maxSegments: 0, historyBytes: 1e6, gapIndex });
  expect(readdirSync(storage.paths.snap)).toHaveLength(3);
  expect((await storage.start()).startMs).toBe(101);
});

test("follows a purge, reads nothing while the oldest snapshot stays, and ends at corruption", async () => {
  const storage = await openStorage(1);
  for (let round = 0; round < 3; round++) {
    await storage.append(5);
    await storage.snapshot();
  }
  await storage.append(5);
  const reach = await storage.start();
  await storage.stable.purge({ maxSnapshots: 0, maxSegments: 19 });
  reach.purged();
  await reach.update();
  expect(reach.startMs).toBe(6);

  using open = vi.spyOn(nodeFileSystem, "open");
  reach.purged();
  await reach.update();
  expect(open).not.toHaveBeenCalled();

  const segments = readdirSync(storage.paths.wal).filter((name) => name.endsWith("0c.wal"));
  const file = join(storage.paths.wal, segments[0]!);
  writeFileSync(file, readFileSync(file).fill(0xff, 60, 64));
  expect((await storage.start()).startMs).toBe(16);
});
