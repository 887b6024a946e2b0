import * as fc from "fast-check";
import { expect, test } from "vitest";
import { TimeSearch } from "./clock.ts";

const START_MS = 1_900_000_000_000;

function searchIn(times: readonly number[], unixMs: number, start = 0): TimeSearch {
  const search = new TimeSearch(unixMs);
  for (let position = start; position < times.length; position++)
    search.add({ position, unixMs: times[position]! });
  return search;
}

test.each([
  ["a steady clock", [10, 11, 12, 13], 11.5, [1, 2, true]],
  ["the time of the last timestamp", [10, 11], 11, [1, 1, true]],
  ["a time before the first timestamp", [10, 11], 9, [undefined, 0, false]],
  ["a time after the last timestamp", [10, 11], 20, [1, undefined, false]],
  ["an outage", [10, 11, 50, 51], 30, [1, 2, false]],
  ["a lasting correction", [10, 11, 12, 13, 9, 10, 11, 12], 11.5, [1, 7, false]],
  ["a time after a fast clock", [10, 11, 612, 613, 14, 15, 16], 15.5, [5, 6, true]],
  ["a time before a slow clock", [610, 611, 12, 13, 614], 610.5, [0, 1, true]],
  ["a time that a slow clock repeats", [10, 11, 12, 613, 614, 11, 12, 617], 11.5, [1, 2, true]],
])("%s", (_, seconds, at, expected) => {
  const times = seconds.map((time) => time * 1000);
  const { from, to, isExact } = searchIn(times, at * 1000);
  expect([from?.position, to?.position, isExact]).toEqual(expected);
});

/** A clock that is wrong for `count` timestamps, with an outage before and after. */
const scenario = fc.record({
  before: fc.integer({ min: 1, max: 80 }),
  count: fc.integer({ min: 1, max: 80 }),
  after: fc.integer({ min: 1, max: 80 }),
  offsetMs: fc.constantFrom(8e3, 2e4, 6e5, 1e12).chain((ms) => fc.constantFrom(ms, -ms)),
  outages: fc.tuple(fc.constantFrom(0, 1_500, 5_000), fc.constantFrom(0, 1_500, 5_000)),
  fraction: fc.double({ min: 0, max: 1, noNaN: true }),
  snapshotInterval: fc.integer({ min: 1, max: 100 }),
});

test("a search from the newest snapshot backwards finds the true position despite a wrong clock", async () => {
  let exactCount = 0;
  const property = fc.property(scenario, (input) => {
    const { before, count, after, offsetMs, outages, fraction, snapshotInterval } = input;
    const truth = Array.from(
      { length: before + count + after },
      (_, at) =>
        START_MS + 500 * at + (at >= before ? outages[0] : 0) + (at >= before + count ? outages[1] : 0),
    );
    const times = truth.map((time, at) => (at >= before && at < before + count ? time + offsetMs : time));
    const unixMs = Math.floor(START_MS + fraction * (truth.at(-1)! - START_MS));
    const search = new TimeSearch(unixMs);
    for (let end = times.length; end > 0 && search.needsEarlier; end -= snapshotInterval)
      search.prepend(searchIn(times.slice(0, end), unixMs, Math.max(0, end - snapshotInterval)));

    const { from, to, isExact } = search;
    expect(truth[from!.position]).toBeLessThanOrEqual(unixMs);
    expect(truth[to!.position]).toBeGreaterThanOrEqual(unixMs);
    expect(isExact ? unixMs - truth[from!.position]! : 0).toBeLessThanOrEqual(2_000);
    exactCount += Number(isExact);
  });
  await fc.assert(property, { seed: 1, numRuns: 2_000 });
  expect(exactCount).toBeGreaterThan(1_000);
});
