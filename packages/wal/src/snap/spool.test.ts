import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { EMPTY_CONF_STATE, parseNodeId, type Snapshot } from "@kv/raft";
import { expect, test } from "vitest";
import { SimulatedDisk } from "../../test/support/simulated-disk.ts";
import type { DiskStorage } from "../storage/disk-storage.ts";
import { openStorage, type OpenedStorage } from "../storage/open-storage.ts";

const ID = parseNodeId("a");
const LOST_POWER = { keptShare: 0, isSizeKept: false, areNamesKept: false } as const;

function open(disk: SimulatedDisk): Promise<OpenedStorage> {
  const fileSystem = Object.assign(disk, { lockDirectory: async () => ({ release: async () => {} }) });
  return openStorage("/data", { nodeId: ID, clusterId: ID, fileSystem, segmentSizeBytes: 4_096 });
}

function names(disk: SimulatedDisk): string[] {
  return [...disk.files.keys()].flatMap((file) => file.split("/snap/").slice(1));
}

async function receive(
  stable: DiskStorage,
  index: number,
  state: AsyncIterable<Uint8Array> = Readable.from([Buffer.from(`state ${index}`)]),
): Promise<Snapshot> {
  const meta = { index, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [ID] } };
  return { meta, data: null, source: await stable.spoolSnapshot(state, () => meta) };
}

function save(stable: DiskStorage, snapshot: Snapshot): Promise<void> {
  const hardState = { term: 1, vote: ID, commit: snapshot.meta.index };
  return stable.save({ snapshot, hardState, entries: [], mustSync: true });
}

/** Yields one chunk, and then fails with the reason of `ending`. */
async function* unfinished(ending: () => Promise<never>): AsyncGenerator<Uint8Array> {
  yield Buffer.from("half");
  await ending();
}

test("a received snapshot is written once, and is durable and readable after it is saved", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  const snapshot = await receive(stable, 7);
  const written: string[] = [];
  disk.beforeOperation = (operation, file) => void (operation === "write" && written.push(file));

  await save(stable, snapshot);

  expect(written.filter((file) => file.includes("/snap/"))).toEqual([]);
  expect(String(await buffer(snapshot.source!.read()))).toBe("state 7");
  const reopened = await open(disk.crash(LOST_POWER));
  expect(Buffer.from(reopened.snapshot!.data!).toString()).toBe("state 7");
});

test("a failed transfer keeps its error and leaves no file", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  const error = new Error("connection reset");

  await expect(
    receive(
      stable,
      7,
      unfinished(() => Promise.reject(error)),
    ),
  ).rejects.toBe(error);

  expect(names(disk)).toEqual([]);
});

test.each(["open", "write", "datasync"] as const)(
  "a failed %s is E_FAILED and leaves no file",
  async (operation) => {
    const disk = new SimulatedDisk();
    const { stable } = await open(disk);
    disk.failOnce(operation);

    await expect(receive(stable, 7)).rejects.toMatchObject({ code: "E_FAILED" });

    expect(names(disk)).toEqual([]);
  },
);

// Linux reports a write error to only one fsync, so the success of a later one proves nothing.
test.each([1, 2, 3, 4])("a transfer fails if only fsync number %i of 4 fails", async (failing) => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  disk.failOnce("datasync", failing);

  await expect(receive(stable, 7, Readable.from([new Uint8Array(13 * 1024 * 1024)]))).rejects.toMatchObject({
    code: "E_FAILED",
  });

  expect(names(disk)).toEqual([]);
});

test("startup removes an unsaved snapshot and keeps the previous one", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  await save(stable, await receive(stable, 7));
  await receive(stable, 9);
  const after = disk.crash({ keptShare: 1, isSizeKept: true, areNamesKept: true });
  expect(names(after)).toHaveLength(2);

  expect((await open(after)).snapshot?.meta.index).toBe(7);
  expect(names(after)).toHaveLength(1);
});

test("a new snapshot replaces only those that raft has not claimed", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  const claimed = await receive(stable, 7);
  claimed.source!.spool!.claim();
  const [dropped, last] = [await receive(stable, 8), await receive(stable, 9)];
  await save(stable, claimed);

  expect([claimed, dropped, last].map(({ source }) => source!.spool!.isDiscarded())).toEqual([
    false,
    true,
    false,
  ]);
  expect(names(disk)).toHaveLength(2);
});

test("a local snapshot removes an older one that never reached raft", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  const { meta } = await receive(stable, 7);

  await stable.saveSnapshot({ meta: { ...meta, index: 8 }, data: Buffer.from("own") });

  expect(names(disk)).toEqual(["0000000000000001-0000000000000008.snap"]);
});

test("closing aborts a stalled transfer and removes all temporary files", async () => {
  const disk = new SimulatedDisk();
  const { stable } = await open(disk);
  await receive(stable, 7);
  const stalled = receive(
    stable,
    8,
    unfinished(() => new Promise(() => {})),
  ).catch((error: unknown) => error);
  await setImmediate();
  expect(names(disk)).toHaveLength(2);

  await stable.close();

  expect(names(disk)).toEqual([]);
  expect(await stalled).toMatchObject({ code: "E_CLOSED" });
  await expect(receive(stable, 9)).rejects.toMatchObject({ code: "E_CLOSED" });
});
