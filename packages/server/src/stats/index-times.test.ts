import { expect, test } from "vitest";
import { IndexTimes } from "./index-times.ts";

test("bounds the age of every index of a busy day within 5%, in a few hundred ranges", () => {
  const times = new IndexTimes();
  const count = 86_400 * 2;
  for (let index = 1; index <= count; index++) times.record(index, index * 500);
  const ages = times.ages(count * 500);

  expect(ages.length).toBeLessThan(500);
  for (let back = 1; back < count - 1; back = Math.ceil(back * 1.3)) {
    const [, minMs, maxMs] = ages.find(([through]) => through >= count - back) ?? [];
    expect(minMs).toBeLessThanOrEqual(back * 500);
    expect(maxMs).toBeGreaterThanOrEqual(back * 500);
    expect(Number(maxMs) - Number(minMs)).toBeLessThanOrEqual(Math.max(500, back * 25));
  }
});

test("knows only a minimum age before its first record, and adds nothing while the store is idle", () => {
  const times = new IndexTimes();
  for (let timeMs = 1_000; timeMs <= 9_000; timeMs += 500) times.record(7, timeMs);
  times.record(9, 9_500);

  expect(times.ages(10_000)).toEqual([
    [7, 9_000, null],
    [9, 500, 1_000],
  ]);
});
