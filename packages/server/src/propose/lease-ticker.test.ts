import { expect, test } from "vitest";
import { LeaseTicker } from "./lease-ticker.ts";

test("counts only the time as leader of the current term, and at most a second per tick", () => {
  let [nowMs, term] = [0, null as number | null];
  const ticker = new LeaseTicker({ now: () => nowMs, leaderTerm: () => term });
  const tickAt = (atMs: number, leaderTerm: number | null): number => {
    [nowMs, term] = [atMs, leaderTerm];
    return ticker.tick();
  };
  expect([tickAt(500, null), tickAt(1_000, 2)]).toEqual([0, 0]);
  // Fractions of a millisecond carry over.
  expect([tickAt(1_500.6, 2), tickAt(2_001.2, 2)]).toEqual([500, 501]);
  expect([tickAt(60_000, 2), tickAt(60_500, 2)]).toEqual([1_000, 500]);
  // Another member may have led term 3.
  expect([tickAt(61_000, 4), tickAt(61_500, 4), tickAt(62_000, null)]).toEqual([0, 500, 0]);
});
