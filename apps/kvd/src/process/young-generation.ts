// Lets V8's young generation grow only under sustained load.
//
// V8 doubles it whenever enough objects have survived, however long that took. Every write leaves survivors, so even
// a nearly idle member reaches the maximum, which costs memory and makes each GC pause longer. A large young generation
// only pays off when the process is short of CPU time.

import { PerformanceObserver, performance } from "node:perf_hooks";
import { setFlagsFromString } from "node:v8";

/** The load is sustained if the event loop is this busy for a whole window. */
const BUSY_UTILIZATION = 0.8;
const WINDOW_MS = 250;

/** The event loop's cumulative times, in milliseconds. */
interface LoopTimes {
  readonly idle: number;
  readonly active: number;
}

/** Returns a function that takes the loop's times after each GC, and calls `allowGrowth` when the decision changes. */
export function growthPolicy(allowGrowth: (isAllowed: boolean) => void): (times: LoopTimes) => void {
  let start: LoopTimes = { idle: 0, active: 0 };
  let wasBusy = false;
  allowGrowth(false);
  return (times) => {
    const activeMs = times.active - start.active;
    const elapsedMs = activeMs + times.idle - start.idle;
    if (elapsedMs < WINDOW_MS) return;
    const isBusy = activeMs >= elapsedMs * BUSY_UTILIZATION;
    if (isBusy !== wasBusy) allowGrowth(isBusy);
    start = times;
    wasBusy = isBusy;
  };
}

/** Applies the policy to this process. It needs no timer, and V8 shrinks the young generation by itself. */
export function limitYoungGeneration(): void {
  const update = growthPolicy((isAllowed) =>
    setFlagsFromString(`--semi-space-growth-factor=${isAllowed ? 2 : 1}`),
  );
  new PerformanceObserver(() => update(performance.eventLoopUtilization())).observe({ type: "gc" });
}
