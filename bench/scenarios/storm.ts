// Measures a connection storm: many clients connect and send one GET each, while 64 connections write.

import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { ownCpuSeconds } from "../harness/cpu-time.ts";
import { WARM_UP_SECONDS } from "./measure.ts";
import { fill, SMALL } from "../load/operations.ts";
import { orderOf } from "../harness/programs.ts";
import { formatCount, rowOf, type Row } from "../report/rows.ts";
import type { Server, Settings } from "../harness/server.ts";
import { startServers } from "../harness/servers.ts";
import { runWrk, type Load } from "../load/wrk.ts";

const WRITERS = 64;
/** How long the writers run before the storm. */
const LEAD_SECONDS = 0.3;
const TIMEOUT_MS = 30_000;

/** Takes interleaved samples on single members. @throws {Error} if any request fails. */
export async function measureStorm(clients: number, settings: Settings): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  // The floor is no lower bound here: it never waits for an fsync, so its writers saturate the machine.
  const programs = settings.programs.filter((program) => program !== "etcd3" && program !== "floor");
  const servers = await startServers(stack, programs, { ...settings, members: 1 });
  for (const server of servers) {
    await fill(await server.url(), "put", server.program);
    await sample(server, clients, WARM_UP_SECONDS[server.program], settings.cpus);
  }
  const samples = [];
  for (let round = 0; round < settings.rounds; round++) {
    for (const server of orderOf(servers, round))
      samples.push({
        program: server.program,
        round,
        ...(await sample(server, clients, LEAD_SECONDS, settings.cpus)),
      });
  }
  const name = `Storm of ${formatCount(clients, "connection")}`;
  return [
    rowOf({ title: `${name}, last response`, unit: "ms" }, samples, (s) => s.lastMs),
    rowOf({ title: `${name}, generator CPU`, unit: "ms", isDetail: true }, samples, (s) => s.generatorMs),
  ];
}

async function sample(server: Server, clients: number, seconds: number, cpus: string | null) {
  const { program } = server;
  const url = await server.url();
  const path = program === "consul" ? `/v1/kv${SMALL.directory}/0?stale` : `/v2/keys${SMALL.directory}/0`;
  const seen = { lastMs: Number.NaN, generatorMs: Number.NaN };
  const beforeStop = async (): Promise<void> => {
    using sockets = new DisposableStack();
    const target = new URL(path, url);
    const cpuBefore = ownCpuSeconds();
    const startMs = performance.now();
    const responses = Promise.all(Array.from({ length: clients }, () => getOnce(sockets, target)));
    if ((await Promise.race([responses, delay(TIMEOUT_MS, null, { ref: false })])) === null)
      throw new Error(`${program} did not respond to all clients within ${TIMEOUT_MS} ms`);
    seen.lastMs = performance.now() - startMs;
    seen.generatorMs = (ownCpuSeconds() - cpuBefore) * 1_000;
  };
  const load: Load = {
    operation: "put",
    connections: WRITERS,
    seconds,
    directory: SMALL.directory,
    cpus,
    program,
    beforeStop,
  };
  await runWrk(url, load, () => () => ({}));
  return seen;
}

/** Sends a GET on a new connection, which stays open until `sockets` is disposed of. */
function getOnce(sockets: DisposableStack, url: URL): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = connect(Number(url.port), url.hostname);
    sockets.defer(() => socket.destroy());
    socket.on("error", reject).on("end", () => reject(new Error(`${url.host} closed the connection`)));
    socket.once("data", (chunk) => {
      const response = chunk.toString("latin1");
      if (response.startsWith("HTTP/1.1 200 ")) resolve();
      else reject(new Error(`GET ${url.href} returned ${response}`));
    });
    socket.write(`GET ${url.pathname}${url.search} HTTP/1.1\r\nHost: ${url.host}\r\n\r\n`);
  });
}
