// Diagnostic checks of the process itself: event-loop stalls and heap usage.

import { monitorEventLoopDelay } from "node:perf_hooks";
import { heapUsageRatio, type Check } from "@kv/server";

const STALL_MS = 500;
const HEAP_FULL_RATIO = 0.85;
/** Garbage alone does not keep the heap full for this many polls. */
const HEAP_FULL_POLLS = 5;
const NANOS_PER_MS = 1e6;
/** Coarse, so that the process rarely wakes up. A stall is much longer. */
const DELAY_RESOLUTION_MS = 50;

/**
 * Creates the checks. `longestStallMs` returns the longest event-loop delay since its last call, and `heapUsage`
 * the used share of the heap, garbage included.
 */
export function processChecks(
  longestStallMs: () => number = monitorStalls(),
  heapUsage: () => number = heapUsageRatio,
): readonly Check<unknown>[] {
  let fullPolls = 0;
  return [
    {
      code: "event-loop-stalled",
      severity: "warn",
      message: "event loop stalled; a large request, low memory, or a busy or paused machine",
      test() {
        const durationMs = Math.round(longestStallMs());
        return durationMs > STALL_MS ? { durationMs } : null;
      },
    },
    {
      code: "heap-nearly-full",
      severity: "warn",
      message: "heap is nearly full; the process crashes if it runs out of memory",
      test() {
        const ratio = heapUsage();
        fullPolls = ratio > HEAP_FULL_RATIO ? fullPolls + 1 : 0;
        if (fullPolls < HEAP_FULL_POLLS) return null;
        fullPolls = 0;
        return { usedPercent: Math.round(ratio * 100) };
      },
    },
  ];
}

function monitorStalls(): () => number {
  const delays = monitorEventLoopDelay({ resolution: DELAY_RESOLUTION_MS });
  delays.enable();
  return () => {
    const longestMs = delays.max / NANOS_PER_MS - DELAY_RESOLUTION_MS;
    delays.reset();
    return longestMs;
  };
}
