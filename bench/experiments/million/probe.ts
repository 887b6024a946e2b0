// Sends a request every few milliseconds and reports the maximum latency. It runs in its own process, so that
// the load generator's event loop does not add to the result.
//
//   node probe.ts GET|PUT URL
//   node probe.ts SYNC FILE      measures a write and fsync without a server

import { closeSync, fdatasyncSync, openSync, writeSync } from "node:fs";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { LightClient } from "../../load/light-client.ts";

const [kind = "", target = ""] = process.argv.slice(2);
const INTERVAL_MS = 5;
/** Requests to ignore while the client's JIT warms up. */
const WARM_UP_COUNT = 100;

const stop = new AbortController();
process.once("message", () => stop.abort());

process.send?.(Math.round(await (kind === "SYNC" ? longestSyncMs() : longestRequestMs())));
process.disconnect?.();

async function longestRequestMs(): Promise<number> {
  await using client = new LightClient(target, 1);
  return await longestMs(() => (kind === "PUT" ? client.put("/probe", "1") : client.get("/probe")));
}

async function longestSyncMs(): Promise<number> {
  const file = openSync(target, "w");
  try {
    const page = new Uint8Array(4_096);
    return await longestMs(() => {
      writeSync(file, page, 0, page.length, 0);
      fdatasyncSync(file);
    });
  } finally {
    closeSync(file);
  }
}

async function longestMs(act: () => void | Promise<void>): Promise<number> {
  let longest = 0;
  for (let count = 0; !stop.signal.aborted; count++) {
    const startMs = performance.now();
    await act();
    if (count > WARM_UP_COUNT) longest = Math.max(longest, performance.now() - startMs);
    await delay(INTERVAL_MS);
  }
  return longest;
}
