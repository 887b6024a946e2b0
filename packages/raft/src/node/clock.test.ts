import { expect, test, vi } from "vitest";
import { systemClock } from "./clock.ts";

test("fires a timer no earlier than its delay, and never after it is cancelled", async () => {
  const calls: string[] = [];
  const started = systemClock.now();
  const cancel = systemClock.after(0, () => calls.push("cancelled"));
  cancel();

  await new Promise<void>((resolve) => systemClock.after(2, resolve));

  expect(systemClock.now() - started).toBeGreaterThanOrEqual(1);
  expect(calls).toEqual([]);
});

test("runs deferred callbacks after pending microtasks", async () => {
  const order: string[] = [];

  const deferred = new Promise<void>((resolve) => {
    systemClock.defer(() => {
      order.push("deferred");
      resolve();
    });
  });
  await Promise.resolve().then(() => order.push("resolved"));
  await deferred;

  expect(order).toEqual(["resolved", "deferred"]);
});

test("supports delays above the setTimeout limit", () => {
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
