/**
 * `@kv/server/internal/memory`: the memory limits for kvd, outside the compatibility policy. It is a separate entry
 * point, because loading it reads the cgroup files.
 *
 * @internal
 * @module
 */

export { connectionHeapBytes, connectionLimitBytes } from "../../memory/allocation.ts";
export { processLimits } from "../../memory/process-limits.ts";
