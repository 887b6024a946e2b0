// Compares kvd with etcd and Consul on this machine, using short interleaved samples.
//
// Requires Linux, `wrk` and `openssl`. README.md explains the options.

import { mkdirSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { measureApiRatios, ratioTable, type Ratio } from "./api-ratios.ts";
import { baselineOf, type Baseline, type Machine } from "../report/baseline.ts";
import { chartOf } from "../report/chart.ts";
import { FAILOVER_TIMEOUTS, measureFailover } from "./failover.ts";
import { leaseTable, measureLeases, type LeaseCost } from "./leases.ts";
import { measureOperation, TLS_SECONDS_MIN, type Measurement } from "./measure.ts";
import { measureIdleMemory, measureKeyMemory } from "./memory.ts";
import { parseOptions } from "./options.ts";
import { detectPrograms, OTHER_KVD, PROGRAMS } from "../harness/programs.ts";
import { operationRows, outcomesOf } from "../report/report.ts";
import { measureResume } from "./resume.ts";
import { formatCount, type Row } from "../report/rows.ts";
import { measureExpiry, measureImport, measurePages } from "./scale.ts";
import type { Settings } from "../harness/server.ts";
import { measureStorm } from "./storm.ts";
import { measureStreams, streamRows, streamTable, type StreamSample } from "./streams.ts";
import { outcomeTable, summaryTable } from "../report/table.ts";
import { measureTransactions, transactionTable, type TxnThroughput } from "./transactions.ts";
import { fanOutOutcomes, fanOutRows, fanOutTable, measureFanOuts, type FanOut } from "./watchers.ts";

const { options, peers, rounds, seconds, scenarios, sizes } = parseOptions(process.argv.slice(2));
const labels = await detectPrograms(peers, options);
const settings: Settings = {
  programs: PROGRAMS.filter((program) => program in labels),
  commands: options,
  isEtcdKvd: labels.etcd === OTHER_KVD,
  cpus: options.cpus ?? null,
  rounds,
  seconds,
};
const machine: Machine = {
  cpu: cpus()[0]?.model ?? "unknown",
  cpuCount: cpus().length,
  node: process.version,
  etcd: labels.etcd ?? "none",
};
const caption = `Node.js ${machine.node}, ${machine.cpuCount} × ${machine.cpu}, shared with the load generator.`;

const measurements: Measurement[] = [];
const fanOuts: FanOut[] = [];
const transactions: TxnThroughput[] = [];
const leases: LeaseCost[] = [];
const streams: StreamSample[] = [];
const ratios: Ratio[] = [];
const otherRows: Row[] = [];
const failures: string[] = [];

for (const [name, group] of Map.groupBy(scenarios, (s) => `${s.operation}, members: ${s.members}`)) {
  const [first] = group;
  if (first === undefined) continue;
  const connections = group.map((scenario) => scenario.connections);
  await run(`${name}, connections: ${connections.join(", ")}`, measurements, () =>
    measureOperation(first.operation, first.members, connections, settings),
  );
}
await runSizes("watchers", fanOuts, measureFanOuts);
await runSizes("transactions", transactions, async (members) => [
  await measureTransactions({ ...settings, members }),
]);
await runSizes("leases", leases, async (members) => [await measureLeases({ ...settings, members })]);
await runSizes("streams", streams, measureStreams);
await runSizes("api", ratios, measureApiRatios);
await runSizes("resume", ratios, measureResume);
await runSizes("pages", ratios, measurePages);
await runSizes("expiry", ratios, measureExpiry);
await runSizes("import", ratios, measureImport);
await runSizes("storm", otherRows, measureStorm);
await runSizes("failover", otherRows, measureFailover);
await runSizes("idle", otherRows, measureIdleMemory);
await runSizes("keys", otherRows, measureKeyMemory);

console.log(`\n${report()}`);
if (failures.length > 0) process.exitCode = 1;
else if (options.record) record(baselineOf(machine, outcomesOf(measurements), fanOutOutcomes(fanOuts)));

async function runSizes<T>(
  kind: keyof typeof sizes,
  results: T[],
  measure: (size: number, settings: Settings) => Promise<readonly T[]>,
): Promise<void> {
  for (const size of sizes[kind]) await run(`${kind}: ${size}`, results, () => measure(size, settings));
}

/** Runs one scenario and saves all results so far. If the scenario fails, the run continues without it. */
async function run<T>(name: string, results: T[], measure: () => Promise<readonly T[]>): Promise<void> {
  console.error(`[${process.uptime().toFixed(0)} s] ${name}`);
  try {
    results.push(...(await measure()));
  } catch (error) {
    console.error(`FAILED: ${name}:`, error);
    failures.push(name);
  }
  save();
}

function save(): void {
  const outcomes = outcomesOf(measurements);
  const watches = fanOutOutcomes(fanOuts);
  const rows = allRows();
  const aggregates = { summary: baselineOf(machine, outcomes, watches), rows, outcomes, watches };
  const samples = { measurements, transactions, leases, streams, ratios, fanOuts };
  writeJson(options.json, { options, caption, labels, failures, ...aggregates, ...samples });
  const stem = options.json.replace(/\.json$/, "");
  write(`${stem}.md`, `${report()}\n`);
  write(options.chart ?? `${stem}.svg`, chartOf(rows, labels, caption));
}

function allRows(): readonly Row[] {
  return [...operationRows(measurements), ...fanOutRows(fanOuts), ...streamRows(streams), ...otherRows];
}

function report(): string {
  return [
    `${caption} ${formatCount(rounds, "round")} of ${seconds} s, or ${Math.max(seconds, TLS_SECONDS_MIN)} s over TLS.`,
    ...(settings.cpus === null ? [] : [`The servers and wrk are pinned to CPUs ${settings.cpus}.`]),
    ...section("Summary, with kvd ÷ program in parentheses", allRows(), (rows) => summaryTable(rows, labels)),
    ...(sizes.failover.length > 0 ? [FAILOVER_TIMEOUTS] : []),
    ...section("Latency and CPU time per request", outcomesOf(measurements), outcomeTable),
    ...section("One write to many waiting clients of one member", fanOutOutcomes(fanOuts), fanOutTable),
    ...section("Transactions of 100 writes and single PUTs", transactions, transactionTable),
    ...section("10,000 leases, each renewed every 3 s", leases, leaseTable),
    ...section("Streams on one directory with 64 writers", streams, streamTable),
    ...section("The /kv/ API", ratios, ratioTable),
    ...failures.map((name) => `FAILED: ${name}`),
  ].join("\n\n");
}

function section<T>(
  title: string,
  results: readonly T[],
  table: (results: readonly T[]) => string,
): string[] {
  return results.length === 0 ? [] : [`${title}:`, table(results)];
}

function record(baseline: Baseline): void {
  if (baseline.entries.length === 0)
    throw new Error("nothing to record: no operation was compared with etcd");
  writeJson(join(import.meta.dirname, "../baseline.json"), baseline);
}

function writeJson(file: string, value: unknown): void {
  write(file, `${JSON.stringify(value, null, 2)}\n`);
}

function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}
