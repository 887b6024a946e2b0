import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { Client, Counter, Queue, TypedKey, campaign, lock, register, tryLock } from "./index.ts";
import { startTestServer } from "./testing/index.ts";

/** Options as plain JavaScript passes them. */
const untyped = (options: object): never => options as never;
const leased = untyped({ lease: "1f", ttl: 10 });
const ifAbsent = untyped({ prevExist: false, ttl: 10 });

test.for<[string, (client: Client) => unknown]>([
  ["prevExist", (client) => new Counter(client, "/c").add(1, ifAbsent)],
  ["lease", (client) => client.txn().set("/a", "1").commit(leased)],
  ["lease", (client) => client.txn().check(untyped({ key: "/a", exists: true, lease: "1f" }))],
  ["prevExist", (client) => client.txn().set("/a", "1").commit(ifAbsent)],
  ["prevExist", (client) => client.txn().delete("/a", ifAbsent)],
  ["prevExist", (client) => client.keys.createInOrder("/d", "1", ifAbsent)],
  ["prevExist", (client) => register(client, "/a", "1", ifAbsent)],
  ["prevExist", (client) => lock(client, "/l", ifAbsent)],
  ["refresh", (client) => client.txn().set("/a", "", untyped({ refresh: true }))],
  ["prevExists", (client) => client.keys.set("/a", "1", untyped({ prevExists: false }))],
  ["prev_value", (client) => client.keys.delete("/a", untyped({ prev_value: "1" }))],
  ["TTL", (client) => client.keys.create("/a", "1", untyped({ TTL: 5 }))],
  ["Lease", (client) => client.txn().set("/a", "1", untyped({ Lease: "1f" }))],
  ["prevIndx", (client) => client.keys.set("/a", "1", untyped({ prevIndx: 7 }))],
  ["prevIndx", (client) => client.keys.delete("/a", untyped({ prevIndx: null }))],
  ["prevIndx", (client) => client.keys.compareAndDelete("/a", untyped({ prevValue: "1", prevIndx: 7 }))],
  ["prevIndx", (client) => new TypedKey(client, "/a", z.number()).set(1, untyped({ prevIndx: 7 }))],
  ["modified", (client) => client.txn().check(untyped({ key: "/a", exists: true, modified: 7 }))],
  ["ttl", (client) => client.keys.delete("/a", untyped({ ttl: 5 }))],
  ["ttl", (client) => new Counter(client, "/c").add(1, untyped({ ttl: 5 }))],
  ["idempotent", (client) => client.keys.createInOrder("/d", "1", untyped({ idempotent: true }))],
  ["note", (client) => tryLock(client, "/l", untyped({ ttl: 5, note: "mine" }))],
  ["note", (client) => client.lease(untyped({ ttl: 5, note: "mine" }))],
])("rejects %s before sending a request (%#)", async ([name, call]) => {
  const send = vi.fn(() => Promise.reject(new Error("unexpected request")));
  await using client = new Client({ transport: { send, close: () => Promise.resolve() } });

  await expect(async () => call(client)).rejects.toMatchObject({
    code: "E_CONFIG",
    message: expect.stringContaining(`does not support ${name}`),
  });
  expect(send).not.toHaveBeenCalled();
});

test("every write rejects an unknown option of any value, and changes nothing", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const { keys } = client;
  const queue = new Queue(client, "/q", { ttl: 600 });
  await queue.put("item");
  await using item = await queue.take();
  await using registration = await register(client, "/r", "1", { ttl: 600 });
  const writes: Record<string, (options: object) => unknown> = {
    set: (options) => keys.set("/a", "1", options),
    create: (options) => keys.create("/a", "1", options),
    update: (options) => keys.update("/a", "1", options),
    refresh: (options) => keys.refresh("/a", 5, options),
    createInOrder: (options) => keys.createInOrder("/d", "1", options),
    compareAndSwap: (options) => keys.compareAndSwap("/a", "1", { prevIndex: 1, ...options }),
    delete: (options) => keys.delete("/a", options),
    compareAndDelete: (options) => keys.compareAndDelete("/a", { prevIndex: 1, ...options }),
    mkdir: (options) => keys.mkdir("/d", options),
    setDir: (options) => keys.setDir("/d", options),
    updateDir: (options) => keys.updateDir("/d", { ttl: null, ...options }),
    "Txn.check": (options) => client.txn().check({ key: "/a", exists: true, ...options }),
    "Txn.set": (options) => client.txn().set("/a", "1", options),
    "Txn.append": (options) => client.txn().append("/d", "1", options),
    "Txn.delete": (options) => client.txn().delete("/a", options),
    "Txn.commit": (options) => client.txn().set("/a", "1").commit(options),
    "TypedKey.set": (options) => new TypedKey(client, "/a", z.number()).set(1, options),
    lease: (options) => client.lease({ ttl: 600, ...options }),
    lock: (options) => lock(client, "/l", { ttl: 600, ...options }),
    tryLock: (options) => tryLock(client, "/l", { ttl: 600, ...options }),
    campaign: (options) => campaign(client, "/e", "1", { ttl: 600, ...options }),
    register: (options) => register(client, "/a", "1", { ttl: 600, ...options }),
    "Registration.update": (options) => registration.update("2", options),
    "Counter.add": (options) => new Counter(client, "/c").add(1, options),
    "Queue.put": (options) => queue.put("item", options),
    "QueueItem.commit": (options) => item.commit(client.txn().set("/a", "1"), options),
  };
  const before = await keys.get("/", { quorum: true });
  const names = fc.stringMatching(/^x[A-Za-z_]{0,8}$/);
  const values = fc.constantFrom<unknown>(null, false, true, 0, 7, "", "1", {});

  await fc.assert(
    fc.property(names, values, async (name, value) => {
      for (const [call, write] of Object.entries(writes)) {
        await expect(async () => write({ [name]: value }), call).rejects.toMatchObject({
          code: "E_CONFIG",
          message: expect.stringContaining(`does not support ${name}`),
        });
      }
    }),
    { numRuns: 20 },
  );

  expect((await keys.get("/", { quorum: true })).etcdIndex).toBe(before.etcdIndex);
});

