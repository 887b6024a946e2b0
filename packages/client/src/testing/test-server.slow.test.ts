// Tests for the in-process test server.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { Client, lock } from "../index.ts";
import { startTestServer } from "./index.ts";

test("serves its own client and other clients that use its URL", async () => {
  await using server = await startTestServer();

  const { node } = await server.client.keys.set("/a", "1");
  await using other = new Client({ endpoints: [server.url] });

  // As on a new etcd, the member's own writes use the first three indexes.
  expect(node.modifiedIndex).toBe(4);
  expect((await other.keys.get("/a", { quorum: true })).node.value).toBe("1");
  expect(await other.health()).toBe(true);
  const { etcdIndex, raftIndex, raftTerm } = await other.stats.raft();
  expect([etcdIndex, raftTerm]).toEqual([4, 2]);
  expect(raftIndex).toBeGreaterThanOrEqual(4);
  expect(await other.sync()).toEqual([server.url]);
});

test("expires keys only once the clock advances past their TTL", async () => {
  await using server = await startTestServer();
  const { keys } = server.client;
  await keys.set("/short", "1", { ttl: 3_600 });
  await keys.set("/long", "1", { ttl: 7_200 });

  // The clock also runs in real time, so leave a margin for slow machines.
  await server.advance(3_000_000);
  const before = await keys.get("/short");
  await server.advance(600_001);

  expect(before.node.ttl).toBeLessThanOrEqual(600);
  await expect(keys.get("/short")).rejects.toMatchObject({ errorCode: 100 });
  expect((await keys.get("/long")).node.ttl).toBeLessThanOrEqual(3_600);
});

test("notifies watchers of an expiry caused by advance()", async () => {
  await using server = await startTestServer();
  const { node } = await server.client.keys.set("/a", "1", { ttl: 3_600 });
  const events = server.client.watch("/a", { from: node.modifiedIndex + 1 });
  const next = events.next();

  await server.advance(3_600_001);

  expect((await next).value).toMatchObject({ type: "event", action: "expire" });
  await events.return();
});

test("completes requests that are in flight when the clock advances", async () => {
  await using server = await startTestServer();
  const writes = Array.from({ length: 50 }, (_, n) => server.client.keys.set(`/${n}`, "1"));

  await server.advance(3_600_000);

  await expect(Promise.all(writes)).resolves.toHaveLength(50);
});

test("releases a lock when the clock advances past its TTL", async () => {
  await using server = await startTestServer();
  const held = await lock(server.client, "/lock", { ttl: 30 });

  await server.advance(30_001);
  await using next = await lock(server.client, "/lock", { ttl: 30 });

  expect(next.fencingIndex).toBeGreaterThan(held.fencingIndex);
  await held.release();
});

test("isolates concurrent servers from each other", async () => {
  const servers = await Promise.all(Array.from({ length: 20 }, () => startTestServer()));

  await Promise.all(servers.map(({ client, url }) => client.keys.set("/a", url)));
  const values = await Promise.all(servers.map(({ client }) => client.keys.get("/a")));

  expect(values.map(({ node }) => node.value)).toEqual(servers.map(({ url }) => url));
  await Promise.all(servers.map((server) => server.close()));
});

test("supports authentication", async () => {
  await using server = await startTestServer();
  await server.client.auth.setPassword("root", "secret");
  await server.client.auth.enable();

  const credentials = { username: "root", password: "secret" };
  await using root = new Client({ endpoints: [server.url], credentials });

  expect(await root.auth.user("root")).toMatchObject({ name: "root" });
  await expect(server.client.auth.users()).rejects.toMatchObject({ status: 401 });
});

test("stops serving after close, which is idempotent", async () => {
  const server = await startTestServer();
  await server.close();
  await server.close();
  await using other = new Client({ endpoints: [server.url] });

  await expect(other.keys.get("/")).rejects.toMatchObject({ code: "E_UNREACHABLE" });
  await expect(server.client.keys.get("/")).rejects.toMatchObject({ code: "E_CLOSED" });
  await expect(server.advance(1)).rejects.toMatchObject({ code: "E_CLOSED" });
});

test.each([-1, 0.5, Number.NaN])("rejects advancing by %d ms", async (ms) => {
  await using server = await startTestServer();

  await expect(server.advance(ms)).rejects.toMatchObject({ code: "E_CONFIG" });
});

