import { EntryType } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";
import { beforeEach, expect, test } from "vitest";
import { InlineFsyncPolicy } from "./inline-fsync.ts";

let readCount: number;
let nowMs: number;
let saved: SaveBatch[];
let saves: StableStorage;

beforeEach(() => {
  readCount = 0;
  nowMs = 0;
  saved = [];
  const stable: StableStorage = {
    save: async (batch) => void saved.push(batch),
    saveSnapshot: async () => {},
    close: async () => {},
  };
  saves = new InlineFsyncPolicy(
    stable,
    () => readCount,
    () => nowMs,
  );
});

function singleBatch(index: number): SaveBatch {
  return {
    hardState: null,
    entries: [{ term: 1, index, type: EntryType.Normal, data: null }],
    snapshot: null,
    mustSync: true,
    mayBlock: true,
  };
}

/**
 * Saves unbatched entries with `readsBetween` reads before each, and returns whether the last save may block.
 */
async function mayBlockAfter(saveCount: number, readsBetween: (n: number) => number): Promise<boolean> {
  for (let n = 1; n <= saveCount; n++) {
    readCount += readsBetween(n);
    await saves.save(singleBatch(n));
  }
  const last = saved.at(-1)!;
  expect(last).toEqual({ ...singleBatch(saveCount), mayBlock: last.mayBlock });
  return last.mayBlock!;
}

test.each([
  ["there are no reads", () => 0, true],
  ["the writer reads before each write", () => 1, true],
  ["others read all the time", () => 2, false],
  ["other clients read occasionally", (n: number) => (n % 500 === 0 ? 1 : 0), false],
  ["others read while the writer reads, too", (n: number) => (n % 500 === 0 ? 2 : 1), false],
])("decides whether to fsync inline if %s", async (_, readsBetween, mayBlock) => {
  expect(await mayBlockAfter(1_900, readsBetween)).toBe(mayBlock);
});

test("does not fsync inline at startup or just after a concurrent read", async () => {
  expect(await mayBlockAfter(900, () => 0)).toBe(false);
  expect(await mayBlockAfter(200, () => 0)).toBe(true);
  expect(await mayBlockAfter(200, (n) => (n === 1 ? 1 : 0))).toBe(false);
});

test("never fsyncs the SYNC entries of an idle cluster inline", async () => {
  const mayBlock = await mayBlockAfter(1_900, () => {
    nowMs += 500;
    return 0;
  });

  expect(mayBlock).toBe(false);
});

test("never fsyncs inline if the driver forbids it", async () => {
  await mayBlockAfter(1_100, () => 0);

  await saves.save({ ...singleBatch(1_101), mayBlock: false });

  expect(saved.at(-1)).toEqual({ ...singleBatch(1_101), mayBlock: false });
});
