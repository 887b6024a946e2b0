// Measures the resident memory of a single member, both idle and per key.

import { setTimeout as delay } from "node:timers/promises";
import { residentBytes } from "./cpu-time.ts";
import { keyWriter } from "./key-writer.ts";
import { VALUE } from "./operations.ts";
import { formatCount, rowOf, type Row } from "./rows.ts";
import type { Settings } from "./server.ts";
import { startServer, startServers } from "./servers.ts";

const WRITERS = 64;

/** Reads the RSS of empty members after `idleSeconds`. The rounds overlap, because idle members use little CPU. */
export async function measureIdleMemory(idleSeconds: number, settings: Settings): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  // The floor is no lower bound here: Node loads its TypeScript parser to run floor.ts.
  const programs = settings.programs.filter((program) => program !== "floor");
  const rounds = [];
  for (let round = 0; round < settings.rounds; round++) {
    const servers = await startServers(stack, programs, { ...settings, members: 1 });
    rounds.push({ round, servers, dueMs: performance.now() + idleSeconds * 1_000 });
  }
  const samples = [];
  for (const { round, servers, dueMs } of rounds) {
    await delay(Math.max(0, dueMs - performance.now()));
    for (const { program, pids } of servers) samples.push({ program, round, bytes: residentBytes(pids) });
  }
  return [rowOf({ title: "Resident memory, idle member", unit: "MB" }, samples, ({ bytes }) => bytes / 1e6)];
}

/** Reads the growth of the RSS immediately after writing the keys. It takes one sample, because each is slow. */
export async function measureKeyMemory(count: number, settings: Settings): Promise<readonly Row[]> {
  const samples = [];
  for (const program of settings.programs.filter((name) => name === "kvd" || name === "etcd")) {
    await using server = await startServer(program, { ...settings, members: 1 });
    await using writer = keyWriter(program, await server.url(), WRITERS);
    const emptyBytes = residentBytes(server.pids);
    let next = 0;
    const write = async (): Promise<void> => {
      while (next < count) await writer.put(keyOf(next++), VALUE);
    };
    await Promise.all(Array.from({ length: WRITERS }, write));
    samples.push({ program, round: 0, bytes: residentBytes(server.pids) - emptyBytes });
  }
  const title = `Resident memory per key, ${formatCount(count, "key")}`;
  return [rowOf({ title, unit: "bytes" }, samples, ({ bytes }) => bytes / count)];
}

/** Spreads a large key set over 1,000 directories. */
export function keyOf(n: number): string {
  return `/many/${n % 1_000}/${n}`;
}
