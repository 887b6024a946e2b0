// A control plane that sells seats to tenants. Run several instances, and send each request to any of them:
//
//   curl -X PUT 'URL/flags?tenant=acme' -d '{"maxSeats":10}'
//   curl 'URL/orders?tenant=acme' -d '{"order":"first","seats":3}'
//   curl 'URL/tenant?tenant=acme'
//   curl URL/instances
//
// An order waits in /accepted until the elected scheduler queues it. A worker then books its seats, exactly once.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import {
  Client,
  key,
  KvError,
  lock,
  Queue,
  register,
  TypedDirectory,
  TypedKey,
  whileLeader,
} from "@kv/client";
import * as z from "zod";

const Flags = z.object({ maxSeats: z.int().nonnegative() });
const Order = z.object({ tenant: z.string().min(1), order: z.string().min(1), seats: z.int().positive() });

await using root = new Client({ endpoints: process.env.KV_ENDPOINTS?.split(",") });
const client = root.at("/control-plane");
const accepted = new TypedDirectory(client, "/accepted", Order);
const instances = new TypedDirectory(client, "/instances", z.url(), { format: "text" });
const jobs = new Queue(client, "/jobs", { schema: Order });

const shutdown = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => shutdown.abort());

const routes = {
  "PUT /flags": async (tenant, request) => keysOf(tenant).flags.set(await json(request)),
  "POST /orders": async (tenant, request) =>
    accepted.at(randomUUID()).set({ ...(await json(request)), tenant }),
  "GET /tenant": async (tenant) => {
    const { flags, seats } = keysOf(tenant);
    return { flags: (await flags.find())?.value, seats: (await seats.find())?.value ?? 0 };
  },
  "GET /instances": () => [...liveInstances.value.values()],
};

await using liveInstances = await instances.live();
await using server = createServer((request, response) => void serve(request, response));
await once(server.listen(0, "127.0.0.1"), "listening");
const url = `http://127.0.0.1:${server.address().port}`;
await using instance = await register(client, key`/instances/${randomUUID()}`, url);
console.log(`registered ${url} as ${instance.key}`);

await Promise.all([
  whileLeader(client, "/scheduler", schedule, { value: url, signal: shutdown.signal }),
  jobs.consume(book, { concurrency: 10, signal: shutdown.signal }),
]);

/** Returns a tenant's keys. The name can be any text. */
function keysOf(tenant) {
  const view = client.at(key`/tenants/${tenant}`);
  return {
    flags: new TypedKey(view, "/flags", Flags),
    seats: new TypedKey(view, "/seats", z.int()),
    orders: new TypedDirectory(view, "/orders", z.enum(["booked", "declined"])),
  };
}

async function serve(request, response) {
  try {
    const { pathname, searchParams } = new URL(request.url, url);
    const route = routes[`${request.method} ${pathname}`];
    if (route === undefined) response.writeHead(404).end();
    else response.end(JSON.stringify(await route(searchParams.get("tenant") ?? "", request)));
  } catch (error) {
    response.writeHead(error instanceof KvError && error.isTemporary ? 503 : 400).end(String(error));
  }
}

/** Moves the accepted orders to the queue. The server rejects the writes of a scheduler that has been replaced. */
async function schedule({ check, signal }) {
  console.log("scheduling");
  while (!signal.aborted) {
    for (const node of (await accepted.list({ signal })).nodes)
      await client
        .txn()
        .check(check)
        .check(node)
        .delete(node.key)
        .enqueue(jobs, node.value)
        .commit({ signal });
    await sleep(200, undefined, { signal });
  }
}

/** Books an order's seats, and completes its job in the same transaction. */
async function book(item) {
  const { tenant, order, seats: wanted } = item.value;
  const { flags, seats, orders } = keysOf(tenant);
  // The lock excludes other work on this order, such as a call to a payment service.
  await using held = await lock(client, key`/locks/${`${tenant}/${order}`}`, { signal: item.signal });
  await client.transact(async (txn) => {
    const maxSeats = (await txn.find(flags))?.value.maxSeats ?? Infinity;
    const total = ((await txn.find(seats))?.value ?? 0) + wanted;
    if (total <= maxSeats) txn.set(seats, total);
    txn.set(orders.at(key`${order}`), total <= maxSeats ? "booked" : "declined");
    txn.check(held.check).complete(item);
  });
}
