// Diagnostic checks of the process itself: event-loop stalls and heap usage.

import type { Check, MemberState } from "@kv/server";
import { heapUsageRatio } from "@kv/server/internal/memory";

const STALL_MS = 500;
const HEAP_FULL_RATIO = 0.85;
/** Garbage alone does not keep the heap full for this many polls. */
const HEAP_FULL_POLLS = 5;

/** Creates the checks. `heapUsage` returns the used share of the heap, garbage included. */
export function processChecks(
  heapUsage: () => number = heapUsageRatio,
): readonly Check<Pick<MemberState, "stallMs">>[] {
  let fullPolls = 0;
  return [
    {
      code: "event-loop-stalled",
      severity: "warn",
      message: "event loop stalled; a large request, low memory, or a busy or paused machine",
      test({ stallMs = 0 }) {
        const durationMs = Math.round(stallMs);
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
