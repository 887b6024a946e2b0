import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { LONGEST_TIMER_MS, startBackgroundTimer, startTimer } from "./timer.ts";

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test.each([1, LONGEST_TIMER_MS, LONGEST_TIMER_MS + 1, 3 * LONGEST_TIMER_MS + 7])(
  "a timer of %i ms fires once, and not early",
  (delayMs) => {
    const callback = vi.fn();
    startTimer(delayMs, callback);

    vi.advanceTimersByTime(delayMs - 1);
    expect(callback).not.toHaveBeenCalled();
    vi.advanceTimersByTime(1);
    expect(callback).toHaveBeenCalledOnce();
    expect(vi.getTimerCount()).toBe(0);
  },
);

test("an infinite timer does not fire, and can be cancelled after its first period", () => {
  const callback = vi.fn();
  const cancel = startTimer(Infinity, callback);

  vi.advanceTimersByTime(2 * LONGEST_TIMER_MS + 1);
  cancel();

  expect(callback).not.toHaveBeenCalled();
  expect(vi.getTimerCount()).toBe(0);
});

test.each([
  { start: startTimer, keepsAlive: true },
  { start: startBackgroundTimer, keepsAlive: false },
])("$start.name keeps the process alive in every period: $keepsAlive", ({ start, keepsAlive }) => {
  using timers = vi.spyOn(globalThis, "setTimeout");
  start(LONGEST_TIMER_MS + 1, () => undefined);

  vi.advanceTimersByTime(LONGEST_TIMER_MS);

  expect(timers.mock.results.map(({ value }) => value.hasRef())).toEqual([keepsAlive, keepsAlive]);
});
