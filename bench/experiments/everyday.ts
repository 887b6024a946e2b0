// Measures what a lightly loaded cluster costs: write latency at a fixed rate, memory after a burst, and idle CPU time.
// Only one cluster runs at a time, because another cluster's timers and compilers would disturb the tail latency.
//
//   pnpm bench everyday [--rate 200] [--seconds 50] [--keys 1000] [--rounds 3] [NAME=COMMAND...]
//
// README.md explains the method.

import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { serverCommand } from "../../testing/harness/server-process.ts";
import { machineTime, preciseCpuSeconds, residentBytes } from "../harness/cpu-time.ts";
import { median, percentile } from "../harness/median.ts";
import { startMeter } from "../harness/meter.ts";
import { sendAtRate } from "../load/open-loop.ts";
import { SMALL, VALUE } from "../load/operations.ts";
import { positiveNumber } from "../scenarios/options.ts";
import { DEFAULT_ETCD, orderOf } from "../harness/programs.ts";
import { formatValue } from "../report/rows.ts";
import { startServer } from "../harness/servers.ts";
import { SocketWriter } from "../load/socket-writer.ts";
import { comparedCell, markdown } from "../report/table.ts";

const MEMBERS = 3;
const CONNECTIONS = 64;
const BURST = { perSecond: 2_000, count: 16_000 };
const IDLE_SECONDS = 12;
/** A sample is disturbed if the hypervisor or other processes took more than these shares of the machine. */
const MAX_SHARE = { steal: 0.002, foreign: 0.1 };
const ATTEMPTS = 5;

const METRICS = [
  ["p50", "Write latency, p50", "ms"],
  ["p99", "Write latency, p99", "ms"],
  ["p999", "Write latency, p99.9", "ms"],
  ["loadedCpu", "CPU under this load, all members", "% of a core"],
  ["idleCpu", "Idle CPU, all members", "% of a core"],
  ["memory", "Resident memory per member", "MB"],
] as const;
type Sample = Readonly<Record<(typeof METRICS)[number][0] | keyof typeof MAX_SHARE, number>>;

const { values, positionals } = parseArgs({
  options: {
    rate: { type: "string", default: "200" },
    seconds: { type: "string", default: "50" },
    keys: { type: "string", default: "1000" },
    rounds: { type: "string", default: "3" },
  },
  allowPositionals: true,
});
const rate = positiveNumber(values.rate);
const seconds = positiveNumber(values.seconds);
const keys = positiveNumber(values.keys);
const kvd = serverCommand().join(" ");
const others = positionals.length > 0 ? positionals : [`etcd=${DEFAULT_ETCD}`, `kvd again=${kvd}`];
const programs = [`kvd=${kvd}`, ...others].map((text) => {
  const [, name, command] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || command === undefined)
    throw new Error(`${JSON.stringify(text)} is not NAME=COMMAND`);
  return { name, command, samples: new Array<Sample>() };
});

for (let round = 0; round < positiveNumber(values.rounds); round++) {
  for (const { name, command, samples } of orderOf(programs, round))
    samples.push(await undisturbedSample(name, command));
}
const lines = METRICS.map(([metric, title, unit]) => {
  const [own = Number.NaN, ...rest] = programs.map(({ samples }) => median(samples.map((s) => s[metric])));
  return [title, unit, formatValue(own), ...rest.map((value) => comparedCell(own, value))];
});
console.log(markdown(["Measure", "Unit", ...programs.map(({ name }) => name)], lines));

async function undisturbedSample(name: string, command: string): Promise<Sample> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    const sample = await takeSample(command);
    const isDisturbed = sample.steal > MAX_SHARE.steal || sample.foreign > MAX_SHARE.foreign;
    const fields = Object.entries(sample).map(([metric, value]) => `${metric}=${formatValue(value)}`);
    console.error(`${name}: ${fields.join(" ")}${isDisturbed ? " (disturbed, discarded)" : ""}`);
    if (!isDisturbed) return sample;
  }
  throw new Error(`the machine is too busy: ${ATTEMPTS} consecutive samples were disturbed`);
}

async function takeSample(command: string): Promise<Sample> {
  const commands = { etcd: command, etcd3: "", consul: "" };
  await using server = await startServer("etcd", {
    members: MEMBERS,
    cpus: null,
    commands,
    hasDefaultSnapshots: true,
  });
  const { pids } = server;
  using writer = new SocketWriter(await server.url(), CONNECTIONS);
  const write = (n: number) => writer.put(`${SMALL.directory}/${n % keys}`, VALUE);
  await sendAtRate(BURST.perSecond, Math.max(BURST.count, keys), write);

  const from = machineTime();
  const stopMeter = startMeter(pids);
  const latencies = await sendAtRate(rate, Math.ceil(rate * seconds), write);
  const { cpuSeconds, foreignShare } = stopMeter();
  const memory = residentBytes(pids) / MEMBERS / 1e6;

  const cpuBefore = preciseCpuSeconds(pids);
  await delay(IDLE_SECONDS * 1_000);
  const to = machineTime();
  return {
    p50: percentile(latencies, 0.5),
    p99: percentile(latencies, 0.99),
    p999: percentile(latencies, 0.999),
    loadedCpu: (100 * cpuSeconds) / seconds,
    idleCpu: (100 * (preciseCpuSeconds(pids) - cpuBefore)) / IDLE_SECONDS,
    memory,
    steal: (to.stealSeconds - from.stealSeconds) / (to.totalSeconds - from.totalSeconds),
    foreign: foreignShare,
  };
}
