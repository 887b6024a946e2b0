// Measures one writer on three new members, whose code V8 has not compiled yet.
//
//   pnpm bench cold [--only first,slow] [--rounds 3] [--etcd3 COMMAND] [NAME=COMMAND...]
//
// Each round starts a new cluster of each program, and alternates between them in short slices.

import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { buildGoProgram } from "../../../testing/harness/go-programs.ts";
import { serverCommand } from "../../../testing/harness/server-process.ts";
import { preciseCpuSeconds } from "../../harness/cpu-time.ts";
import { median } from "../../harness/median.ts";
import { orderOf } from "../../harness/programs.ts";
import { startServer } from "../../harness/servers.ts";
import { formatValue } from "../../report/rows.ts";
import { comparedCell, markdown } from "../../report/table.ts";
import { positiveNumber } from "../../scenarios/options.ts";

const SLICES = 20;

/** Lets new members finish their startup work. */
const SETTLE_MS = 3_000;

/** The phases of one scenario follow each other on the same clusters. A rate of 0 has no limit. */
const SCENARIOS: Readonly<Record<string, readonly Phase[]>> = {
  first: [
    { title: "One writer, the first 10,000 writes", writes: 10_000, rate: 0 },
    { title: "One writer, the next 10,000 writes", writes: 10_000, rate: 0 },
  ],
  slow: [{ title: "50 writes per second, the first 1,000", writes: 1_000, rate: 50 }],
};

interface Phase {
  readonly title: string;
  readonly writes: number;
  readonly rate: number;
}

interface Slice {
  readonly seconds: number;
  readonly medianSeconds: number;
  readonly cpuSeconds: number;
}

type Writer = (writes: number, rate: number) => Promise<Slice>;

const { values: options, positionals } = parseArgs({
  options: {
    only: { type: "string", default: Object.keys(SCENARIOS).join() },
    rounds: { type: "string", default: "3" },
    etcd3: { type: "string", default: "etcd" },
  },
  allowPositionals: true,
});
const programs = [`kvd=${serverCommand().join(" ")}`, `etcd=${options.etcd3}`, ...positionals].map((text) => {
  const [, name, command] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || command === undefined)
    throw new Error(`${JSON.stringify(text)} is not NAME=COMMAND`);
  return { name, command };
});
const writerProgram = await buildGoProgram(join(import.meta.dirname, "writer.go"));

console.log(markdown(["Scenario", "Unit", ...programs.map(({ name }) => name)], []));
for (const name of options.only.split(",")) {
  const phases = SCENARIOS[name];
  if (phases === undefined) throw new Error(`--only: expected ${Object.keys(SCENARIOS).join(", ")}`);
  const rounds: Slice[][][][] = [];
  for (let round = 0; round < positiveNumber(options.rounds); round++) rounds.push(await runRound(phases));
  for (const [at, phase] of phases.entries()) {
    for (const [unit, measure] of measuresOf(phase)) {
      const [own = 0, ...others] = programs.map((_, program) =>
        median(rounds.map((round) => measure(round[at]?.[program] ?? []))),
      );
      const cells = [formatValue(own), ...others.map((value) => comparedCell(own, value))];
      console.log(`| ${[phase.title, unit, ...cells].join(" | ")} |`);
    }
  }
}

function measuresOf({ writes, rate }: Phase): Map<string, (slices: readonly Slice[]) => number> {
  return new Map([
    rate === 0
      ? ["req/s", (slices) => writes / sum(slices, "seconds")]
      : ["p50 ms", (slices) => 1e3 * median(slices.map(({ medianSeconds }) => medianSeconds))],
    ["CPU µs", (slices) => (1e6 * sum(slices, "cpuSeconds")) / writes],
  ]);
}

function sum(slices: readonly Slice[], field: keyof Slice): number {
  return slices.reduce((total, one) => total + one[field], 0);
}

/** Returns the slices of each phase, by program. */
async function runRound(phases: readonly Phase[]): Promise<Slice[][][]> {
  await using stack = new AsyncDisposableStack();
  const writers: Writer[] = [];
  for (const { command } of programs) writers.push(await startCluster(stack, command));
  await delay(SETTLE_MS);
  const results: Slice[][][] = [];
  for (const { writes, rate } of phases) {
    const sides = writers.map((write) => ({ write, slices: new Array<Slice>() }));
    for (let slice = 0; slice < SLICES; slice++)
      for (const { write, slices } of orderOf(sides, slice)) slices.push(await write(writes / SLICES, rate));
    results.push(sides.map(({ slices }) => slices));
  }
  return results;
}

async function startCluster(stack: AsyncDisposableStack, command: string): Promise<Writer> {
  const commands = { etcd: "", etcd3: command, consul: "" };
  const flags = command.includes("etcd") ? [] : ["--initial-feature-level=3"];
  const given = { members: 3, cpus: null, commands, flags, hasDefaultSnapshots: true };
  const server = stack.use(await startServer("etcd3", given));
  const child = stack.use(spawn(writerProgram, [await server.url()], { stdio: ["pipe", "pipe", "inherit"] }));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (writes, rate) => {
    const cpuBefore = preciseCpuSeconds(server.pids);
    child.stdin.write(`${writes} ${rate}\n`);
    const line = await lines.next();
    if (line.done === true) throw new Error("the Go client has failed");
    const [seconds = 0, medianSeconds = 0] = line.value.split(" ").map(Number);
    return { seconds, medianSeconds, cpuSeconds: preciseCpuSeconds(server.pids) - cpuBefore };
  };
}
