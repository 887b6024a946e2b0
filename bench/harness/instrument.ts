// Preloaded into kvd by instrumented.ts. Logs the process's counters on SIGURG.

import process from "node:process";
import { getHeapStatistics } from "node:v8";

let readingCount = 0;
let stallMs = 0;
let [startHeapBytes, heapGrowthBytes] = [0, 0];

process.on("SIGURG", () => {
  const heap = getHeapStatistics();
  if (!("total_allocated_bytes" in heap))
    throw new Error("this Node.js does not count allocated bytes; use 26");
  console.error(
    `counters ${++readingCount}: ${JSON.stringify({ allocatedBytes: heap.total_allocated_bytes, stallMs, heapGrowthBytes })}`,
  );
  stallMs = 0;
  [startHeapBytes, heapGrowthBytes] = [heap.used_heap_size, 0];
});

// The timer is optional, because it allocates. It reads CPU time, which other load on the machine hardly affects.
if (import.meta.url.endsWith("?stalls")) {
  let lastMs = 0;
  setInterval(() => {
    const { user, system } = process.threadCpuUsage();
    const nowMs = (user + system) / 1_000;
    stallMs = Math.max(stallMs, nowMs - lastMs);
    lastMs = nowMs;
    heapGrowthBytes = Math.max(heapGrowthBytes, getHeapStatistics().used_heap_size - startHeapBytes);
  }, 2).unref();
}
