// Prints how many sockets one client opens for concurrent calls and for live views, against an in-memory server.

import { subscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Cache, Client } from "../../../packages/client/src/index.ts";
import { startTestServer } from "../../../packages/client/src/testing/index.ts";

/** Longer than the time for which the client keeps an idle connection. */
const IDLE_MS = 6_000;

const sockets = { open: 0, peak: 0 };
subscribe("net.client.socket", (message) => {
  const socket: unknown = Reflect.get(Object(message), "socket");
  if (!(socket instanceof Socket)) return;
  sockets.peak = Math.max(sockets.peak, ++sockets.open);
  socket.once("close", () => sockets.open--);
});

console.log("| Workload | Count | Peak sockets | Sockets when idle |\n| --- | --- | --- | --- |");
for (const count of [100, 10_000])
  await measure("Concurrent writes", count, (client, n) => client.keys.set(`/${n}`, "1"));
for (const count of [10, 1_000])
  await measure("Live views", count, (client, n) => Cache.open(client, `/${n}`));

async function measure(
  name: string,
  count: number,
  call: (client: Client, n: number) => Promise<unknown>,
): Promise<void> {
  await using server = await startTestServer();
  await using client = new Client({ endpoints: [server.url] });
  sockets.peak = 0;
  await Promise.all(Array.from({ length: count }, (_, n) => call(client, n)));
  await sleep(IDLE_MS);
  console.log(`| ${name} | ${count} | ${sockets.peak} | ${sockets.open} |`);
}
