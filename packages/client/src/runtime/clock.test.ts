import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { systemClock } from "./clock.ts";

const DAY_MS = 86_400_000;

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("supports delays longer than the setTimeout maximum", () => {
  const callback = vi.fn<() => void>();
  systemClock.after(60 * DAY_MS, callback);

  vi.advanceTimersByTime(60 * DAY_MS - 1);
  const before = callback.mock.calls.length;
  vi.advanceTimersByTime(1);

  expect([before, callback.mock.calls.length]).toEqual([0, 1]);
});

test("never fires an infinite delay, and can cancel it", () => {
  const callback = vi.fn<() => void>();
  const cancel = systemClock.after(Infinity, callback);

  vi.advanceTimersByTime(100 * DAY_MS);
  cancel();

  expect(callback).not.toHaveBeenCalled();
  expect(vi.getTimerCount()).toBe(0);
});
