// Measures the resident memory of a single member, both idle and per key.

import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { residentBytes } from "../harness/cpu-time.ts";
import { keyWriter } from "../load/key-writer.ts";
import { VALUE } from "../load/operations.ts";
import { formatCount, rowOf, type Row } from "../report/rows.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServer, startServers } from "../harness/servers.ts";

const WRITERS = 64;

/** Reads the RSS of empty members after `idleSeconds`. The rounds overlap, because idle members use little CPU. */
export async function measureIdleMemory(idleSeconds: number, settings: Settings): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const programs = settings.programs.filter((program) => program !== "floor");
  const rounds = [];
  for (let round = 0; round < settings.rounds; round++) {
    const servers = await startServers(stack, programs, { ...settings, members: 1 });
    const floors = settings.programs.includes("floor") ? [startIdleFloor(stack)] : [];
    rounds.push({ round, servers: [...servers, ...floors], dueMs: performance.now() + idleSeconds * 1_000 });
  }
  const samples = [];
  for (const { round, servers, dueMs } of rounds) {
    await delay(Math.max(0, dueMs - performance.now()));
    for (const { program, pids } of servers) samples.push({ program, round, bytes: residentBytes(pids) });
  }
  return [rowOf({ title: "Resident memory, idle member", unit: "MB" }, samples, ({ bytes }) => bytes / 1e6)];
}

/** Starts Node.js with only the built-in modules that a member needs. floor.ts would also load a TypeScript parser. */
function startIdleFloor(stack: AsyncDisposableStack): Pick<Server, "program" | "pids"> {
  const script = `["crypto", "http", "tls", "zlib"].forEach((name) => require(name));
    require("net").createServer().listen(0, "127.0.0.1");`;
  const floor = stack.use(new ServerProcess(["--eval", script], { command: [process.execPath] }));
  return { program: "floor", pids: [floor.pid] };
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
function keyOf(n: number): string {
  return `/many/${n % 1_000}/${n}`;
}