test("lets the process exit after close", async () => {
  const program = `
    import { startTestServer } from ${JSON.stringify(new URL("index.ts", import.meta.url).href)};
    const server = await startTestServer();
    await server.client.keys.set("/a", "1");
    await server.close();
    await new Promise((resolve) => setImmediate(resolve)); // libuv releases handles on the next iteration
    const left = process.getActiveResourcesInfo().filter((name) => !/^(Pipe|TTY|File|Immediate)/.test(name));
    console.log(JSON.stringify(left));
  `;
  const child = spawn(
    process.execPath,
    ["--conditions=@kv/source", "--input-type=module", "--eval", program],
    {
      stdio: ["ignore", "pipe", "pipe"],
    },
  );
  const output = text(child.stdout);
  const errors = text(child.stderr);

  const [status] = await once(child, "exit");

  expect(await errors).toBe("");
  expect([status, await output]).toEqual([0, "[]\n"]);
});

test("runs at feature level 4 unless level 0 is requested", async () => {
  await using upgraded = await startTestServer();
  await using compatible = await startTestServer({ featureLevel: 0 });

  expect((await upgraded.client.features()).level).toBe(4);
  expect((await compatible.client.features()).level).toBe(0);
});

test("advances by a year in as many raft entries as by a second, and expires every lease that is due", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const grant = async (key: string, ttl: number): Promise<void> => {
    const lease = await client.request("POST", "/kv/leases", { json: { ttl } });
    await client.keys.set(key, "1", { lease: String(Reflect.get(Object(lease), "id")) });
  };
  await grant("/hour", 3_600);
  await grant("/day", 86_400);

  await server.advance(3_000_000);
  expect(await client.keys.find("/hour")).not.toBeNull();
  await server.advance(602_000);
  expect(await client.keys.getMany(["/hour", "/day"])).toMatchObject([null, { value: "1" }]);
  const before = await client.stats.raft();
  await server.advance(365 * 86_400_000);

  expect(await client.keys.find("/day")).toBeNull();
  expect((await client.stats.raft()).raftIndex - before.raftIndex).toBeLessThan(20);
});

test("expires more leased keys than one tick does", { timeout: 60_000 }, async () => {
  await using server = await startTestServer();
  const { client } = server;
  for (let n = 0; n < 100; n++) {
    const lease = await client.lease({ ttl: 3_600 });
    const txn = client.txn();
    for (let file = 0; file < 128; file++) txn.set(`/leased/${n}-${file}`, "1", { lease });
    await txn.commit();
  }

  await server.advance(7_200_000);

  expect((await client.keys.get("/leased")).node.nodes ?? []).toEqual([]);
});

test("an outage fails reads, holds writes until it ends, and interrupts no watch", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const { node } = await client.keys.set("/a", "1");
  const changes = client.changes("/a", { from: node.modifiedIndex });
  await changes.next();
  const next = changes.next();

  await server.startOutage();
  const write = client.keys.set("/a", "2");
  await expect(client.keys.get("/a")).rejects.toMatchObject({ isTemporary: true, rejection: "unavailable" });
  server.endOutage();

  await write;
  expect((await next).value).toMatchObject({ events: [{ node: { value: "2" } }] });
});

test("a write whose response is lost is repeated, and applied once", async () => {
  await using server = await startTestServer();
  const methods: string[] = [];
  await using client = new Client({
    endpoints: [server.url],
    onRequest: ({ method }) => void methods.push(method),
  });

  server.loseNextResponse();
  await server.client.keys.getMany(["/jobs"]);
  await client.keys.createInOrder("/jobs", "1");

  expect(methods).toEqual(["POST", "POST"]);
  expect((await server.client.keys.get("/jobs")).node.nodes).toHaveLength(1);
});

test("an update loses the response of its write, not that of its read", async () => {
  await using server = await startTestServer();
  await server.client.keys.set("/a", "1");
  const methods: string[] = [];
  await using client = new Client({
    endpoints: [server.url],
    onRequest: ({ method }) => void methods.push(method),
  });

  server.loseNextResponse();
  await client.keys.update("/a", "2");

  expect(methods).toEqual(["POST", "PUT", "PUT"]);
});

test.each([0, 4] as const)(
  "without a repeat, a lost response is an unknown outcome at level %d",
  async (featureLevel) => {
    await using server = await startTestServer({ featureLevel });
    await using client = new Client({ endpoints: [server.url], rounds: 1 });

    server.loseNextResponse();

    await expect(client.keys.set("/a", "1")).rejects.toMatchObject({
      code: "E_CONNECTION",
      outcomeUnknown: true,
    });
    expect((await client.keys.get("/a")).node.value).toBe("1");
  },
);
