// Measures write latency at a fixed request rate. Latency counts from each request's scheduled time, so a stalled
// server cannot hide its pause by slowing the client down (coordinated omission).

import { setTimeout as delay } from "node:timers/promises";
import { keyWriter } from "./key-writer.ts";
import { WARM_UP_SECONDS } from "./measure.ts";
import { percentile } from "./median.ts";
import { startMeter } from "./meter.ts";
import { SMALL, VALUE } from "./operations.ts";
import { orderOf } from "./programs.ts";
import { rowOf, type Row } from "./rows.ts";
import type { Server, Settings } from "./server.ts";
import { startServers } from "./servers.ts";

const CONNECTIONS = 64;
/** With five rounds at 2,000 requests per second, 20 requests lie above p99.9. */
const SECONDS_MIN = 2;

/** Takes interleaved samples on single members. @throws {Error} if any request fails. */
export async function measureOpenLoop(perSecond: number, settings: Settings): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const servers = await startServers(stack, settings.programs, { ...settings, members: 1 });
  const sample = async (server: Server, seconds: number) => {
    await using writer = keyWriter(server.program, await server.url(), CONNECTIONS);
    const write = (n: number) => writer.put(`${SMALL.directory}/${n % SMALL.count}`, VALUE);
    await Promise.all(Array.from({ length: CONNECTIONS }, (_, n) => write(n))); // opens the connections
    const stopMeter = startMeter(server.pids);
    const latenciesMs = await sendAtRate(perSecond, Math.ceil(perSecond * seconds), write);
    return { program: server.program, latenciesMs, ...stopMeter() };
  };
  for (const server of servers) await sample(server, WARM_UP_SECONDS[server.program]);
  const samples = [];
  for (let round = 0; round < settings.rounds; round++) {
    for (const server of orderOf(servers, round))
      samples.push({ round, ...(await sample(server, Math.max(SECONDS_MIN, settings.seconds))) });
  }

  // Percentiles cover all rounds together, because a median over the rounds would hide rare pauses.
  const pooled = [...Map.groupBy(samples, ({ program }) => program)].map(([program, own]) => ({
    program,
    round: 0,
    ms: own.flatMap(({ latenciesMs }) => latenciesMs),
  }));
  const name = `PUT at ${perSecond.toLocaleString("en-US")} req/s`;
  const cpuOf = (owner: string) =>
    ({ title: `${name}, ${owner} CPU per request`, unit: "µs", isDetail: true }) as const;
  return [
    rowOf({ title: `${name}, p50`, unit: "ms", isDetail: true }, pooled, ({ ms }) => percentile(ms, 0.5)),
    rowOf({ title: `${name}, p99`, unit: "ms" }, pooled, ({ ms }) => percentile(ms, 0.99)),
    rowOf({ title: `${name}, p99.9`, unit: "ms" }, pooled, ({ ms }) => percentile(ms, 0.999)),
    rowOf(cpuOf("server"), samples, (s) => (s.cpuSeconds * 1e6) / s.latenciesMs.length),
    rowOf(cpuOf("generator"), samples, (s) => (s.generatorSeconds * 1e6) / s.latenciesMs.length),
  ];
}

/** Calls `send` on schedule without waiting for earlier calls, and returns the latencies in milliseconds. */
export async function sendAtRate(
  perSecond: number,
  count: number,
  send: (n: number) => Promise<void>,
): Promise<readonly number[]> {
  const startMs = performance.now();
  const latencies: Promise<number>[] = [];
  for (let n = 0; n < count; n++) {
    const scheduledMs = startMs + (n * 1_000) / perSecond;
    while (performance.now() < scheduledMs) await delay(1);
    const latency = send(n).then(() => performance.now() - scheduledMs);
    latency.catch(() => {}); // Promise.all reports the failure after the loop.
    latencies.push(latency);
  }
  return Promise.all(latencies);
}
