// Takes interleaved samples of one operation.

import { startMeter } from "./meter.ts";
import type { CpuUse } from "./meter.ts";
import { fill, planOf, removeAll } from "./operations.ts";
import type { Operation } from "./operations.ts";
import { programsOf } from "./scenarios.ts";
import type { Program, Scenario } from "./scenarios.ts";
import { startServer } from "./servers.ts";
import type { Server } from "./servers.ts";
import { runWrk } from "./wrk.ts";
import type { Sample } from "./wrk.ts";

/** One sample of one program. Samples with the same round were taken consecutively. */
export interface Measurement extends Scenario, Sample, CpuUse {
  readonly program: Program;
  readonly round: number;
}

export interface MeasureOptions {
  readonly rounds: number;
  readonly seconds: number;
  /** A taskset CPU list for the servers and load generator, or null for all CPUs. */
  readonly cpus: string | null;
  readonly floor: boolean;
  readonly etcd: string;
}

/** The load that warms up the JIT and caches before sampling. */
const WARM_UP = { connectionsMax: 64, seconds: 3 };

let directoryCount = 0;

/**
 * Takes all samples for one operation and cluster size. It starts new servers, so that state left by one
 * operation cannot affect another.
 */
export async function measureOperation(
  operation: Operation,
  members: number,
  connectionCounts: readonly number[],
  options: MeasureOptions,
): Promise<readonly Measurement[]> {
  await using servers = new AsyncDisposableStack();
  const started = new Map<Program, Server>();
  for (const program of programsOf(operation, 0, options)) {
    const server = servers.use(await startServer(program, { members, ...options }));
    started.set(program, server);
    if (program !== "floor") await fill(await server.url(), operation);
    const connections = Math.min(WARM_UP.connectionsMax, Math.max(...connectionCounts));
    await sample(server, { members, operation, connections }, { ...options, seconds: WARM_UP.seconds });
  }

  const taken: Measurement[] = [];
  for (let round = 0; round < options.rounds; round++) {
    for (const connections of connectionCounts) {
      const scenario = { members, operation, connections };
      for (const program of programsOf(operation, round, options)) {
        const server = started.get(program);
        if (server === undefined) throw new Error(`${program} was not started`);
        taken.push({ ...scenario, program, round, ...(await sample(server, scenario, options)) });
      }
    }
  }
  return taken;
}

/** Runs wrk once, then deletes the keys it created. */
async function sample(
  server: Server,
  { operation, connections }: Scenario,
  { seconds, cpus }: MeasureOptions,
): Promise<Sample & CpuUse> {
  const url = await server.url();
  const directory = `/bench-sample-${directoryCount++}`;
  const load = { operation, connections, seconds, directory, cpus };
  const seen = await runWrk(url, load, (wrkPid) => startMeter(server.pids, wrkPid));
  if (planOf(operation).grows) await removeAll(url, directory);
  return seen;
}
