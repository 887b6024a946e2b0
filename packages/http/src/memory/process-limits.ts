// Finds the memory limits of this process: the V8 heap limit and the container (cgroup) limit.

import { totalmem } from "node:os";
import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { cgroupLimitBytes } from "./cgroup.ts";

/** The limits at which the process aborts or is killed. */
export interface ProcessLimits {
  /** The size of V8's old generation. */
  readonly heapBytes: number;
  /** The container limit, or the machine's RAM if that is lower or there is no container. */
  readonly residentBytes: number;
}

/** The young generation of Node.js 24. No other release has a larger one. */
const YOUNG_MAX_BYTES = 192 * 1024 * 1024;

/** With less memory, Node.js 24 sizes the young generation by this ratio. Other releases use less. */
const YOUNG_RATIO_OF_MEMORY = 3 / 64;

/** Under a limit that it sees, Node.js 26 lets the two semi-spaces of the young generation grow to this ratio of it. */
const SEMI_SPACES_RATIO_OF_MEMORY = 1 / 64;

/** The memory from which Node.js has sized the heap. */
const NODE_MEMORY_BYTES = Math.min(totalmem(), process.constrainedMemory() || Infinity);

/** Read once, because V8 also sizes its heap only at start. */
const RESIDENT_BYTES = Math.min(totalmem(), cgroupLimitBytes(NODE_MEMORY_BYTES));

const MAX_OLD_SPACE_BYTES = parseMaxOldSpace(
  [process.env["NODE_OPTIONS"] ?? "", ...process.execArgv].join(" "),
);

/** Returns the limits of this process. */
export function processLimits(): ProcessLimits {
  return { heapBytes: heapLimitBytes(), residentBytes: RESIDENT_BYTES };
}

/**
 * Returns the size that V8's semi-spaces must not exceed. It is finite only under a parent cgroup's limit, because Node.js
 * has then sized them for the whole machine.
 */
export function semiSpacesLimitBytes(): number {
  return RESIDENT_BYTES < NODE_MEMORY_BYTES ? RESIDENT_BYTES * SEMI_SPACES_RATIO_OF_MEMORY : Infinity;
}

/** Returns the size of V8's old generation in bytes. The process aborts if long-lived objects exceed it. */
export function heapLimitBytes(): number {
  const limitBytes = getHeapStatistics().heap_size_limit;
  const oldBytes = MAX_OLD_SPACE_BYTES ?? estimateOldSpace(limitBytes, NODE_MEMORY_BYTES);
  return Math.max(1, Math.min(limitBytes, oldBytes));
}

/** Returns the used heap, including garbage, as a fraction of {@link heapLimitBytes}. */
export function heapUsageRatio(): number {
  return getHeapStatistics().used_heap_size / heapLimitBytes();
}

/**
 * Returns a lower bound for the old generation. V8's `heap_size_limit` includes the young generation, whose size V8
 * does not report.
 */
export function estimateOldSpace(heapSizeLimitBytes: number, residentBytes: number): number {
  return heapSizeLimitBytes - Math.min(YOUNG_MAX_BYTES, residentBytes * YOUNG_RATIO_OF_MEMORY);
}

/** Returns the last `--max-old-space-size` in Node.js options, in bytes, or null if there is none. */
export function parseMaxOldSpace(options: string): number | null {
  const [, megabytes] = [...options.matchAll(/--max[-_]old[-_]space[-_]size[= ](\d+)/g)].at(-1) ?? [];
  return Number(megabytes ?? 0) > 0 ? Number(megabytes) * 1024 * 1024 : null;
}
