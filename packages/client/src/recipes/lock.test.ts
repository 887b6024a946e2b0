import { describe, expect, test } from "vitest";
import { Client } from "../client.ts";
import type { Clock } from "../runtime/clock.ts";
import { abortAfter, NO_FAULTS, FaultyNetwork, simulate } from "../../test/support/simulation.ts";
import type { Simulation } from "../../test/support/simulation.ts";
import { campaign, leader, leaders } from "./election.ts";
import { lock } from "./lock.ts";

const TTL = 6;

/** Returns a client with a 9,999 ms timeout, and a record of the delays that it schedules. */
function recordingClient({ time, server, random }: Simulation): { client: Client; requestedMs: number[] } {
  const requestedMs: number[] = [];
  const clock: Clock = {
    after: (delayMs, callback) => {
      requestedMs.push(delayMs);
      return time.after(delayMs, callback);
    },
  };
  const transport = new FaultyNetwork(server, time, random, NO_FAULTS);
  return {
    client: new Client({ endpoints: ["http://a"], transport, clock, timeoutMs: 9_999 }),
    requestedMs,
  };
}

describe("lock", () => {
  test("grants the lock in request order", async () => {
    const { time, connect } = simulate(1, NO_FAULTS);
    const order: number[] = [];
    const use = async (number: number): Promise<void> => {
      await time.delay(number * 100);
      await using held = await lock(connect(), "/lock", { ttl: TTL });
      expect(held.signal.aborted).toBe(false);
      order.push(number);
      await time.delay(1_000);
    };

    await time.run(Promise.all([use(0), use(1), use(2), use(3)]));

    expect(order).toEqual([0, 1, 2, 3]);
  });

  test("keeps the holder and the order after keys are copied with new indexes", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    const first = await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const order: number[] = [];
    const waiting = [1, 2].map(async (number) => {
      await time.delay(number * 100);
      const held = await lock(connect(), "/lock", { ttl: TTL });
      order.push(number);
      expect(held.fencingIndex).toBeGreaterThan(first.fencingIndex);
      await held.release();
    });
    await time.run(time.delay(1_000));

    const entries = [...server.files].toReversed();
    for (const [key, { value }] of entries) server.put(key, value);
    await time.run(time.delay(1_000));

    expect(order).toEqual([]);
    await time.run(first.release());
    await time.run(Promise.all(waiting));
    expect(order).toEqual([1, 2]);
  });

  test("queues a new waiter after a holder imported from a cluster with higher indexes", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    server.index = 5_000;
    const first = await time.run(lock(connect(), "/lock", { ttl: TTL }));

    server.index = 10;
    for (const [key, { value }] of server.files) server.put(key, value);
    let isHeld = false;
    const second = lock(connect(), "/lock", { ttl: TTL }).then(() => (isHeld = true));
    await time.run(time.delay(1_000));

    expect(isHeld).toBe(false);
    await time.run(first.release());
    await time.run(second);
  });

  test("holds the lock beyond its TTL and deletes the key on release", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    const held = await time.run(lock(connect(), "/lock", { ttl: TTL, label: "me" }));

    await time.run(time.delay(60_000));

    expect(held.signal.aborted).toBe(false);
    expect(server.files.get(held.key)?.value).toMatch(/^[0-9a-f-]{36}\/me$/);
    await time.run(held.release());
    await time.run(held.close());
    await time.run(time.delay(60_000));
    expect(server.files.size).toBe(0);
    expect(held.signal.aborted).toBe(false);
  });

  test("signals the loss to a partitioned holder before granting the lock to the next waiter", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const first = await time.run(lock(connect(network), "/lock", { ttl: TTL }));
    let lostAtMs = Number.NaN;
    first.signal.addEventListener("abort", () => (lostAtMs = time.nowMs), { once: true });

    network.faults = { ...NO_FAULTS, refused: 1 };
    const cutOffAtMs = time.nowMs;
    const second = await time.run(lock(connect(), "/lock", { ttl: TTL }));

    expect(first.signal.reason).toMatchObject({ code: "E_LOST" });
    expect(lostAtMs - cutOffAtMs).toBeLessThanOrEqual(TTL * 1_000 * 0.8);
    expect(time.nowMs).toBeGreaterThan(lostAtMs);
    expect(second.fencingIndex).toBeGreaterThan(first.fencingIndex);
    await time.run(first.release());
    expect(second.signal.aborted).toBe(false);
  });

  test("notices a release between the waiter's read and its watch", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const first = await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const send = network.send.bind(network);
    network.send = (request) => {
      if (request.path.includes("wait=true")) server.remove(first.key);
      return send(request);
    };

    const second = await time.run(lock(connect(network), "/lock", { ttl: TTL }), 60_000);

    expect(second.fencingIndex).toBeGreaterThan(first.fencingIndex);
  });

  test("acquires the lock even if the watch connection is dead", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const first = await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const send = network.send.bind(network);
    network.send = (request) => {
      const isWatch = request.path.includes("wait=true");
      return send(isWatch ? { ...request, path: request.path.replace("/lock/", "/nothing/") } : request);
    };
    time.after(1_000, () => void first.release());

    const second = await time.run(lock(connect(network), "/lock", { ttl: TTL }), 60_000);

    expect(second.fencingIndex).toBeGreaterThan(first.fencingIndex);
  });

  test("deletes the duplicate key if the create request is applied twice", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const send = network.send.bind(network);
    network.send = (request) => {
      if (request.method === "POST") server.reply(request);
      return send(request);
    };

    const held = await time.run(lock(connect(network), "/lock", { ttl: TTL }));

    expect([...server.files.keys()]).toEqual([held.key]);
  });

  test("accepts a label that ends in a lone surrogate", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);

    const held = await time.run(campaign(connect(), "/lock", "\u{1f980}".slice(0, 1), { ttl: TTL }), 10_000);

    expect([...server.files.keys()]).toEqual([held.key]);
    await time.run(held.release());
  });

  test("survives a short outage and returns to the normal heartbeat interval", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const held = await time.run(lock(connect(network), "/lock", { ttl: TTL }));

    network.faults = { ...NO_FAULTS, refused: 1 };
    await time.run(time.delay((TTL * 1_000) / 3 + 500));
    network.faults = NO_FAULTS;
    await time.run(time.delay(TTL * 1_000));
    const before = server.index;
    await time.run(time.delay(10 * TTL * 1_000));

    expect(held.signal.aborted).toBe(false);
    expect(server.index - before).toBeLessThanOrEqual(30);
    expect(server.index - before).toBeGreaterThanOrEqual(29);
  });

  test("disposes of a released lock without error after the client is closed", async () => {
    const { time, connect } = simulate(1, NO_FAULTS);
    const client = connect();
    const held = await time.run(lock(client, "/lock", { ttl: TTL }));
    await time.run(held.release());
    await time.run(client.close());

    await expect(time.run(held[Symbol.asyncDispose]())).resolves.toBeUndefined();
  });

  test("detects a deleted key at the next heartbeat", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    const held = await time.run(lock(connect(), "/lock", { ttl: TTL }));

    server.remove(held.key);
    await time.run(time.delay((TTL * 1_000) / 3 + 100));

    expect(held.signal.reason).toMatchObject({ code: "E_LOST", cause: { errorCode: 100 } });
  });

  test("does not mistake another waiter's key for its own after a restore reuses indexes", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    const ttl = 600; // Long enough that no heartbeat runs during the test.
    await time.run(lock(connect(), "/lock", { ttl }));
    const controller = new AbortController();
    const waiting = lock(connect(), "/lock", { ttl, signal: controller.signal });
    waiting.catch(() => undefined); // Awaited below.
    await time.run(time.delay(1_000));
    const entry = [...server.files.keys()].at(-1) ?? "";

    server.files.clear();
    server.index = Number(entry.slice("/lock/".length)) - 1;
    const next = await time.run(lock(connect(), "/lock", { ttl }));
    const first = await time.run(Promise.race([waiting, time.delay(100_000)]));
    controller.abort("enough");

    expect(next.key).toBe(entry);
    expect(first).toBeUndefined();
    await expect(time.run(waiting)).rejects.toBe("enough");
  });

  test("rejects with the abort reason and deletes the waiter's key", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    const held = await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const controller = new AbortController();
    time.after(20_000, () => controller.abort("enough"));

    await expect(time.run(lock(connect(), "/lock", { ttl: TTL, signal: controller.signal }))).rejects.toBe(
      "enough",
    );

    expect([...server.files.keys()]).toEqual([held.key]);
  });

  test.each(["POST", "GET", "PUT"])("leaves no key behind if aborted during the first %s", async (method) => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const controller = new AbortController();
    abortAfter(network, method, controller);

    const asking = lock(connect(network), "/lock", { ttl: 3_600, signal: controller.signal });

    await expect(time.run(asking)).rejects.toBe("enough");
    expect(server.index).toBeGreaterThan(1);
    expect(server.files.size).toBe(0);
  });

  test("stops waiting when the client closes", async () => {
    const { time, connect } = simulate(1, NO_FAULTS);
    await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const client = connect();
    time.after(20_000, () => void client.close());

    await expect(time.run(lock(client, "/lock", { ttl: TTL }))).rejects.toMatchObject({ code: "E_CLOSED" });
  });

  test("applies timeoutMs to every request except heartbeats", async () => {
    const simulation = simulate(1, NO_FAULTS);
    const { time, connect } = simulation;
    const first = await time.run(lock(connect(), "/lock", { ttl: TTL }));
    const { client, requestedMs } = recordingClient(simulation);
    time.after(1_000, () => void first.release());

    await time.run(lock(client, "/lock", { ttl: TTL, timeoutMs: 7_777 }));

    // Ask about write IDs, create the key, find it, check its position, watch, and check again.
    expect(requestedMs.filter((delayMs) => delayMs === 7_777)).toHaveLength(6);
    expect(requestedMs).not.toContain(9_999);
  });

  test("aborts an unanswered release by signal, and resolves a second release when the TTL expires", async () => {
    const { time, server, random, connect } = simulate(1, NO_FAULTS);
    const network = new FaultyNetwork(server, time, random, NO_FAULTS);
    const held = await time.run(lock(connect(network), "/lock", { ttl: TTL }));
    const controller = new AbortController();
    network.faults = { ...NO_FAULTS, refused: 1 };
    time.after(1_000, () => controller.abort("enough"));

    const releasing = held.release({ signal: controller.signal });

    await expect(time.run(releasing)).rejects.toBe("enough");
    expect(time.nowMs).toBeLessThan(2_000);
    await time.run(held.release(), 60_000);
    expect(held.signal.reason).toMatchObject({ code: "E_LOST" });
  });

  test.each([0, -1, 1.5, Number.NaN])("rejects a TTL of %j", async (ttl) => {
    await expect(lock(simulate(1, NO_FAULTS).connect(), "/lock", { ttl })).rejects.toMatchObject({
      code: "E_CONFIG",
    });
  });
});

