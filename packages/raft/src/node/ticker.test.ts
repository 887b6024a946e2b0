import { expect, test } from "vitest";
import type { Clock } from "./clock.ts";
import { ManualClock } from "../../test/support/node-cluster.ts";
import { Ticker } from "./ticker.ts";

function ticker(clock: Clock): Ticker {
  return new Ticker({ clock, tickMs: 100, maxDueCount: 5, onDue: () => undefined });
}

test("loses no ticks if the timer is always late", () => {
  const clock = new ManualClock();
  const ticks = ticker(clock);
  let tickCount = 0;

  for (let i = 0; i < 20; i++) {
    clock.time += 150;
    clock.fireTimers();
    tickCount += ticks.takeDue();
  }

  expect(tickCount).toBe(30);
});

test("caps the backlog of due ticks", () => {
  const clock = new ManualClock();
  const ticks = ticker(clock);

  for (let i = 0; i < 20; i++) {
    clock.time += 100;
    clock.fireTimers();
  }

  expect([ticks.takeDue(), ticks.takeDue()]).toEqual([5, 0]);
});

test("always sets a positive delay, even if time passes while setting the timer", () => {
  const clock = new ManualClock();
  const delays: number[] = [];
  const ticks = ticker({
    now: () => (clock.time += 60),
    after: (delayMs, callback) => {
      delays.push(delayMs);
      return clock.after(delayMs, callback);
    },
    defer: () => undefined,
  });

  for (let i = 0; i < 20; i++) {
    clock.time += 100;
    clock.fireTimers();
  }
  ticks.stop();

  expect(delays.length).toBeGreaterThan(10);
  expect(delays.filter((delayMs) => delayMs <= 0)).toEqual([]);
});

test("stop cancels the timer", () => {
  const clock = new ManualClock();
  const ticks = ticker(clock);

  ticks.stop();

  expect(clock.timerCount).toBe(0);
});
