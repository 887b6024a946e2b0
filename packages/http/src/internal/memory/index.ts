/**
 * `@kv/http/internal/memory`: the memory limits of the process and their allocation.
 * It is outside the compatibility policy. Loading it reads the cgroup files.
 *
 * @internal
 * @module
 */

export {
  allocate,
  budgetBytes,
  CACHE_SIZES,
  connectionHeapBytes,
  connectionLimitBytes,
  DECODED_REQUESTS,
  LEASES_RATIO,
  limitsFor,
  MIN_LIMITS,
  readerLimitBytes,
  READERS_OVERLOAD,
  retainedLimitBytes,
  SPARE_HEAP_RATIOS,
  unsavedLimitBytes,
  walSegmentBytes,
} from "../../memory/allocation.ts";
export { FairShare } from "../../memory/fair-share.ts";
export { collectGarbage, GcPacer } from "../../memory/gc-pacer.ts";
export {
  heapLimitBytes,
  heapUsageRatio,
  processLimits,
  semiSpacesLimitBytes,
  type ProcessLimits,
} from "../../memory/process-limits.ts";
