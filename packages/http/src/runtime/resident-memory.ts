// Measures the process's resident set size (RSS), for the GC pacer and the member status.

import process from "node:process";

/** Returns the resident size of this process, or its peak if /proc cannot be read, for example without a free descriptor. */
export function residentMemoryBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    return process.resourceUsage().maxRSS * 1_024;
  }
}
