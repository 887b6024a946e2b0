import { expect, test } from "vitest";
import { PeriodicTimer } from "./periodic-timer.ts";

/** Starts a timer at 1,030 ms with an origin of 7 ms, on a clock that accepts only one pending timer. */
function start(...intervals: number[]) {
  let nowMs = 1_030;
  let pending: { atMs: number; callback: () => void } | null = null;
  const clock = {
    now: () => nowMs,
    after(delayMs: number, callback: () => void) {
      expect(pending).toBeNull();
      pending = { atMs: nowMs + delayMs, callback };
      return () => (pending = null);
    },
  };
  const runs = intervals.map((): number[] => []);
  const timer = new PeriodicTimer(
    clock,
    7,
    intervals.map((ms, at) => [ms, () => runs[at]!.push(nowMs)]),
  );
  const fire = (...delays: number[]) => {
    for (const lateMs of delays) {
      const { atMs, callback } = pending!;
      pending = null;
      nowMs = atMs + lateMs;
      callback();
    }
  };
  return { timer, runs, fire, isArmed: () => pending !== null };
}

test("runs all tasks from one timer that keeps the phase of its origin", () => {
  const { runs, fire } = start(100, 200);

  fire(0, 30, -1, 0);

  expect(runs).toEqual([
    [1_107, 1_237, 1_306, 1_407],
    [1_237, 1_407],
  ]);
});

test("runs overdue tasks once after a pause, and then waits for a whole period", () => {
  const { runs, fire } = start(100, 500, 30_000);

  fire(2_099, 0);

  expect(runs).toEqual([[3_206, 3_307], [3_206], []]);
});

test("reports the longest delay once", () => {
  const { timer, fire } = start(100);

  fire(3, 800, 5);

  expect([timer.takeLongestDelayMs(), timer.takeLongestDelayMs()]).toEqual([800, 0]);
});

test("stops", () => {
  const { timer, fire, isArmed } = start(100);
  fire(0);

  timer.stop();

  expect(isArmed()).toBe(false);
});
