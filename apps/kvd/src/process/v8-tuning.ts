// Tunes V8 for a server process. The settings affect only speed and are process-wide, so the libraries do not apply
// them. docs/internals/decisions.md has the measurements.

import { executionAsyncResource } from "node:async_hooks";
import process from "node:process";
import { setFlagsFromString } from "node:v8";
import { limitYoungGeneration } from "./young-generation.ts";

const retainedTicks: object[] = [];

/** Applies kvd's settings to the running process. Call it before serving requests. */
export function tuneV8(): void {
  // Allocate every object in the young generation. If V8 has seen long-lived connections, it otherwise allocates parts
  // of all later ones in the old generation, where they keep closed sockets alive until the next full GC.
  setFlagsFromString("--no-allocation-site-pretenuring");

  limitYoungGeneration();

  // Keep one of Node's tick objects alive, and with it their hidden class. Without this, profiles on Node.js 26 show
  // process.nextTick building each tick object through V8's runtime, and sockets call it for every read and write.
  process.nextTick(() => retainedTicks.push(executionAsyncResource()));
}
