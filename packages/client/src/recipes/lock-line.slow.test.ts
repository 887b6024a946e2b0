import { expect, test, vi } from "vitest";
import { Client, campaign, leader, lock, tryLock } from "../index.ts";
import type { ClientOptions, Transport } from "../index.ts";
import { startTestServer } from "../testing/index.ts";
import { LockLine } from "./lock-line.ts";

const TTL = { ttl: 600 };
const POLL = { timeout: 30_000, interval: 5 };

/** Returns a client factory that counts response bytes and watches. `hides` selects the paths that get a 404. */
function metered(url: string, options: ClientOptions = {}, hides = (_path: string) => false) {
  const meter = { bytes: 0, watches: 0, paths: new Array<string>() };
  const send: Transport["send"] = async ({ endpoint, path, method, headers, body, signal }) => {
    meter.paths.push(path);
    if (hides(path)) return { status: 404, header: () => null, body: new Response("no route").body! };
    const response = await fetch(endpoint + path, { method, headers, body, signal });
    if (path.includes("wait=true")) meter.watches++;
    async function* counted() {
      for await (const chunk of response.body!) {
        meter.bytes += chunk.length;
        yield chunk;
      }
    }
    return { status: response.status, header: (name) => response.headers.get(name), body: counted() };
  };
  const transport = { send, close: () => Promise.resolve() };
  return { meter, connect: () => new Client({ endpoints: [url], timeoutMs: 0, transport, ...options }) };
}

async function fill(client: Client, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await client.keys.createInOrder("/l", `id/${i}`, TTL);
}

test("a waiter's bytes do not grow with the line, for a user who may access only the lock", async () => {
  await using server = await startTestServer();
  const { auth } = server.client;
  await auth.setPassword("root", "secret");
  await auth.createRole("app", { read: ["/app/l/*"], write: ["/app/l/*"] });
  await auth.createUser("app", { password: "secret", roles: ["app"] });
  await auth.enable();
  const bytesPerWaiter = async (count: number): Promise<number> => {
    const credentials = { username: "app", password: "secret" };
    const { meter, connect } = metered(server.url, { credentials, prefix: "/app" });
    const first = await lock(connect(), "/l", TTL);
    const tokens: number[] = [];
    const waiters = Array.from({ length: count }, async (_, i) => {
      await using client = connect();
      await using held = await campaign(client, "/l", `${i}`, TTL);
      tokens.push(held.fencingIndex);
      expect(await leader(client, "/l")).toMatchObject({ value: `${i}` });
      expect(await tryLock(client, "/l", TTL)).toBeNull();
    });
    await vi.waitUntil(() => meter.watches >= count, POLL);
    await first.release();
    await Promise.all(waiters);
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
    return meter.bytes / count;
  };

  expect(await bytesPerWaiter(60)).toBeLessThan(1.5 * (await bytesPerWaiter(20)));
});

test("a waiter whose lease is rejected deletes its key without reading the line", async () => {
  await using server = await startTestServer();
  const { meter, connect } = metered(server.url);
  await using client = connect();
  const lease = await client.lease(TTL);
  await server.client.request("DELETE", `/kv/leases/${lease.id}`);

  await expect(lock(client, "/l", { lease })).rejects.toMatchObject({ code: "E_LOST" });

  expect(meter.paths.filter((path) => path.includes("quorum=true"))).toEqual([]);
  expect((await client.keys.find("/l"))?.node.nodes ?? []).toEqual([]);
});

test("each waiter finds its predecessor, however the indexes are spread", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const keys: string[] = [];
  for (const gap of [0, 30, 0, 3, 60, 0]) {
    for (let i = 0; i < gap; i++) await client.keys.set("/other", "");
    for (let i = 0; i < 10; i++) keys.push((await client.keys.createInOrder("/l", "id/", TTL)).node.key);
  }

  for (const [position, key] of keys.entries()) {
    const { entries } = await new LockLine(client, "/l").read({}, key);

    expect(entries[entries.findIndex((entry) => entry.key === key) - 1]?.key).toBe(keys[position - 1]);
    if (position >= 8) expect(entries.length).toBeLessThanOrEqual(8);
  }
});

test("a waiter that has seen no event lists only itself and its predecessor, until that leaves", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await fill(client, 20);
  const keys = (await new LockLine(client, "/l").readAll({})).entries.map(({ key }) => key);
  const line = new LockLine(client, "/l");
  const recheck = async () => (await line.read({}, keys[15], true)).entries.map(({ key }) => key);
  await line.read({}, keys[15]);

  expect(await recheck()).toEqual([keys[14], keys[15]]);
  await client.keys.delete(keys[14]!);
  expect((await recheck()).join()).toContain(`${keys[13]},${keys[15]}`);
});

test.for(["00000000000000009000", "maintenance"])(
  "a waiter in a long line yields to the key %s, whose name sorts last",
  async (name) => {
    await using server = await startTestServer();
    const { client } = server;
    await client.keys.set(`/l/${name}`, "id/holder", TTL);
    await fill(client, 10);
    const { node } = await client.keys.createInOrder("/l", "id/waiter", TTL);
    const line = new LockLine(client, "/l");
    await line.read({}, node.key);
    await fill(client, 10);
    for await (const { key } of client.keys.list("/l", { limit: 10 })) await client.keys.delete(key);

    const { entries } = await line.read({}, node.key);

    expect(entries.slice(0, 2)).toMatchObject([{ value: "id/holder" }, { value: "id/waiter" }]);
  },
);

test("a client tries a listing only once if the server has none", async () => {
  await using server = await startTestServer();
  const { meter, connect } = metered(server.url, {}, (path) => path.startsWith("/kv/"));
  await using client = connect();

  for (let i = 0; i < 3; i++) await (await lock(client, "/l", TTL)).release();

  expect(meter.paths.filter((path) => path.startsWith("/kv/list"))).toHaveLength(1);
});
