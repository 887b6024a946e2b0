// Measures kvd's CPU time while 10,000 leases, each with one key, are renewed every 3 s. The renewals are spread
// evenly, one per request, and all go to the leader.

import { setTimeout as delay } from "node:timers/promises";
import { cpuSeconds } from "../harness/cpu-time.ts";
import { LightClient } from "../load/light-client.ts";
import { median } from "../harness/median.ts";
import type { ServerOptions } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";

const LEASE_COUNT = 10_000;
const PERIOD_MS = 3_000;
/** Long enough for the setup. The TTL does not affect the cost of a renewal. */
const TTL_SECONDS = 120;
const CONNECTIONS = 256;
const WARM_UP_PERIODS = 3;

/** Medians over all periods. */
export interface LeaseCost {
  readonly members: number;
  readonly renewalsPerSecond: number;
  /** CPU seconds per second, of the busiest member and of all members. */
  readonly busiestCores: number;
  readonly totalCores: number;
  readonly p50Ms: number;
}

/** Renews every lease once per round. @throws {Error} if any renewal fails. */
export async function measureLeases(
  options: ServerOptions & { readonly rounds: number },
): Promise<LeaseCost> {
  await using server = await startServer("kvd", { ...options, featureLevel: 3 });
  await using client = new LightClient(await server.url(), CONNECTIONS);
  const ids = await Promise.all(Array.from({ length: LEASE_COUNT }, (_, number) => register(client, number)));
  const periods = [];
  for (let round = -WARM_UP_PERIODS; round < options.rounds; round++) {
    const startMs = performance.now();
    const before = server.pids.map((pid) => cpuSeconds([pid]));
    const latenciesMs = await renewAll(client, ids);
    const seconds = (performance.now() - startMs) / 1_000;
    const cores = server.pids.map((pid, i) => (cpuSeconds([pid]) - (before[i] ?? 0)) / seconds);
    if (round >= 0) periods.push({ seconds, cores, p50Ms: median(latenciesMs) });
  }
  return {
    members: options.members,
    renewalsPerSecond: median(periods.map(({ seconds }) => LEASE_COUNT / seconds)),
    busiestCores: median(periods.map(({ cores }) => Math.max(...cores))),
    totalCores: median(periods.map(({ cores }) => cores.reduce((sum, share) => sum + share))),
    p50Ms: median(periods.map(({ p50Ms }) => p50Ms)),
  };
}

/** Formats the results as a Markdown table. */
export function leaseTable(results: readonly LeaseCost[]): string {
  return [
    "| members | renewals/s | cores, busiest member | cores, all members | p50 ms |",
    "| ---: | ---: | ---: | ---: | ---: |",
    ...results.map(({ members, renewalsPerSecond, busiestCores, totalCores, p50Ms }) => {
      const cores = `${busiestCores.toFixed(2)} | ${totalCores.toFixed(2)}`;
      return `| ${members} | ${renewalsPerSecond.toFixed(0)} | ${cores} | ${p50Ms.toFixed(1)} |`;
    }),
  ].join("\n");
}

async function register(client: LightClient, number: number): Promise<string> {
  const { id } = JSON.parse(await client.post("/kv/leases", { ttl: TTL_SECONDS })) as { id: string };
  await client.post("/kv/txn", { writes: [{ op: "set", key: `/bench/${number}`, value: "up", lease: id }] });
  return id;
}

/** Sends one renewal per lease over one period, and returns their latencies. */
async function renewAll(client: LightClient, ids: readonly string[]): Promise<number[]> {
  const renew = async (id: string): Promise<number> => {
    const sentMs = performance.now();
    await client.post(`/kv/leases/${id}/renew`);
    return performance.now() - sentMs;
  };
  const startMs = performance.now();
  const renewals: Promise<number>[] = [];
  for (const [position, id] of ids.entries()) {
    if (performance.now() - startMs < (position * PERIOD_MS) / ids.length) await delay(1);
    renewals.push(renew(id));
  }
  return Promise.all(renewals);
}
