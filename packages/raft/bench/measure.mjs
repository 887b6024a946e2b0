// Measures a function's CPU time and allocation on a shared machine. It uses CPU time instead of wall time,
// and the best of several samples, because interference only ever slows a run down.

import process from "node:process";

const SAMPLE_COUNT = 4;
const SAMPLE_CPU_MS = 200;
const ALLOCATION_SAMPLE_COUNT = 3;

/** Twice the young generation size that the package script sets. */
const WARM_UP_BYTES = 1024 * 1024 * 1024;
const WARM_UP_CHUNK_BYTES = 8_192;

/**
 * Touches the whole young generation once. On a virtual machine, its first page faults cost more than the
 * measured work and would distort the first workloads.
 */
export function warmUp() {
  let last = null;
  for (let bytes = 0; bytes < WARM_UP_BYTES; bytes += WARM_UP_CHUNK_BYTES) {
    last = Array.from({ length: WARM_UP_CHUNK_BYTES / 8 }, () => 0.5);
  }
  return last;
}

/** Returns this process's CPU time in milliseconds. */
function cpuMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/**
 * Runs `work`, which performs `count` operations, for about a second. Returns the best rate per CPU second.
 */
export function operationsPerSecond(count, work) {
  let best = 0;
  for (let sample = 0; sample < SAMPLE_COUNT; sample++) {
    const start = cpuMs();
    let operations = 0;
    let elapsed = 0;
    while (elapsed < SAMPLE_CPU_MS) {
      work();
      operations += count;
      elapsed = cpuMs() - start;
    }
    best = Math.max(best, (operations * 1_000) / elapsed);
  }
  return best;
}

/**
 * Returns the heap bytes allocated per operation, including garbage. Needs --expose-gc and a young generation
 * large enough for all of them.
 */
export function bytesPerOperation(count, work) {
  let least = Number.POSITIVE_INFINITY;
  for (let sample = 0; sample < ALLOCATION_SAMPLE_COUNT; sample++) {
    globalThis.gc();
    const before = process.memoryUsage().heapUsed;
    work();
    least = Math.min(least, (process.memoryUsage().heapUsed - before) / count);
  }
  return Math.max(0, least);
}

/** Returns the heap bytes retained by each of the `count` objects that `make` returns. Needs --expose-gc. */
export function heldBytes(count, make) {
  globalThis.gc();
  const before = process.memoryUsage().heapUsed;
  const objects = make();
  globalThis.gc();
  const held = process.memoryUsage().heapUsed - before;
  if (objects.length !== count) throw new Error(`${count} objects expected, got ${objects.length}`);
  return held / count;
}
