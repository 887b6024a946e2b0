// Service discovery: each instance serves HTTP, registers its address, and prints all instances on each change.
// A stopped instance disappears immediately, and a crashed one when its TTL expires.
//
//   node service-discovery.mjs    (in several terminals)

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { Client, TypedDirectory, register } from "@kv/client";
import { z } from "zod";

const shutdown = new AbortController();
const client = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });
const directory = new TypedDirectory(client, "/services/web", z.object({ url: z.url() }));

const server = createServer((_request, response) => response.end("hello\n"));
await once(server.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${server.address().port}`;

// A heartbeat keeps the key alive, and recreates it after an outage.
const instance = await register(client, directory.at(randomUUID()).key, JSON.stringify({ url }));
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => shutdown.abort());

const print = (instances) =>
  console.log(`${instances.size} up:`, ...[...instances.values()].map((one) => one.url));
const instances = await directory.live({ onChange: print });
print(instances.value);

const stop = AbortSignal.any([shutdown.signal, instance.signal]);
if (!stop.aborted) await once(stop, "abort");
try {
  instance.signal.throwIfAborted(); // The registration failed permanently.
  // Deregister first, so that consumers stop sending requests. The timeout applies if the cluster is down.
  await instance.close({ signal: AbortSignal.timeout(5_000) });
} finally {
  server.close();
  await client.close();
}
