// Limits the garbage that V8's old generation collects between two full GCs.
//
// With a large heap limit, V8 lets the heap grow to four times its live data. Every overwritten value becomes garbage
// there, so a busy member would reach that size.

import { constants, PerformanceObserver, type PerformanceEntry } from "node:perf_hooks";
import { getHeapStatistics, setFlagsFromString } from "node:v8";

/** The heap may grow by this share of its live data, and at least by `minBytes`, so that a small one is rarely collected. */
const GROWTH = { percent: 40, minBytes: 80 * 1024 * 1024 };

/** V8's own maximum, which it uses from this heap limit on. */
const V8_GROWTH = { percent: 300, minLimitBytes: 2 * 1024 ** 3 };

/** Above this share of the limit, V8's own pacing must keep the heap below the limit. */
const LIVE_RATIO_MAX = 0.25;

/** Returns the value of `--heap-growing-percent`. With 0, V8 decides. */
export function growthPercent(liveBytes: number, limitBytes: number): number {
  if (limitBytes < V8_GROWTH.minLimitBytes || liveBytes > limitBytes * LIVE_RATIO_MAX) return 0;
  const percent = Math.max(GROWTH.percent, Math.ceil((100 * GROWTH.minBytes) / liveBytes));
  return percent < V8_GROWTH.percent ? percent : 0;
}

/** Applies the policy to this process. After each full GC, it sets the growth that follows the next one. */
export function limitOldGeneration(limitBytes: number): void {
  new PerformanceObserver((list) => {
    if (!list.getEntries().some(isFullGc)) return;
    setFlagsFromString(
      `--heap-growing-percent=${growthPercent(getHeapStatistics().used_heap_size, limitBytes)}`,
    );
  }).observe({ type: "gc" });
}

function isFullGc(entry: PerformanceEntry): boolean {
  const detail: unknown = Reflect.get(entry, "detail");
  return detail instanceof Object && Reflect.get(detail, "kind") === constants.NODE_PERFORMANCE_GC_MAJOR;
}
