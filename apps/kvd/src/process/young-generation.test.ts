import { expect, test } from "vitest";
import { growthPolicy } from "./young-generation.ts";

const LIGHT = { count: 10, intervalMs: 1_000, duration: 2 };
const MODERATE = { count: 50, intervalMs: 200, duration: 2 };
/** A saturated member that shares two cores with two other members. */
const SHARED = { count: 50, intervalMs: 150, duration: 4 };
const HEAVY = { count: 1_000, intervalMs: 10, duration: 2 };

test.for([
  ["a moderate load", [MODERATE], [false]],
  ["a short burst", [MODERATE, { ...HEAVY, count: 5 }, MODERATE], [false]],
  ["a long pause after an idle period", [{ count: 1, intervalMs: 60_000, duration: 100 }], [false]],
  ["a sustained load, before the window is over", [MODERATE, { ...HEAVY, count: 40 }], [false, true]],
  ["a sustained load on shared cores", [SHARED], [false, true]],
  ["a sustained load whose pauses become rarer after growth", [HEAVY, MODERATE], [false, true]],
  ["the end of a sustained load", [HEAVY, LIGHT], [false, true, false]],
] as const)("decides on growth for %s", ([, phases, expected]) => {
  const decisions: boolean[] = [];
  const onPause = growthPolicy((isAllowed) => decisions.push(isAllowed));

  let startTime = 0;
  for (const { count, intervalMs, duration } of phases)
    for (let n = 0; n < count; n++) onPause({ startTime: (startTime += intervalMs), duration });

  expect(decisions).toEqual(expected);
});
