import { expect, test } from "vitest";
import { ClientError } from "../../errors.ts";
import { abortAfter, NO_FAULTS, FaultyNetwork, simulate } from "../../../test/support/simulation.ts";
import { Queue } from "./queue.ts";

const TTL = 6;

test("delivers items in order, each to one consumer, and deletes them when done", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: TTL });
  const other = new Queue(connect(), "/q", { ttl: TTL });
  const index = await time.run(queue.put("one"));
  await time.run(queue.put("two"));

  const one = await time.run(queue.take());
  const two = await time.run(other.take());

  expect([one.value, one.index, two.value]).toEqual(["one", index, "two"]);
  await time.run(one.done());
  await time.run(one.done());
  await time.run(two.done());
  expect(server.files.size).toBe(0);
});

test("keeps the order after items are copied with new indexes", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: TTL });
  for (const value of ["one", "two", "three"]) await time.run(queue.put(value));

  for (const [key, { value }] of [...server.files].toReversed()) server.put(key, value);

  expect((await time.run(queue.take())).value).toBe("one");
});

test("delivers items imported from a cluster with higher indexes first", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: TTL });
  server.index = 1_000;
  for (const value of ["one", "two"]) await time.run(queue.put(value));

  const imported = [...server.files].toReversed();
  server.index = 10;
  for (const [key, { value }] of imported) server.put(key, value);
  await time.run(queue.put("three"));

  const order: string[] = [];
  for (let i = 0; i < 3; i++) {
    const item = await time.run(queue.take());
    order.push(item.value);
    await time.run(item.done());
  }
  expect(order).toEqual(["one", "two", "three"]);
});

test("waits for an item if the queue is empty", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const taking = new Queue(connect(), "/q", { ttl: TTL }).take();
  time.after(30_000, () => void new Queue(connect(), "/q", { ttl: TTL }).put("late"));

  expect((await time.run(taking)).value).toBe("late");
});

test("redelivers an item that is closed without done()", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: TTL });
  await time.run(queue.put("one"));
  const first = await time.run(queue.take());
  const waiting = new Queue(connect(), "/q", { ttl: TTL }).take();

  await time.run(first.close());
  await time.run(first[Symbol.asyncDispose]());
  const second = await time.run(waiting);

  expect([second.value, second.index]).toEqual(["one", first.index]);
});

test("redelivers an item after its consumer's claim expires, and signals the loss", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const client = connect();
  await time.run(new Queue(client, "/q", { ttl: TTL }).put("one"));
  const first = await time.run(new Queue(client, "/q", { ttl: TTL }).take());

  await client.close();
  const second = await time.run(new Queue(connect(), "/q", { ttl: TTL }).take());

  expect(second.value).toBe("one");
  expect(first.signal.reason).toMatchObject({ code: "E_LOST" });
});

test("does not let a late done() delete a different item that reuses the key after a restore", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: TTL });
  await time.run(queue.put("one"));
  const item = await time.run(queue.take());
  const [entry = "", claim = ""] = server.files.keys();

  server.remove(claim, "expire");
  server.put(entry, "another");
  await time.run(time.delay(TTL * 1_000));
  await time.run(item.done());

  expect(item.signal.aborted).toBe(true);
  expect(server.files.get(entry)?.value).toBe("another");
});

test("skips an item that is completed while it is being claimed", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const index = await time.run(new Queue(connect(), "/q", { ttl: TTL }).put("finished"));
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = (request) => {
    if (request.path.includes("/claims/")) server.remove(`/q/items/${String(index).padStart(20, "0")}`);
    return send(request);
  };

  const taking = new Queue(connect(network), "/q", { ttl: TTL }).take();
  time.after(30_000, () => void new Queue(connect(), "/q", { ttl: TTL }).put("next"));
  const item = await time.run(taking);

  expect(item.value).toBe("next");
  expect([...server.files.keys()].filter((key) => key.startsWith("/q/claims/"))).toHaveLength(1);
});

