import { expect, test } from "vitest";
import { advanceWindow } from "./outcome-window.ts";

test.each([
  [1, [3, 4, 9]],
  [4, [4, 9]],
  [5, [9]],
  [9, [9]],
  [Number.MAX_SAFE_INTEGER, []],
])("a window that advances to %d keeps %j", (firstPending, kept) => {
  const window = { firstPending: 3, outcomes: new Map([9, 3, 4].map((number) => [number, number])) };
  const dropped: number[] = [];

  advanceWindow(window, firstPending, (outcome) => dropped.push(outcome));

  expect(new Set(window.outcomes.keys())).toEqual(new Set(kept));
  expect(new Set(dropped)).toEqual(new Set([3, 4, 9]).difference(new Set(kept)));
  expect(window.firstPending).toBe(Math.max(3, firstPending));
});
