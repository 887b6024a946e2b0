import { afterEach, expect, test, vi } from "vitest";
import { systemClock } from "../runtime/clock.ts";
import { CopyBudget } from "./copy-budget.ts";

afterEach(() => void vi.useRealTimers());

/** Returns the number of changes that each copy covered. */
function copiesFor(size: number, intervalMs: number): number[] {
  vi.useFakeTimers();
  const copies: number[] = [];
  const budget = new CopyBudget(systemClock, (count) => void copies.push(count));
  for (let i = 0; i < 1_000; i++) {
    budget.changed(size);
    vi.advanceTimersByTime(intervalMs);
  }
  vi.runAllTimers();
  return copies;
}

test.each([
  [1_000, 0],
  [3_000, 10],
  [300_000, 1_000],
])("copies %i entries for each change if one arrives every %i ms", (size, intervalMs) => {
  expect(copiesFor(size, intervalMs)).toHaveLength(1_000);
});

test.each([3_000, 30_000, 300_000])(
  "reports every change of a burst among %i entries at a bounded cost",
  (size) => {
    const copies = copiesFor(size, 1);

    expect(copies.reduce((sum, count) => sum + count)).toBe(1_000);
    expect((copies.length - 2) * size).toBeLessThanOrEqual(700_000);
  },
);
