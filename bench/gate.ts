// The start barrier of a sample. Every load.lua connection first watches one key. Once all are waiting, a
// write to that key starts the load on all of them simultaneously.

import { setTimeout as delay } from "node:timers/promises";
import { getJson, put } from "../apps/kvd/test/harness/keys.ts";
import { until } from "../apps/kvd/test/harness/until.ts";

/** The key that load.lua waits for. */
const GATE_PATH = "/bench-gate";

/**
 * The minimum wait at the barrier. It exceeds any real latency, so load.lua can remove these waits from its
 * histogram.
 */
const LONGEST_LATENCY_MS = 400;

/** Resolves once `connections` long polls have been waiting for the minimum time. */
export async function allWaiting(url: string, connections: number): Promise<void> {
  await untilWatchers(url, connections);
  await delay(LONGEST_LATENCY_MS);
}

/** Resolves once the server has exactly `count` watchers. */
export async function untilWatchers(url: string, count: number): Promise<void> {
  await until(`${count} watchers`, async () => {
    const { watchers } = await getJson<{ watchers: number }>(`${url}/v2/stats/store`);
    return watchers === count ? true : null;
  });
}

/** Releases all waiting connections. */
export async function openGate(url: string): Promise<void> {
  await put(url, GATE_PATH, "open");
}