test("claims an item again if the claim is lost before delivery", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  await time.run(new Queue(connect(), "/q", { ttl: TTL }).put("one"));
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  let isFirst = true;
  network.send = (request) => {
    if (isFirst && request.method === "GET" && request.path.includes("/items/")) {
      isFirst = false;
      network.faults = { ...NO_FAULTS, refused: 1 };
      time.after(20_000, () => (network.faults = NO_FAULTS));
    }
    return send(request);
  };

  const item = await time.run(new Queue(connect(network), "/q", { ttl: TTL }).take());

  expect(item.value).toBe("one");
  expect(item.signal.aborted).toBe(false);
  expect(time.nowMs).toBeGreaterThan(20_000);
});

test("does not miss an item added between the read and the watch", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = (request) => {
    if (request.path.includes("wait=true")) server.put("/q/items/00000000000000000001", "early");
    return send(request);
  };

  const item = await time.run(new Queue(connect(network), "/q", { ttl: TTL }).take(), 60_000);

  expect(item.value).toBe("early");
});

test("finds a new item even if the watch connection is dead", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  network.send = (request) => {
    const isWatch = request.path.includes("wait=true");
    return send(isWatch ? { ...request, path: request.path.replace("/q/?", "/nothing?") } : request);
  };
  time.after(1_000, () => server.put("/q/items/00000000000000000001", "late"));

  const item = await time.run(new Queue(connect(network), "/q", { ttl: TTL }).take(), 60_000);

  expect(item.value).toBe("late");
});

test("aborts done() by signal if the item is deleted but the claim cannot be", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  await time.run(new Queue(connect(), "/q", { ttl: TTL }).put("one"));
  const item = await time.run(new Queue(connect(network), "/q", { ttl: TTL }).take());
  const controller = new AbortController();
  const send = network.send.bind(network);
  network.send = (request) => {
    if (request.path.includes("/claims/")) network.faults = { ...NO_FAULTS, refused: 1 };
    return send(request);
  };
  time.after(1_000, () => controller.abort("enough"));

  await expect(time.run(item.done({ signal: controller.signal }))).rejects.toBe("enough");

  expect([...server.files.keys()].filter((key) => key.startsWith("/q/items/"))).toEqual([]);
});

test("does not retry put on a server without write IDs, and reports an unknown outcome", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const queue = new Queue(connect(network), "/q", { ttl: TTL });
  await time.run(queue.put("one"));
  network.faults = { ...NO_FAULTS, broken: 1 };

  const putting = queue.put("two");

  await expect(time.run(putting)).rejects.toMatchObject({ code: "E_CONNECTION", outcomeUnknown: true });
});

test("rejects take with the abort reason", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const controller = new AbortController();
  time.after(20_000, () => controller.abort("enough"));

  const taking = new Queue(connect(), "/q", { ttl: TTL }).take({ signal: controller.signal });

  await expect(time.run(taking)).rejects.toBe("enough");
});

test("releases the claim immediately if take is aborted while claiming", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  await time.run(new Queue(connect(), "/q", { ttl: 3_600 }).put("one"));
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const controller = new AbortController();
  abortAfter(network, "PUT", controller);
  const consumer = new Queue(connect(network), "/q", { ttl: 3_600 });

  await expect(time.run(consumer.take({ signal: controller.signal }))).rejects.toBe("enough");

  const next = await time.run(new Queue(connect(), "/q", { ttl: 3_600 }).take(), 60_000);
  expect(next.value).toBe("one");
});

test("releases the claim if take is aborted with a lock's E_LOST error", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const controller = new AbortController();
  const reason = new ClientError("E_LOST", "the lock is lost");
  const send = network.send.bind(network);
  network.send = (request) => {
    if (request.method !== "GET" || !request.path.includes("/items/")) return send(request);
    controller.abort(reason);
    return Promise.reject(reason);
  };
  const queue = new Queue(connect(network), "/q", { ttl: 3_600 });
  await time.run(queue.put("one"));

  await expect(time.run(queue.take({ signal: controller.signal }))).rejects.toBe(reason);

  expect(server.files.size).toBe(1);
});
