import { expect, test } from "vitest";
import { growthPolicy } from "./young-generation.ts";

const MODERATE = { count: 100, intervalMs: 100, duration: 2 };
const HEAVY = { count: 1_000, intervalMs: 10, duration: 2 };

test.for([
  ["a moderate load", [MODERATE], [false]],
  ["a short burst", [MODERATE, { ...HEAVY, count: 5 }, MODERATE], [false]],
  ["a long pause after an idle period", [{ count: 1, intervalMs: 60_000, duration: 100 }], [false]],
  ["a sustained load, before the window is over", [MODERATE, { ...HEAVY, count: 40 }], [false, true]],
  ["the end of a sustained load", [HEAVY, MODERATE], [false, true, false]],
] as const)("decides on growth for %s", ([, phases, expected]) => {
  const decisions: boolean[] = [];
  const onPause = growthPolicy((isAllowed) => decisions.push(isAllowed));

  let startTime = 0;
  for (const { count, intervalMs, duration } of phases)
    for (let n = 0; n < count; n++) onPause({ startTime: (startTime += intervalMs), duration });

  expect(decisions).toEqual(expected);
});
