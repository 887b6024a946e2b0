// Takes interleaved samples of one operation.

import { runGrpc } from "../load/grpc-load.ts";
import { startMeter, type CpuUse } from "../harness/meter.ts";
import { fill, planOf, removeAll, type Operation } from "../load/operations.ts";
import { AUTHORIZATION, requirePassword } from "../load/password.ts";
import { orderOf, type Program } from "../harness/programs.ts";
import { programsOf, type Scenario } from "./scenarios.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServers } from "../harness/servers.ts";
import { runWrk, type Load, type Sample } from "../load/wrk.ts";

/** One sample of one program. Samples with the same round were taken consecutively. */
export interface Measurement extends Scenario, Sample, CpuUse {
  readonly program: Program;
  readonly round: number;
}

/** The duration of the load that warms up the JIT and caches. The `etcd` peer may be another kvd build. */
export const WARM_UP_SECONDS = { kvd: 3, etcd: 3, etcd3: 1, consul: 1, floor: 3 } as const;
const WARM_UP_CONNECTIONS_MAX = 64;

/** The minimum duration of a sample over TLS. */
export const TLS_SECONDS_MIN = 5;

/** etcd's v2 API runs bcrypt for each request, so its latency grows by up to this much per connection. */
const BCRYPT_MS = 100;

let directoryCount = 0;

/**
 * Takes all samples for one operation and cluster size. It starts new servers, so that state left by one
 * operation cannot affect another.
 */
export async function measureOperation(
  operation: Operation,
  members: number,
  connectionCounts: readonly number[],
  settings: Settings,
): Promise<readonly Measurement[]> {
  const { hasTls = false, hasPassword, featureLevel, flags } = planOf(operation);
  await using stack = new AsyncDisposableStack();
  // The floor does not replicate.
  const programs = programsOf(operation, settings).filter((program) => program !== "floor" || members === 1);
  const servers = await startServers(stack, programs, {
    ...settings,
    members,
    hasTls,
    featureLevel,
    ...(flags && { flags }),
  });
  for (const server of servers) {
    if (server.program !== "floor") await fill(await server.url(), operation, server.program);
    if (hasPassword) await requirePassword(await server.url());
    const connections = Math.min(WARM_UP_CONNECTIONS_MAX, Math.max(...connectionCounts));
    await sample(server, { members, operation, connections }, WARM_UP_SECONDS[server.program], settings.cpus);
  }

  const seconds = Math.max(settings.seconds, hasTls ? TLS_SECONDS_MIN : 0);
  const taken: Measurement[] = [];
  for (let round = 0; round < settings.rounds; round++) {
    for (const connections of connectionCounts) {
      const scenario = { members, operation, connections };
      for (const server of orderOf(servers, round)) {
        const seen = await sample(server, scenario, seconds, settings.cpus);
        taken.push({ ...scenario, program: server.program, round, ...seen });
      }
    }
  }
  return taken;
}

/** Runs the load generator once, then deletes the keys it created. */
async function sample(
  server: Server,
  { operation, connections }: Scenario,
  seconds: number,
  cpus: string | null,
): Promise<Sample & CpuUse> {
  const { program, pids } = server;
  const plan = planOf(operation);
  const { url, loadUrl } = await server.leader();
  const directory = `/bench-sample-${directoryCount++}`;
  const load: Load = {
    operation: plan.request ?? operation,
    connections,
    seconds,
    directory,
    cpus,
    program,
    loadUrl,
    ...(plan.reconnects ? { header: "Connection: close" } : {}),
    ...(plan.hasPassword ? { header: AUTHORIZATION, latencyMaxMs: connections * BCRYPT_MS } : {}),
  };
  try {
    if (program === "etcd3") return await runGrpc(loadUrl, load, () => startMeter(pids));
    const seen = await runWrk(url, load, (wrkPid) => startMeter(pids, wrkPid));
    if (plan.grows && program !== "floor") await removeAll(url, directory);
    return seen;
  } catch (cause) {
    throw new Error(`a sample of ${program} failed`, { cause });
  }
}