describe("election", () => {
  test("applies timeoutMs to leader() and leaders()", async () => {
    const simulation = simulate(1, NO_FAULTS);
    const { time, server } = simulation;
    const { client, requestedMs } = recordingClient(simulation);
    const next = leaders(client, "/election", { timeoutMs: 7_777 });

    await time.run(leader(client, "/election", { timeoutMs: 7_777 }));
    await time.run(next.next());
    time.after(1_000, () => server.put("/election/00000000000000000001", "id/a"));
    const { value } = await time.run(next.next());

    expect(value).toMatchObject({ value: "a" });
    expect(requestedMs).toEqual([7_777, 7_777, 7_777, 7_777]);
  });

  test("reports a new leader that reuses the previous key, as after a restore", async () => {
    const { time, server, connect } = simulate(1, NO_FAULTS);
    server.put("/election/00000000000000000001", "id/a");
    const next = leaders(connect(), "/election");
    await time.run(next.next());

    time.after(1_000, () => server.put("/election/00000000000000000001", "other/b"));

    expect((await time.run(next.next())).value).toMatchObject({
      value: "b",
      key: "/election/00000000000000000001",
    });
  });

  test("elects the first candidate, then the next one when the first resigns", async () => {
    const { time, connect } = simulate(1, NO_FAULTS);
    const client = connect();
    const seen: (string | null)[] = [];
    const watch = async (): Promise<void> => {
      for await (const now of leaders(client, "/election")) {
        seen.push(now?.value ?? null);
        if (seen.length === 4) return;
      }
    };
    const compete = async (): Promise<void> => {
      await time.delay(100);
      const a = await campaign(connect(), "/election", "a/1", { ttl: TTL });
      expect(await leader(client, "/election")).toEqual({
        value: "a/1",
        key: a.key,
        fencingIndex: a.fencingIndex,
      });
      const waiting = campaign(connect(), "/election", "b", { ttl: TTL });
      await time.delay(20_000);
      await a.release();
      const b = await waiting;
      await time.delay(1_000);
      await b.release();
    };

    await time.run(Promise.all([watch(), compete()]));

    expect(seen).toEqual([null, "a/1", "b", null]);
    expect(await time.run(leader(client, "/election"))).toBeNull();
  });
});
