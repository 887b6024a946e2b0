// The start barrier of a sample. Every load.lua connection first watches one key. Once all are waiting, a
// write to that key starts the load on all of them simultaneously.

import { setTimeout as delay } from "node:timers/promises";
import { getJson, put } from "../../testing/harness/keys.ts";
import { until } from "../../testing/harness/until.ts";
import { keyWriter } from "./key-writer.ts";

/** The barrier of one sample. */
export interface Gate {
  /** The path of the long poll that each connection sends first. */
  readonly path: string;
  /** Resolves once the connections have been waiting for the minimum time. */
  allWaiting(connections: number): Promise<void>;
  /** Releases all waiting connections. */
  open(): Promise<unknown>;
}

/** The key that load.lua waits for. */
export const GATE_PATH = "/bench-gate";

/**
 * The minimum wait at the barrier. It exceeds any real latency, so load.lua can remove these waits from its
 * histogram.
 */
const LONGEST_LATENCY_MS = 400;

/** A generous estimate of the time that Consul needs per new connection, including a TLS handshake. */
const CONSUL_CONNECT_MS = 2;

/** Returns a barrier that uses v2 long polls. It waits longer if requests may take up to `latencyMaxMs`. */
export function v2Gate(url: string, latencyMaxMs = 0): Gate {
  return {
    path: `/v2/keys${GATE_PATH}?wait=true`,
    allWaiting: (connections) => allWaiting(url, connections, Math.max(LONGEST_LATENCY_MS, latencyMaxMs)),
    open: () => put(url, GATE_PATH, "open"),
  };
}

/** Returns a barrier that uses blocking queries. It waits for a fixed time instead of counting the queries. */
export async function consulGate(url: string): Promise<Gate> {
  const write = async (value: string): Promise<void> => {
    await using writer = keyWriter("consul", url, 1);
    await writer.put(GATE_PATH, value);
  };
  await write("closed");
  const [{ ModifyIndex }] = await getJson<[{ ModifyIndex: number }]>(`${url}/v1/kv${GATE_PATH}`);
  return {
    path: `/v1/kv${GATE_PATH}?index=${ModifyIndex}`,
    allWaiting: (connections) => delay(LONGEST_LATENCY_MS + connections * CONSUL_CONNECT_MS),
    open: () => write("open"),
  };
}

/** Resolves once `connections` long polls have been waiting for `waitMs`. */
export async function allWaiting(
  url: string,
  connections: number,
  waitMs = LONGEST_LATENCY_MS,
): Promise<void> {
  await untilWatchers(url, connections);
  await delay(waitMs);
}

/** Resolves once the server has exactly `count` watchers. */
export async function untilWatchers(url: string, count: number): Promise<void> {
  await until(`${count} watchers`, async () => {
    const { watchers } = await getJson<{ watchers: number }>(`${url}/v2/stats/store`);
    return watchers === count ? true : null;
  });
}
