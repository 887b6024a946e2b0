import { describe, expect, onTestFinished, test, vi } from "vitest";
import * as z from "zod";
import { Client, Counter, TypedKey } from "../index.ts";
import type { UpdateOptions } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

async function start() {
  const server = await startTestServer();
  onTestFinished(() => server.close());
  const { client } = server;
  const read = async () => (await client.keys.getMany(["/a"]))[0]!;
  /** Runs `write` between the next update's read and its write. */
  const interleave = (write: () => Promise<unknown>): void => {
    const getMany = client.keys.getMany.bind(client.keys);
    vi.spyOn(client.keys, "getMany").mockImplementationOnce(async (...args) => {
      const nodes = await getMany(...args);
      await write();
      return nodes;
    });
  };
  return { server, client, keys: client.keys, read, interleave };
}

type Update = (client: Client, prevIndex: number, options: UpdateOptions) => Promise<unknown>;

describe.each<[string, Update]>([
  ["update", ({ keys }, _, options) => keys.update("/a", "2", options)],
  [
    "a swap by value",
    ({ keys }, _, options) => keys.compareAndSwap("/a", "2", { ...options, prevValue: "1" }),
  ],
  ["a set with prevIndex", ({ keys }, prevIndex, options) => keys.set("/a", "2", { ...options, prevIndex })],
  [
    "a typed swap",
    (client, prevIndex, options) => new TypedKey(client, "/a", z.int()).set(2, { ...options, prevIndex }),
  ],
])("%s", (_, update) => {
  test("keeps, replaces or removes an expiry only if it is told to", async () => {
    const { client, keys, read } = await start();
    await using lease = await client.lease({ ttl: 60 });
    for (const expiry of [{ ttl: 60 }, { lease }]) {
      const run = async (options: UpdateOptions) => {
        const { node } = await keys.set("/a", "1", expiry);
        const before = await read();
        const error = await update(client, node.modifiedIndex, options).then(
          () => null,
          (reason: unknown) => reason,
        );
        return { before, error, after: await read() };
      };

      const silent = await run({});
      expect(silent).toMatchObject({ error: { code: "E_HAS_EXPIRY" }, after: { value: "1" } });
      const { before, after } = await run({ ttl: "keep" });
      expect([after.value, after.expiration, after.lease]).toEqual(["2", before.expiration, before.lease]);
      const replaced = (await run({ ttl: 900 })).after;
      expect([replaced.ttl, replaced.lease]).toEqual([expect.closeTo(900, -2), undefined]);
      const removed = (await run({ ttl: null })).after;
      expect([removed.value, removed.expiration, removed.lease]).toEqual(["2", null, undefined]);
    }
  });

  test.each<UpdateOptions>([{}, { ttl: "keep" }])("changes a permanent key with %j", async (options) => {
    const { client, keys, read } = await start();
    const { node } = await keys.set("/a", "1");

    await update(client, node.modifiedIndex, options);

    expect(await read()).toMatchObject({ value: "2", expiration: null, createdIndex: node.createdIndex });
  });
});

test("an update does not remove a TTL that is set after its read", async () => {
  const { keys, read, interleave } = await start();
  await keys.set("/a", "1");
  interleave(() => keys.refresh("/a", 60));

  await expect(keys.update("/a", "2")).rejects.toMatchObject({ code: "E_HAS_EXPIRY" });

  expect(await read()).toMatchObject({ value: "1", expiration: expect.any(String) });
});

test("only the caller's own condition fails a swap", async () => {
  const { keys, read, interleave } = await start();
  await keys.set("/a", "1", { ttl: 60 });

  interleave(() => keys.refresh("/a", 900));
  await keys.compareAndSwap("/a", "2", { prevValue: "1", ttl: "keep" });
  expect(await read()).toMatchObject({ value: "2", ttl: expect.closeTo(900, -2) });

  interleave(() => keys.set("/a", "3", { ttl: 60 }));
  const swap = keys.compareAndSwap("/a", "4", { prevValue: "2", ttl: "keep" });
  await expect(swap).rejects.toMatchObject({ errorCode: 101 });
  await expect(keys.compareAndSwap("/a", "4", { prevValue: "2" })).rejects.toMatchObject({ errorCode: 101 });
});