test("no write of the keys API succeeds with a condition that does not hold", async () => {
  await using server = await startTestServer();
  const { keys } = server.client;
  await keys.set("/file", "1");
  await keys.mkdir("/directory");
  const before = await keys.get("/", { quorum: true });
  const writes: Record<string, (key: string, options: object) => Promise<unknown>> = {
    set: (key, options) => keys.set(key, "2", options),
    "set if missing": (key, options) => keys.set(key, "2", { prevExist: false, ...options }),
    create: (key, options) => keys.create(key, "2", options),
    update: (key, options) => keys.update(key, "2", options),
    refresh: (key, options) => keys.refresh(key, 600, options),
    mkdir: (key, options) => keys.mkdir(key, options),
    setDir: (key, options) => keys.setDir(key, options),
    updateDir: (key, options) => keys.updateDir(key, { ttl: null, ...options }),
    delete: (key, options) => keys.delete(key, options),
  };

  for (const [call, write] of Object.entries(writes)) {
    for (const key of ["/file", "/directory", "/missing"]) {
      for (const condition of [
        { prevExist: key === "/missing" },
        { prevValue: "other" },
        { prevIndex: 1e6 },
      ]) {
        const title = `${call} ${key} ${JSON.stringify(condition)}`;
        await expect(write(key, condition), title).rejects.toBeInstanceOf(Error);
      }
    }
  }

  expect((await keys.get("/", { quorum: true })).etcdIndex).toBe(before.etcdIndex);
});

test("lists the options that a write takes", async () => {
  await using client = new Client();

  expect(() => client.txn().set("/a", "1", untyped({ TTL: 5 }))).toThrow(
    "Txn.set does not support TTL; it takes ttl, lease",
  );
});

test("warns once per call about a lease that has no effect", async () => {
  using warn = vi.spyOn(console, "warn").mockReturnValue();
  await using server = await startTestServer();
  const { client } = server;
  const shared = { lease: await client.lease({ ttl: 600 }), signal: undefined, format: "json" as const };

  for (const count of [1, 2]) {
    const queue = new Queue(client, "/q", { ...shared, format: undefined, ttl: 600 });
    await queue.put("item");
    await (await queue.take(shared)).done();
    expect(await new Counter(client, "/c").add(1)).toBe(count);
    await new TypedKey(client, "/a", z.number(), shared).set(count);
  }

  const calls = ["Queue", "Queue.take", "a typed key or directory"];
  expect(warn.mock.calls).toEqual(
    calls.map((call) => [expect.stringContaining(`${call} does not support lease`)]),
  );
});

test("accepts extra fields in a read, and undefined ones in a write", async () => {
  using warn = vi.spyOn(console, "warn").mockReturnValue();
  await using server = await startTestServer();
  const { client } = server;

  await client.keys.set("/a", "1", untyped({ note: undefined }));
  await client.keys.getMany(["/a"], untyped({ TTL: 5, prevIndex: 1, prev_value: "x" }));
  client.watch("/a", untyped({ waitIndex: 7, TTL: 5 }));

  expect(warn.mock.calls).toEqual([["a watch does not support waitIndex; use from"]]);
});

test("warns once about an unknown option of the client", async () => {
  using warn = vi.spyOn(console, "warn").mockReturnValue();
  const options = { consistancy: "linearizable", unset: undefined, rounds: 1 };

  await Promise.all([new Client(options).close(), new Client(options).close()]);

  expect(warn.mock.calls).toEqual([["Client ignores the unknown option consistancy"]]);
});

test("every read honours quorum", async () => {
  await using server = await startTestServer();
  const onRequest = vi.fn();
  await using client = new Client({ endpoints: [server.url], consistency: "stale", onRequest });

  await client.keys.getMany(["/a"], untyped({ quorum: true }));
  const listing = client.keys.list("/", untyped({ quorum: true }));
  await listing[Symbol.asyncIterator]().next();

  expect(onRequest.mock.calls.map(([{ path }]) => path.includes("stale=true"))).toEqual([false, false]);
});
