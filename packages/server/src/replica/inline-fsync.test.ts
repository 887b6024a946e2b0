import { EntryType } from "@kv/raft";
import type { SaveBatch, StableStorage } from "@kv/raft/node";
import { beforeEach, expect, test } from "vitest";
import { LoneSaves } from "./lone-saves.ts";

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
  saves = new LoneSaves(
    stable,
    () => readCount,
    () => nowMs,
  );
});

function lone(index: number): SaveBatch {
  return {
    hardState: null,
    entries: [{ term: 1, index, type: EntryType.Normal, data: null }],
    snapshot: null,
    mustSync: true,
    isLone: true,
  };
}

/** Saves one lone batch after the other, with so many reads before each; returns whether the last may keep the thread. */
async function isLoneAfter(saveCount: number, readsBetween: (n: number) => number): Promise<boolean> {
  for (let n = 1; n <= saveCount; n++) {
    readCount += readsBetween(n);
    await saves.save(lone(n));
  }
  const last = saved.at(-1)!;
  expect(last).toEqual({ ...lone(saveCount), isLone: last.isLone });
  return last.isLone;
}

test.each([
  ["nobody reads", () => 0, true],
  ["the writer reads before each write", () => 1, true],
  ["others read all the time", () => 2, false],
  [
    "others read now and then: they would have to wait for the disk",
    (n: number) => (n % 500 === 0 ? 1 : 0),
    false,
  ],
  ["others read while the writer reads, too", (n: number) => (n % 500 === 0 ? 2 : 1), false],
])("whether a lone save may keep the thread, when %s", async (_, readsBetween, isLone) => {
  expect(await isLoneAfter(1_900, readsBetween)).toBe(isLone);
});

test("nobody is known to be alone at the beginning, nor right after others have read", async () => {
  expect(await isLoneAfter(900, () => 0)).toBe(false);
  expect(await isLoneAfter(200, () => 0)).toBe(true);
  expect(await isLoneAfter(200, (n) => (n === 1 ? 1 : 0))).toBe(false);
});

test("the leader's clock, all that a quiet cluster writes, never keeps the thread", async () => {
  const isLone = await isLoneAfter(1_900, () => {
    nowMs += 500;
    return 0;
  });

  expect(isLone).toBe(false);
});

test("a batch that is not lone stays so, however quiet the member is", async () => {
  await isLoneAfter(1_100, () => 0);

  await saves.save({ ...lone(1_101), isLone: false });

  expect(saved.at(-1)).toEqual({ ...lone(1_101), isLone: false });
});
