import { expect, test, vi } from "vitest";
import { FaultyNetwork, NO_FAULTS, simulate } from "../../../test/support/simulation.ts";
import { Queue } from "./queue.ts";
import { waitForItems } from "./queue-wait.ts";

function start(busy: () => Promise<void> | null = () => null) {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const log: string[] = [];
  void waitForItems(connect(), "/q", {
    head: { free: [], tickets: [], etcdIndex: server.index },
    delayMs: () => 1_000,
    busy,
    offer: ({ key }) => void log.push(`claim ${key}`),
    signal: new AbortController().signal,
  }).then((count) => log.push(`read ${count}`));
  const logAfter = (ms: number): Promise<string[]> => time.run(time.delay(ms)).then(() => log);
  return { server, logAfter };
}

test("keeps waiting while tickets reserve all new items", async () => {
  const { server, logAfter } = start();
  for (const key of ["items/1", "items/2", "claim-tickets/a", "claim-tickets/b"]) server.put(`/q/${key}`, "");
  expect(await logAfter(3_000)).toEqual([]);

  server.remove("/q/claim-tickets/a");

  expect(await logAfter(3_000)).toEqual(["read 1"]);
});

test("offers an item that arrives during a claim afterwards, without a read", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const claims = [promise];
  const { server, logAfter } = start(() => claims.pop() ?? null);
  server.put("/q/items/1", "");
  expect(await logAfter(3_000)).toEqual([]);

  resolve();

  expect(await logAfter(3_000)).toEqual(["claim /q/items/1"]);
});

test("rechecks the queue only when no items arrive", async () => {
  const { server, logAfter } = start();
  await logAfter(20_000);
  for (const key of ["items/1", "claims/1"]) server.put(`/q/${key}`, "");

  expect(await logAfter(20_000)).toEqual([]);
  expect(await logAfter(20_000)).toEqual(["read 0"]);
});

test("offers the next item without a read, even before the event of the previous claim", async () => {
  const { server, logAfter } = start();
  server.put("/q/items/1", "");
  await logAfter(2_000);
  server.put("/q/items/2", "");

  expect(await logAfter(2_000)).toEqual(["claim /q/items/1", "claim /q/items/2"]);
});

test("a recent winner claims a new item without delay, even after a lost race", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const queue = new Queue(connect(), "/q", { ttl: 60 });
  time.after(1_000, () => server.put("/q/items/1", ""));
  await time.run((await time.run(queue.take())).done());
  const putAtMs = time.nowMs + 2_000;
  time.after(1_000, () => ["items/2", "claims/2"].forEach((key) => server.put(`/q/${key}`, "")));
  time.after(2_000, () => server.put("/q/items/3", ""));

  await time.run(queue.take());

  expect(time.nowMs - putAtMs).toBeLessThan(100); // The smallest contention window is 250 ms.
});

test("a consumer that has won an item stops claiming immediately if it keeps losing", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = vi.spyOn(network, "send");
  const queue = new Queue(connect(network), "/q", { ttl: 3_600 });
  time.after(1_000, () => server.put("/q/items/1", "won"));
  await time.run(queue.take());
  void queue.take();
  await time.run(time.delay(1_000));
  send.mockClear();

  for (let name = 2; name < 42; name++) {
    for (const part of ["items", "claims"]) server.put(`/q/${part}/${name}`, "another consumer's");
    await time.run(time.delay(2_000));
  }

  const claims = send.mock.calls.filter(([{ method }]) => method === "PUT");
  expect(claims.length).toBeGreaterThanOrEqual(12);
  expect(claims.length).toBeLessThan(20);
});
