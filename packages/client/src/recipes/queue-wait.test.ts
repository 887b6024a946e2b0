import { expect, test } from "vitest";
import { NO_FAULTS, simulate } from "../simulation.test.support.ts";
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
