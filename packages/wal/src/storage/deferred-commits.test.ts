import { EntryType } from "@kv/raft";
import type { SaveBatch } from "@kv/raft/node";
import * as fc from "fast-check";
import { startTimer } from "@kv/shared/timer";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { DeferredCommits } from "./deferred-commits.ts";

const clock = { now: () => Date.now(), after: startTimer };

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const COMMIT: SaveBatch = { hardState: null, entries: [], snapshot: null, mustSync: false };
const BUSY = { saveCount: 100, gapMs: 1, mustSync: false };

test.each([
  { name: "a busy member's commit index waits for 10 ms", ...BUSY, delaysMs: [10] },
  { name: "a short burst does not make a member busy", ...BUSY, saveCount: 99, delaysMs: [] },
  { name: "saves with long gaps do not make a member busy", ...BUSY, gapMs: 101, delaysMs: [] },
  { name: "a save with an fsync does not wait", ...BUSY, mustSync: true, delaysMs: [] },
])("$name", ({ saveCount, gapMs, mustSync, delaysMs }) => {
  const commits = new DeferredCommits(clock);
  for (let n = 0; n < saveCount; n++) {
    commits.prepare(COMMIT);
    vi.advanceTimersByTime(gapMs);
  }
  const startMs = clock.now();
  const flushes: number[] = [];

  commits.prepare({ ...COMMIT, mustSync }).flushLater?.(() => flushes.push(clock.now() - startMs));
  vi.advanceTimersByTime(1_000);

  expect(flushes).toEqual(delaysMs);
});

test("a save counts once for each of its entries", async () => {
  const property = fc.property(fc.array(fc.integer({ min: 1, max: 64 }), { maxLength: 6 }), (counts) => {
    const commits = new DeferredCommits(clock);
    const entry = { type: EntryType.Normal, term: 1, index: 1, data: new Uint8Array() } as const;
    for (const length of counts)
      commits.prepare({ ...COMMIT, entries: Array.from({ length }, () => entry), mustSync: true });

    const entryCount = counts.reduce((sum, count) => sum + count, 0);
    expect(commits.prepare(COMMIT).flushLater !== undefined).toBe(entryCount >= 100);
  });
  await fc.assert(property);
});

test("a deferred save is flushed after 10 ms, unless a write has included it by then", async () => {
  const duration = fc.integer({ min: 0, max: 25 });
  const property = fc.property(fc.array(fc.record({ waitMs: duration, gapMs: duration })), (saves) => {
    const commits = new DeferredCommits(clock);
    for (let n = 0; n < 100; n++) commits.prepare(COMMIT);

    for (const { waitMs, gapMs } of saves) {
      const startMs = clock.now();
      const flushes: number[] = [];
      const cancel = commits.prepare(COMMIT).flushLater!(() => flushes.push(clock.now() - startMs));
      vi.advanceTimersByTime(waitMs);
      cancel();
      vi.advanceTimersByTime(gapMs);

      expect(flushes).toEqual(waitMs >= 10 ? [10] : []);
    }
  });
  await fc.assert(property);
});

test("a commit index is deferred exactly if no pause lies within the last 100 saves", async () => {
  const burst = fc.record({ saveCount: fc.integer({ min: 1, max: 150 }), gapMs: fc.constantFrom(0, 1, 100) });
  const property = fc.property(fc.array(burst, { maxLength: 5 }), (bursts) => {
    const commits = new DeferredCommits(clock);

    for (const { saveCount, gapMs } of bursts) {
      const deferred = Array.from({ length: saveCount }, (_, at) => {
        vi.advanceTimersByTime(at === 0 ? 101 : gapMs);
        return commits.prepare(COMMIT).flushLater !== undefined;
      });

      expect(deferred).toEqual(deferred.map((_, at) => at >= 100));
    }
  });
  await fc.assert(property);
});
