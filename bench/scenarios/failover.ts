// Measures the time from a SIGKILL of the leader to the first write that a surviving member acknowledges.

import { setTimeout as delay } from "node:timers/promises";
import { keyWriter } from "../load/key-writer.ts";
import { VALUE } from "../load/operations.ts";
import { orderOf } from "../harness/programs.ts";
import { rowOf, type Row } from "../report/rows.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServers } from "../harness/servers.ts";

const FLAGS = ["--heartbeat-interval=100", "--election-timeout=1000"];

/** States the timeouts that the servers run with. consul.ts sets Consul's. */
export const FAILOVER_TIMEOUTS =
  `Failover: kvd and etcd run with \`${FLAGS.join(" ")}\`, their defaults. Consul runs with ` +
  "`raft_multiplier = 1`: heartbeat and election timeouts of 1,000 ms, a fifth of its defaults.";

const KEY = "/bench-failover";
/** Lets the members finish connecting to each other. */
const SETTLE_MS = 1_000;
const ATTEMPT_INTERVAL_MS = 20;
const TIMEOUT_MS = 20_000;

/** Takes each sample on a new, otherwise idle cluster. */
export async function measureFailover(members: number, settings: Settings): Promise<readonly Row[]> {
  if (members < 3) throw new Error("failover needs at least 3 members");
  const programs = settings.programs.filter((program) => program !== "floor");
  const samples = [];
  for (let round = 0; round < settings.rounds; round++) {
    await using stack = new AsyncDisposableStack();
    const servers = await startServers(stack, programs, { ...settings, members, flags: FLAGS });
    await delay(SETTLE_MS);
    for (const server of orderOf(servers, round))
      samples.push({ program: server.program, round, ms: await failoverMs(server) });
  }
  return [
    rowOf({ title: `Failover after SIGKILL, ${members} members`, unit: "ms" }, samples, ({ ms }) => ms),
  ];
}

/**
 * Starts new writes at a fixed interval without waiting for earlier ones. A write that a follower forwarded to the
 * old leader can hang for seconds, so sequential attempts would measure the client's timeout.
 */
async function failoverMs(server: Server): Promise<number> {
  await using writers = new AsyncDisposableStack();
  const write = (url: string) => writers.use(keyWriter(server.program, url, 1)).put(KEY, VALUE);
  for (const { url } of server.members) await write(url);
  const leader = await server.leader();
  const survivors = server.members.filter((member) => member !== leader);
  const acknowledged = Promise.withResolvers<number>();
  let cause: unknown = null;
  const startMs = performance.now();
  await leader.process.kill("SIGKILL");
  while (performance.now() - startMs < TIMEOUT_MS) {
    for (const { url } of survivors) {
      write(url).then(
        () => acknowledged.resolve(performance.now() - startMs),
        (error: unknown) => (cause = error),
      );
    }
    const ms = await Promise.race([acknowledged.promise, delay(ATTEMPT_INTERVAL_MS, null)]);
    if (ms !== null) return ms;
  }
  throw new Error(`${server.program} acknowledged no write within ${TIMEOUT_MS} ms`, { cause });
}
