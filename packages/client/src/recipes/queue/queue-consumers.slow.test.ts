// Tests competing consumers, cancellation, permissions and transactional completion on a real server.

import { describe, expect, onTestFinished, test } from "vitest";
import { Client, Counter, Queue, type ClientOptions } from "../../index.ts";
import { collect } from "../../../test/support/scripted-server.ts";
import { SimulatedTime } from "../../../test/support/simulation.ts";
import { startTestServer } from "../../testing/index.ts";

async function start(itemCount: number, featureLevel: 0 | 3 = 3) {
  const server = await startTestServer({ featureLevel });
  onTestFinished(() => server.close());
  const { client } = server;
  const paths: string[] = [];
  const connect = (options: ClientOptions = {}): Client => {
    const other = new Client({
      endpoints: [server.url],
      onRequest: ({ path }) => paths.push(path),
      ...options,
    });
    onTestFinished(() => other.close());
    return other;
  };
  const open = (options?: ClientOptions): Queue => new Queue(connect(options), "/q", { ttl: 600 });
  const files = async () =>
    (await collect(client.keys.list("/q", { recursive: true }))).filter(({ dir }) => !dir);
  for (let i = 0; i < itemCount; i++) await client.keys.createInOrder("/q/items", String(i));
  return { client, paths, connect, open, files };
}

test.for([
  ["one queue", 1.2],
  ["separate clients", 10],
] as const)(
  "30 consumers on %s get the oldest items with at most %d requests each",
  async ([kind, limit]) => {
    const { paths, open, files } = await start(45);
    const shared = open();
    const withoutBackoff = { random: () => 0 };

    const items = await Promise.all(
      Array.from({ length: 30 }, () => (kind === "one queue" ? shared : open(withoutBackoff)).take()),
    );

    expect(items.map(({ value }) => Number(value)).toSorted((a, b) => a - b)).toEqual([...items.keys()]);
    expect(paths.length).toBeLessThanOrEqual(30 * limit);
    expect(await files()).toHaveLength(45 + 2 * 30); // Each delivery has a claim and a counter.
  },
);

describe.each([0, 3] as const)("at feature level %i", (level) => {
  test("an idle consumer gets an item whose ticket is abandoned", async () => {
    const { client, paths, open } = await start(1, level);
    await client.keys.set("/q/claim-tickets/crashed", "");
    const taking = open().take();
    await expect.poll(() => paths.some((path) => /watch|wait/.test(path)), { timeout: 20_000 }).toBe(true);

    await client.keys.delete("/q/claim-tickets/crashed");

    expect((await taking).value).toBe("0");
  });

  test("a take that is cancelled at any request leaves no key", async () => {
    const { client, open, files } = await start(2, level);
    await client.keys.set("/q/claim-tickets/other", "");
    const before = await files();
    let cancelled = 0;
    for (; ; cancelled++) {
      const controller = new AbortController();
      let left = cancelled;
      const queue = open({ onRequest: () => left-- === 0 && controller.abort("enough") });
      if ((await queue.take({ signal: controller.signal }).catch((reason: unknown) => reason)) !== "enough")
        break;
      expect(await files()).toEqual(before);
    }
    expect(cancelled).toBeGreaterThanOrEqual(5);
  });

  test("a recreated claim is lost at the next heartbeat", async () => {
    const { client, open, files } = await start(1, level);
    const clock = new SimulatedTime();
    const item = await open({ clock, timeoutMs: 0 }).take();
    const [claim] = await files();
    await client.keys.delete(claim!.key);
    await client.keys.create(claim!.key, claim!.value!, { ttl: 600 });

    await clock.run(clock.delay(200_001));

    await expect.poll(() => item.signal.reason, { timeout: 20_000 }).toMatchObject({ code: "E_LOST" });
  });
});

test("cancelling one take does not affect another on the same queue", async () => {
  const queue = (await start(0)).open();
  const controller = new AbortController();
  const [first, second] = [queue.take({ signal: controller.signal }), queue.take()];
  controller.abort("enough");
  await expect(first).rejects.toBe("enough");
  await queue.put("job");
  expect((await second).value).toBe("job");
});

test("a consumer needs no permission on the directory itself or on tickets", async () => {
  const { client, open } = await start(1);
  await client.keys.set("/q/claim-tickets/other", "");
  await client.auth.setPassword("root", "secret");
  await client.auth.createRole("worker", { read: ["/q/*"], write: ["/q/items/*", "/q/claims/*"] });
  await client.auth.createUser("worker", { password: "secret", roles: ["worker"] });
  await client.auth.enable();
  const queue = open({ credentials: { username: "worker", password: "secret" } });

  const [item] = await Promise.all([queue.take(), queue.put("job")]);

  expect(item.value).toBe("job");
  await item.done();
});

test("put rejects a lease and a ttl", async () => {
  const { client, open, files } = await start(1);
  const lease = await client.lease({ ttl: 60 });

  for (const options of [{ lease }, { ttl: 600 }])
    await expect(open().put("job", { ...options, signal: lease.signal })).rejects.toMatchObject({
      code: "E_CONFIG",
    });

  expect(await files()).toHaveLength(1);
});

describe("QueueItem.commit", () => {
  test("completes the item with the caller's writes, once", async () => {
    const { client, open, files } = await start(1);
    const item = await open().take();
    const txn = client.txn().check({ key: "/ready", exists: true }).set("/out", "1");

    expect(await item.commit(txn)).toMatchObject({ ok: false, failedCheck: 0 });
    expect(await files()).toHaveLength(3);
    await client.keys.set("/ready", "");
    expect(await item.commit(txn)).toMatchObject({ ok: true, writes: [{ key: "/out" }] });
    expect(await files()).toEqual([]);
    await expect(item.commit(txn)).rejects.toMatchObject({ code: "E_LOST" });
  });

  test.for(["claim was recreated", "item was deleted"])("writes nothing if the %s", async (fault) => {
    const { client, open, files } = await start(1);
    const item = await open().take();
    const [claim, entry] = await files();
    await (fault === "item was deleted"
      ? client.keys.delete(entry!.key)
      : client.keys.set(claim!.key, claim!.value!));

    await expect(item.commit(client.txn().set("/out", "1"))).rejects.toMatchObject({ code: "E_LOST" });
    expect(await client.keys.find("/out")).toBeNull();
  });
});

test("concurrent additions on one client share a write", async () => {
  const { connect, paths } = await start(0);
  const client = connect();
  const counter = new Counter(client, "/n");
  const cancelled = counter.add(100, { signal: AbortSignal.abort("enough") });
  const sums = Promise.all([1, 2, 3, 4].map((amount) => new Counter(client, "/n").add(amount)));

  await expect(cancelled).rejects.toBe("enough");
  expect(await sums).toEqual([1, 3, 6, 10]);
  expect(paths).toHaveLength(2 + 2);
});

test("a check of a missing node explains the alternative", async () => {
  const { client } = await start(0);
  const [missing] = await client.keys.getMany(["/missing"]);
  expect(() => client.txn().check(missing!)).toThrow("pass the key first");
});
