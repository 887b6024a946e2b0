// Forces a garbage collection when resident memory approaches the container limit.
//
// V8 paces GC by its heap limit, which Node.js never sets below about 256 MiB, and it tolerates 64 MiB or more of dead
// buffers on top. In a small container the kernel would kill the process while most of its memory is garbage. The pacer
// only frees memory; it takes no part in the decision to reject a write.

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { residentMemoryBytes } from "../runtime/resident-memory.ts";

/**
 * The pacer forces a GC if less memory than this is free. It covers the buffers of one 10 MiB request, and
 * the page cache.
 */
const HEADROOM_BYTES = 96 * 1024 * 1024;

/**
 * The pacer forces the next GC only after the process has used this fraction of the memory that was free
 * after the previous GC.
 */
const GROWTH_RATIO = 0.25;
const MIN_GROWTH_BYTES = 4 * 1024 * 1024;

/** Under write load, memory is also checked whenever this many bytes of entries have been applied. */
const CHECK_INTERVAL_BYTES = 1024 * 1024;

/**
 * The pacer skips one tick per this many bytes of free memory, because reading the resident size takes three
 * system calls.
 */
const FREE_BYTES_PER_SKIPPED_TICK = 512 * 1024 * 1024;

/** The parts of the runtime that the pacer uses. */
export interface GcRuntime {
  readonly residentBytes: () => number;
  readonly collect: () => void;
}

/** Keeps garbage from filling the container. */
export class GcPacer {
  readonly #limitBytes: number;
  readonly #runtime: GcRuntime;
  /** The lowest resident size since the last collection. */
  #baselineBytes = 0;
  #uncheckedBytes = 0;
  #ticksToSkip = 0;

  constructor(limitBytes: number, runtime: GcRuntime = NODE_RUNTIME) {
    this.#limitBytes = limitBytes;
    this.#runtime = runtime;
  }

  /** Counts applied bytes, and calls `check` if enough have accumulated. */
  allocated(sizeBytes: number): void {
    this.#uncheckedBytes += sizeBytes;
    if (this.#uncheckedBytes >= CHECK_INTERVAL_BYTES) this.check();
  }

  /** Calls `check`, less often if the limit is far away. Call it ten times per second. */
  tick(): void {
    if (--this.#ticksToSkip < 0) this.check();
  }

  /** Collects garbage if that is due. */
  check(): void {
    this.#uncheckedBytes = 0;
    const residentBytes = this.#runtime.residentBytes();
    this.#ticksToSkip = Math.floor((this.#limitBytes - residentBytes) / FREE_BYTES_PER_SKIPPED_TICK);
    this.#baselineBytes = Math.min(this.#baselineBytes, residentBytes);
    if (residentBytes < this.#limitBytes - HEADROOM_BYTES) return;
    const growthBytes = Math.max(MIN_GROWTH_BYTES, (this.#limitBytes - this.#baselineBytes) * GROWTH_RATIO);
    if (residentBytes < this.#baselineBytes + growthBytes) return;
    this.#runtime.collect();
    this.#baselineBytes = this.#runtime.residentBytes();
  }
}

let gc: unknown = null;

/** Runs a full garbage collection. */
export function collectGarbage(): void {
  if (gc === null) {
    // The flag exposes `gc` only in contexts that are created afterwards.
    setFlagsFromString("--expose-gc");
    gc = runInNewContext("gc");
  }
  if (typeof gc === "function") gc();
}

const NODE_RUNTIME: GcRuntime = { residentBytes: residentMemoryBytes, collect: collectGarbage };
