/**
 * `@kv/server/internal/memory`: the memory limits for kvd and kvctl, outside the compatibility policy. It is a separate entry
 * point, because loading it reads the cgroup files.
 *
 * @internal
 * @module
 */

export {
  allocate,
  budgetBytes,
  connectionHeapBytes,
  connectionLimitBytes,
  limitsFor,
  collectGarbage,
  heapLimitBytes,
  heapUsageRatio,
  processLimits,
  semiSpacesLimitBytes,
} from "@kv/http/internal/memory";
