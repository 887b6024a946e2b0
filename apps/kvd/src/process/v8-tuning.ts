// Tunes V8 for a server process. The settings are process-wide, so the libraries do not apply them.
// docs/internals/decisions.md has the measurements for pretenuring and for the tick object.

import { executionAsyncResource } from "node:async_hooks";
import process from "node:process";
import { setFlagsFromString } from "node:v8";
import { heapLimitBytes, semiSpacesLimitBytes } from "@kv/server/internal/memory";
import { limitOldGeneration } from "./old-generation.ts";
import { limitYoungGeneration } from "./young-generation.ts";

/** The largest heap that V8 collects in one pause, which takes about 100 ms. */
const ATOMIC_GC_MAX_BYTES = 192 * 1024 * 1024;

/** Below this memory limit, the 20 MiB that early optimization takes would use up the budget's headroom. */
const EARLY_COMPILE_MIN_BYTES = 384 * 1024 * 1024;

const retainedTicks: object[] = [];

/** Applies kvd's settings to the running process. Call it before serving requests. */
export function tuneV8(): void {
  // Allocate every object in the young generation. If V8 has seen long-lived connections, it otherwise allocates parts
  // of all later ones in the old generation, where they keep closed sockets alive until the next full GC.
  setFlagsFromString("--no-allocation-site-pretenuring");

  // Collect a small heap in one pause. Garbage that arises during incremental marking can survive that GC, and V8 aborts
  // without trying again if this garbage fills the headroom that a full store leaves.
  if (heapLimitBytes() <= ATOMIC_GC_MAX_BYTES) setFlagsFromString("--no-incremental-marking");

  limitYoungGeneration(semiSpacesLimitBytes());
  limitOldGeneration(heapLimitBytes());

  // Keep one of Node's tick objects alive, and with it their hidden class. Without this, profiles on Node.js 26 show
  // process.nextTick building each tick object through V8's runtime, and sockets call it for every read and write.
  process.nextTick(() => retainedTicks.push(executionAsyncResource()));
}

/**
 * Makes V8 optimize a function after about a twentieth of the usual calls, because a cluster may take days to serve
 * thousands of writes. Call it once the member has caught up. Startup code never runs again, and on a slow CPU, compiling
 * it delays the peers' TLS handshakes until they time out.
 */
export function compileSooner(residentLimitBytes: number): void {
  if (residentLimitBytes < EARLY_COMPILE_MIN_BYTES) return;
  setFlagsFromString("--invocation-count-for-maglev=25");
  setFlagsFromString("--invocation-count-for-turbofan=150");
  setFlagsFromString("--minimum-invocations-after-ic-update=25");
}
