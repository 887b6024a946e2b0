// Measures heap allocation and CPU time per write. Builds and operations alternate in short samples.
//
//   pnpm bench writes [--other OTHER_BUILD/main.js] [--operations put,kv-write] [--connections 64] [--members 1]
//                     [--rounds 5] [--rate N]

import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { cpuSeconds } from "../harness/cpu-time.ts";
import { readCounters, startBuilds } from "../harness/instrumented.ts";
import { LightClient } from "../load/light-client.ts";
import { median } from "../harness/median.ts";
import { orderOf } from "../harness/programs.ts";
import type { Server } from "../harness/server.ts";
import { runWrk } from "../load/wrk.ts";

const WRITES = ["put", "cas", "raw-put", "kv-write"] as const;
const WARM_UP_SECONDS = 4;
const VALUE = "v".repeat(64);

type Write = (typeof WRITES)[number];

const { values: options } = parseArgs({
  options: {
    other: { type: "string" },
    operations: { type: "string", default: "put" },
    connections: { type: "string", default: "64" },
    members: { type: "string", default: "1" },
    rounds: { type: "string", default: "5" },
    rate: { type: "string" },
  },
});
const rate = options.rate === undefined ? null : countOf("rate");
const [connections, members, rounds] = [countOf("connections"), countOf("members"), countOf("rounds")];
const operations = options.operations.split(",").map((name) => {
  const operation = WRITES.find((write) => write === name);
  if (operation === undefined) throw new Error(`--operations: expected ${WRITES.join(", ")}`);
  return operation;
});
if (rate !== null && (options.operations !== "put" || connections !== 1))
  throw new Error("--rate needs --operations put and --connections 1");

await using stack = new AsyncDisposableStack();
const builds = await startBuilds(stack, { other: options.other, members, measuresStalls: false });
const rows = builds.flatMap((build) =>
  operations.map((operation) => ({ ...build, operation, samples: [] as number[][] })),
);
for (const { server, operation } of rows) {
  await using client = new LightClient(await server.url(), 1);
  await client.setMany(1_000, (n) => ({ key: `/bench/${n}`, value: VALUE }));
  await saturate(await server.url(), operation, WARM_UP_SECONDS);
}
for (let round = 0; round < rounds; round++)
  for (const row of orderOf(rows, round)) row.samples.push(await sample(row.server, row.operation));

console.log("| build | operation | req/s | CPU µs, all members | bytes, leader | bytes, all members |");
console.log("| --- | --- | ---: | ---: | ---: | ---: |");
for (const { name, operation, samples } of rows) {
  const cells = [0, 1, 0, 0].map((digits, column) =>
    median(samples.map((one) => one[column] ?? 0)).toFixed(digits),
  );
  console.log(`| ${name} | ${operation} | ${cells.join(" | ")} |`);
}

/** Loads the leader for a second, and returns the numbers of a table row. */
async function sample(server: Server, operation: Write): Promise<number[]> {
  const leader = await server.leader();
  const before = await Promise.all(server.members.map(readCounters));
  const cpuBefore = cpuSeconds(server.pids);
  const { requests, seconds } = await (rate === null
    ? saturate(leader.url, operation, 1)
    : pace(leader.url, rate));
  const cpuMicros = (cpuSeconds(server.pids) - cpuBefore) * 1e6;
  const after = await Promise.all(server.members.map(readCounters));
  const bytes = after.map(
    ({ allocatedBytes }, at) => (allocatedBytes - (before[at]?.allocatedBytes ?? 0)) / requests,
  );
  const leaderBytes = bytes[server.members.indexOf(leader)] ?? 0;
  return [requests / seconds, cpuMicros / requests, leaderBytes, bytes.reduce((sum, one) => sum + one)];
}

function saturate(url: string, operation: Write, seconds: number) {
  return runWrk(url, { operation, connections, seconds, directory: "/bench", cpus: null }, () => () => ({}));
}

/** Spreads sequential PUTs over a second. */
async function pace(url: string, requests: number) {
  await using client = new LightClient(url, 1);
  const startMs = performance.now();
  for (let n = 1; n <= requests; n++) {
    await client.put(`/bench/${n % 1_000}`, VALUE);
    const aheadMs = startMs + (n * 1_000) / requests - performance.now();
    if (aheadMs > 0) await delay(aheadMs);
  }
  return { requests, seconds: (performance.now() - startMs) / 1_000 };
}

function countOf(name: keyof typeof options): number {
  const count = Number(options[name]);
  if (!Number.isSafeInteger(count) || count < 1) throw new Error(`--${name}: expected a positive integer`);
  return count;
}
