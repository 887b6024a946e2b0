import { expect, test } from "vitest";
import { growthPolicy } from "./young-generation.ts";

test.for([
  [
    "a moderate load",
    [
      [500, 500],
      [500, 500],
    ],
    [false],
  ],
  [
    "a short burst",
    [
      [0, 50],
      [0, 50],
      [900, 10],
    ],
    [false],
  ],
  [
    "a sustained load after a long idle period",
    [
      [60_000, 10],
      [5, 200],
      [5, 200],
      [5, 400],
    ],
    [false, true],
  ],
  [
    "the end of a sustained load",
    [
      [0, 60_000],
      [900, 100],
    ],
    [false, true, false],
  ],
] as const)("decides on growth for %s", ([, steps, expected]) => {
  const decisions: boolean[] = [];
  const update = growthPolicy((isAllowed) => decisions.push(isAllowed));

  let [idle, active] = [0, 0];
  for (const [idleMs, activeMs] of steps) update({ idle: (idle += idleMs), active: (active += activeMs) });

  expect(decisions).toEqual(expected);
});
