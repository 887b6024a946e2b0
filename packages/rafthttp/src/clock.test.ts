import { expect, test, vi } from "vitest";
import { systemClock } from "./clock.ts";

test("supports delays above the limit of setTimeout", () => {
  vi.useFakeTimers();
  try {
    const days = 86_400_000;
    const callback = vi.fn<() => void>();
    systemClock.after(60 * days, callback);
    const cancel = systemClock.after(60 * days, () => callback());

    vi.advanceTimersByTime(59 * days);
    const before = callback.mock.calls.length;
    cancel();
    vi.advanceTimersByTime(days);

    expect([before, callback.mock.calls.length, vi.getTimerCount()]).toEqual([0, 1, 0]);
  } finally {
    vi.useRealTimers();
  }
});
