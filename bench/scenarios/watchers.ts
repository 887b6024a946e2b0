// Measures the memory per long poll and the time to deliver one write to all of them.

import { execFile } from "node:child_process";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { put } from "../../testing/harness/keys.ts";
import { cpuSeconds, residentBytes } from "../harness/cpu-time.ts";
import { allWaiting, untilWatchers } from "../load/gate.ts";
import { median } from "../harness/median.ts";
import { orderOf, type Program } from "../harness/programs.ts";
import { formatCount, medianRatio, rowOf, type Row } from "../report/rows.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServer } from "../harness/servers.ts";

/** One fan-out sample on a single member. Times are in milliseconds since the write was sent. */
export interface FanOut {
  readonly program: Program;
  readonly round: number;
  readonly watchers: number;
  /** The growth of the server's RSS per watcher. */
  readonly bytesPerWatcher: number;
  readonly answeredMs: number;
  readonly lastDeliveryMs: number;
  /** The server's CPU time for the fan-out. */
  readonly cpuSeconds: number;
  /** wrk's CPU time for the fan-out. */
  readonly generatorSeconds: number;
}

/** Ratios of kvd to etcd, as medians over the rounds. The rate counts deliveries. */
export interface FanOutOutcome {
  readonly watchers: number;
  readonly rateRatio: number;
  readonly cpuRatio: number;
  readonly etcd: FanOutStats | null;
  readonly floor: FanOutStats | null;
  readonly kvd: FanOutStats;
}

/** Medians of one program. */
export type FanOutStats = Omit<FanOut, "program" | "round" | "watchers">;

const run = promisify(execFile);

/** The number of wrk threads. Watchers are split evenly among them. */
const THREADS = 2;
/** Time for the clients to read their responses. */
const READ_WITHIN_MS = 1_000;

/** The programs that serve v2 long polls. */
const SUPPORTED = ["kvd", "etcd", "floor"] as const;

/** Starts a new server for each sample, so that memory growth comes only from the watchers. */
export async function measureFanOuts(count: number, settings: Settings): Promise<readonly FanOut[]> {
  const programs = SUPPORTED.filter((program) => settings.programs.includes(program));
  const taken: FanOut[] = [];
  for (let round = 0; round < settings.rounds; round++) {
    for (const program of orderOf(programs, round)) {
      await using server = await startServer(program, { ...settings, members: 1 });
      taken.push({ program, round, ...(await measureFanOut(server, count)) });
    }
  }
  return taken;
}

/** Opens `count` long polls on a single-process server, then writes once. */
async function measureFanOut(server: Server, count: number): Promise<Omit<FanOut, "program" | "round">> {
  const url = await server.url();
  const path = `/watched-${count}`;
  const before = residentBytes(server.pids);
  const clients = run("wrk", clientWords(url, path, count));
  const wrkPids = [clients.child.pid ?? 0];
  try {
    await Promise.race([allWaiting(url, count), clients]);
    const bytesPerWatcher = (residentBytes(server.pids) - before) / count;
    const cpuBefore = cpuSeconds(server.pids);
    const generatorBefore = cpuSeconds(wrkPids);
    const startMs = Date.now(); // the clients use the same clock
    await put(url, path, "v".repeat(64));
    const answeredMs = Date.now() - startMs;
    await untilWatchers(url, 0);
    await delay(READ_WITHIN_MS);
    const usedSeconds = cpuSeconds(server.pids) - cpuBefore;
    const generatorSeconds = cpuSeconds(wrkPids) - generatorBefore;
    clients.child.kill("SIGINT");
    const lastDeliveryMs = lastDelivery((await clients).stdout, count) - startMs;
    return {
      watchers: count,
      bytesPerWatcher,
      answeredMs,
      lastDeliveryMs,
      cpuSeconds: usedSeconds,
      generatorSeconds,
    };
  } finally {
    clients.child.kill("SIGKILL");
  }
}

function clientWords(url: string, path: string, count: number): readonly string[] {
  if (count % THREADS !== 0) throw new Error(`${count} waiting clients: must be an even number`);
  const flags = `-t ${THREADS} -c ${count} -d 300s --timeout 100s`;
  const script = join(import.meta.dirname, "fan-out.lua");
  return [...flags.split(" "), "-s", script, url, "--", path, `${count / THREADS}`];
}

/**
 * Returns the Unix time of the last delivery in milliseconds. @throws {Error} if a client missed the event.
 */
function lastDelivery(output: string, count: number): number {
  const line = output.split("\n").find((candidate) => candidate.startsWith("{")) ?? "{}";
  const { delivered, lastMs } = JSON.parse(line) as { readonly delivered: number; readonly lastMs: number };
  if (delivered !== count) throw new Error(`${delivered} of ${count} clients had the event:\n${output}`);
  return lastMs;
}

/** Aggregates the samples by watcher count. */
export function fanOutOutcomes(fanOuts: readonly FanOut[]): readonly FanOutOutcome[] {
  return [...Map.groupBy(fanOuts, ({ watchers }) => watchers)].map(([watchers, samples]) => ({
    watchers,
    rateRatio: medianRatio(samples, ({ lastDeliveryMs }) => 1 / lastDeliveryMs),
    cpuRatio: medianRatio(samples, (sample) => sample.cpuSeconds),
    etcd: maybeStatsOf(samples, "etcd"),
    floor: maybeStatsOf(samples, "floor"),
    kvd: statsOf(samples.filter(({ program }) => program === "kvd")),
  }));
}

/** Returns the time to the last delivery for each watcher count. */
export function fanOutRows(fanOuts: readonly FanOut[]): readonly Row[] {
  return [...Map.groupBy(fanOuts, ({ watchers }) => watchers)].map(([count, samples]) => {
    const title = `One change to ${formatCount(count, "long poll")}`;
    return rowOf({ title, unit: "ms" }, samples, ({ lastDeliveryMs }) => lastDeliveryMs);
  });
}

/** Formats the results as a Markdown table. */
export function fanOutTable(outcomes: readonly FanOutOutcome[]): string {
  const head =
    "| watchers | program | KiB per watcher | write answered ms | last delivery ms | CPU µs per delivery | generator CPU µs |\n|---:|---|---:|---:|---:|---:|---:|";
  const lines = outcomes.flatMap(({ watchers, ...programs }) =>
    SUPPORTED.flatMap((program) => {
      const stats = programs[program];
      if (stats === null) return [];
      const cells = [
        watchers,
        program,
        (stats.bytesPerWatcher / 1024).toFixed(1),
        stats.answeredMs.toFixed(1),
        stats.lastDeliveryMs.toFixed(0),
        ((stats.cpuSeconds * 1e6) / watchers).toFixed(1),
        ((stats.generatorSeconds * 1e6) / watchers).toFixed(1),
      ];
      return `| ${cells.join(" | ")} |`;
    }),
  );
  return [head, ...lines].join("\n");
}

function maybeStatsOf(samples: readonly FanOut[], program: Program): FanOutStats | null {
  const own = samples.filter((sample) => sample.program === program);
  return own.length === 0 ? null : statsOf(own);
}

function statsOf(samples: readonly FanOut[]): FanOutStats {
  const middle = (metric: (sample: FanOut) => number) => median(samples.map(metric));
  return {
    bytesPerWatcher: middle((sample) => sample.bytesPerWatcher),
    answeredMs: middle((sample) => sample.answeredMs),
    lastDeliveryMs: middle((sample) => sample.lastDeliveryMs),
    generatorSeconds: middle((sample) => sample.generatorSeconds),
    cpuSeconds: middle((sample) => sample.cpuSeconds),
  };
}
