// Counts the sockets of a client under load, and checks that watches on a shared connection stay independent.

import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { Socket } from "node:net";
import { expect, test } from "vitest";
import { Cache, Client } from "./index.ts";
import { startTestServer } from "./testing/index.ts";
import { POOL_SIZE } from "./transport/call-pool.ts";

/** Forwards connections to `url`, and counts them. */
async function startProxy(url: string, { hasHttp2 = true } = {}) {
  const sockets = new Set<Socket>();
  const counts = { peak: 0, http2: 0 };
  const proxy = createServer((socket) => {
    counts.peak = Math.max(counts.peak, sockets.add(socket).size);
    socket.on("close", () => sockets.delete(socket));
    socket.on("error", () => socket.destroy());
    socket.once("data", (first) => {
      const isHttp2 = first.toString("latin1").startsWith("PRI ");
      if (isHttp2) counts.http2++;
      if (isHttp2 && !hasHttp2) return void socket.end("HTTP/1.1 400 Bad Request\r\n\r\n");
      const upstream = connect(Number(new URL(url).port), "127.0.0.1");
      upstream.on("error", () => socket.destroy()).write(first);
      socket.on("close", () => upstream.destroy());
      socket.pipe(upstream).pipe(socket);
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const close = (): void => {
    proxy.close();
    for (const socket of sockets) socket.destroy();
  };
  const port: unknown = Reflect.get(Object(proxy.address()), "port");
  return { url: `http://127.0.0.1:${String(port)}`, counts, [Symbol.dispose]: close };
}

function times<T>(count: number, call: (n: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, n) => call(n)));
}

/** Writes a key below each cache, and waits until every cache has its own. */
async function expectUpdates(writer: Client, caches: readonly Cache[], value: string): Promise<void> {
  await times(caches.length, (n) => writer.keys.set(`/${n}/a`, value));
  await expect
    .poll(() => caches.filter((cache, n) => cache.get(`/${n}/a`) !== value).length, { timeout: 30_000 })
    .toBe(0);
}

test("10,000 concurrent writes succeed on a bounded number of sockets", { timeout: 90_000 }, async () => {
  await using server = await startTestServer();
  using proxy = await startProxy(server.url);
  await using client = new Client({ endpoints: [proxy.url] });

  const results = await times(10_000, (n) => client.at(`/${n % 10}`).keys.set(`/${n}`, "1"));

  expect(new Set(results.map(({ node }) => node.modifiedIndex)).size).toBe(10_000);
  expect(proxy.counts.peak).toBeLessThanOrEqual(2 * POOL_SIZE);
});

test("more listings than slots can make calls from within their loops", async () => {
  await using server = await startTestServer();
  const { keys } = server.client;
  await keys.set("/dir/a", "1");

  const values = await times(2 * POOL_SIZE, async () => {
    for await (const { key } of keys.list("/dir")) return (await keys.get(key)).node.value;
    return null;
  });

  expect(new Set(values)).toEqual(new Set(["1"]));
});

test("1,000 caches share connections, also after an outage", { timeout: 90_000 }, async () => {
  await using server = await startTestServer();
  using proxy = await startProxy(server.url);
  await using client = new Client({ endpoints: [proxy.url] });
  const caches = await times(1_000, (n) => Cache.open(client, `/${n}`));

  await expectUpdates(server.client, caches, "before");
  expect(proxy.counts.peak).toBeLessThan(500);
  expect(proxy.counts.http2).toBeGreaterThan(0);
  await server.startOutage();
  server.endOutage();
  await expectUpdates(server.client, caches, "after");
});

test("caches use HTTP/1.1 if a proxy rejects HTTP/2", async () => {
  await using server = await startTestServer();
  using proxy = await startProxy(server.url, { hasHttp2: false });
  await using client = new Client({ endpoints: [proxy.url] });
  const caches: Cache[] = [];
  for (let n = 0; n < 40; n++) caches.push(await Cache.open(client, `/${n}`));

  await expectUpdates(server.client, caches, "1");

  expect(proxy.counts.http2).toBe(1);
});

test("a revoked permission ends only its own watch on a shared connection", { timeout: 30_000 }, async () => {
  await using server = await startTestServer();
  const { auth } = server.client;
  await auth.createRole("reader", { read: ["/open/*", "/secret/*"], write: [] });
  await auth.createUser("ann", { password: "pw", roles: ["reader"] });
  await auth.setPassword("root", "secret");
  await auth.enable();
  await using root = new Client({
    endpoints: [server.url],
    credentials: { username: "root", password: "secret" },
  });
  using proxy = await startProxy(server.url);
  await using ann = new Client({ endpoints: [proxy.url], credentials: { username: "ann", password: "pw" } });
  const from = (await root.keys.set("/open/a", "1")).node.modifiedIndex;
  await root.keys.set("/secret/a", "1");
  const open = Array.from({ length: 30 }, () => ann.changes("/open/a", { from }));
  await Promise.all(open.map((changes) => changes.next()));
  const updates = Promise.all(open.map((changes) => changes.next()));
  const secret = ann.changes("/secret/a", { from });
  await secret.next();
  const denial = secret.next().catch((error: unknown) => error);

  await root.auth.revokePermissions("reader", { read: ["/secret/*"], write: [] });
  await root.keys.set("/secret/a", "2");
  await root.keys.set("/open/a", "2");

  expect(proxy.counts.http2).toBeGreaterThan(0);
  expect(await denial).toMatchObject({ errorCode: 110 });
  for (const { value } of await updates) expect(value).toMatchObject({ events: [{ node: { value: "2" } }] });
});
