import type { SaveBatch } from "@kv/raft/node";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { DeferredCommits } from "./deferred-commits.ts";

const COMMIT: SaveBatch = { hardState: null, entries: [], snapshot: null, mustSync: false };
const BUSY = { saveCount: 100, gapMs: 1, mustSync: false };

test.each([
  { name: "a busy member's commit index waits for 10 ms", ...BUSY, delaysMs: [10] },
  { name: "a short burst does not make a member busy", ...BUSY, saveCount: 99, delaysMs: [] },
  { name: "saves with long gaps do not make a member busy", ...BUSY, gapMs: 101, delaysMs: [] },
  { name: "a save with an fsync does not wait", ...BUSY, mustSync: true, delaysMs: [] },
])("$name", ({ saveCount, gapMs, mustSync, delaysMs }) => {
  let nowMs = 0;
  const timers: number[] = [];
  const clock = { now: () => (nowMs += gapMs), after: (delayMs: number) => (timers.push(delayMs), () => {}) };
  const commits = new DeferredCommits(clock);
  for (let n = 0; n < saveCount; n++) commits.prepare(COMMIT);

  commits.prepare({ ...COMMIT, mustSync }).flushLater?.(() => {});

  expect(timers).toEqual(delaysMs);
});

test("a commit index is deferred exactly if no pause lies within the last 100 saves", async () => {
  const burst = fc.record({ saveCount: fc.integer({ min: 1, max: 150 }), gapMs: fc.constantFrom(0, 1, 100) });
  const property = fc.property(fc.array(burst, { maxLength: 5 }), (bursts) => {
    let nowMs = 0;
    const commits = new DeferredCommits({ now: () => nowMs, after: () => () => {} });

    for (const { saveCount, gapMs } of bursts) {
      const deferred = Array.from({ length: saveCount }, (_, at) => {
        nowMs += at === 0 ? 101 : gapMs;
        return commits.prepare(COMMIT).flushLater !== undefined;
      });

      expect(deferred).toEqual(deferred.map((_, at) => at >= 100));
    }
  });
  await fc.assert(property);
});