test("concurrent updates all succeed", async () => {
  const { keys } = await start();
  await keys.set("/a", "");

  const results = await Promise.all(["1", "2", "3", "4"].map((value) => keys.update("/a", value)));

  expect(results.map(({ action, node }) => action + node.value)).toEqual([
    "update1",
    "update2",
    "update3",
    "update4",
  ]);
});

test("an update of a missing key or a directory fails", async () => {
  const { keys } = await start();
  await keys.mkdir("/d", { ttl: 60 });

  await expect(keys.update("/a", "1")).rejects.toMatchObject({ errorCode: 100 });
  await expect(keys.update("/d", "")).rejects.toMatchObject({ errorCode: 102 });
  await expect(keys.set("/d", "", { dir: true, prevExist: true })).rejects.toMatchObject({
    code: "E_CONFIG",
  });
  expect((await keys.get("/d")).node.expiration).not.toBeNull();
});

test("a plain set replaces the expiry, and cannot keep it", async () => {
  const { keys, read } = await start();
  await keys.set("/a", "1", { ttl: 60 });

  await expect(keys.set("/a", "2", { ttl: "keep" })).rejects.toMatchObject({ code: "E_CONFIG" });
  await keys.set("/a", "2");

  expect(await read()).toMatchObject({ value: "2", expiration: null });
});

test("a counter keeps its TTL", async () => {
  const { client, keys, read } = await start();
  const counter = new Counter(client, "/a");
  await counter.add(1);
  const { node } = await keys.refresh("/a", 60);

  expect(await counter.add(1)).toBe(2);
  expect((await read()).expiration).toBe(node.expiration);
});

test("a counter keeps its lease", async () => {
  const { client, keys, read } = await start();
  const lease = await client.lease({ ttl: 60 });
  await keys.set("/a", "1", { lease });

  expect(await new Counter(client, "/a").add(1)).toBe(2);
  expect((await read()).lease).toBe(lease.id);
});

test("a user who may only write must name the expiry", async () => {
  const { server, client, keys } = await start();
  await keys.set("/a", "1");
  await client.auth.createRole("writer", { read: [], write: ["/a"] });
  await client.auth.createUser("writer", { password: "p", roles: ["writer"] });
  await client.auth.createUser("root", { password: "p", roles: ["root"] });
  await client.auth.enable();
  await using writer = new Client({
    endpoints: [server.url],
    credentials: { username: "writer", password: "p" },
  });

  await expect(writer.keys.update("/a", "2")).rejects.toMatchObject({
    errorCode: 110,
    hint: expect.stringContaining("read permission"),
  });
  expect((await writer.keys.update("/a", "2", { ttl: null })).action).toBe("update");
});

test.each([0, -1, 0.5, Number.NaN, Infinity, 2 ** 32, 1e10])("no write sends the TTL %d", async (ttl) => {
  const onRequest = vi.fn<() => void>();
  await using client = new Client({
    transport: { send: () => Promise.reject(new Error("sent")), close: () => Promise.resolve() },
    onRequest,
  });
  const { keys } = client;

  for (const write of [
    () => keys.set("/a", "1", { ttl }),
    () => keys.update("/a", "1", { ttl }),
    () => keys.createInOrder("/d", "1", { ttl }),
    () => keys.refresh("/a", ttl),
    () => keys.updateDir("/d", { ttl }),
  ])
    await expect(write()).rejects.toMatchObject({ code: "E_CONFIG" });

  expect(onRequest).not.toHaveBeenCalled();
});

test("concurrent updates of one key take two requests each, and apply in order", async () => {
  const { server, keys, read } = await start();
  await keys.set("/a", "0");
  let requestCount = 0;
  await using client = new Client({ endpoints: [server.url], onRequest: () => requestCount++ });

  await Promise.all(Array.from({ length: 30 }, (_, at) => client.keys.update("/a", String(at))));

  expect([requestCount, (await read()).value]).toEqual([60, "29"]);
});
