// Checks that closing the client cancels all recipe timers, which would otherwise keep the process alive.

import { expect, test } from "vitest";
import { Client } from "../client.ts";
import type { Clock } from "../runtime/clock.ts";
import { NO_FAULTS, FaultyNetwork, simulate } from "../../test/support/simulation.ts";
import { Cache } from "./cache.ts";
import { lock } from "./lock.ts";
import { Queue } from "./queue/queue.ts";
import { register } from "./register.ts";

/** One hour, so that the next heartbeat is 20 minutes away. */
const TTL = 3_600;

function countingClient({ time, server, random }: ReturnType<typeof simulate>): {
  readonly client: Client;
  readonly network: FaultyNetwork;
  readonly timers: ReadonlySet<object>;
} {
  const timers = new Set<object>();
  const clock: Clock = {
    after: (delayMs, callback) => {
      const timer = {};
      timers.add(timer);
      const cancel = time.after(delayMs, () => {
        timers.delete(timer);
        callback();
      });
      return () => {
        timers.delete(timer);
        cancel();
      };
    },
  };
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  return { client: new Client({ endpoints: ["http://a"], transport: network, clock }), network, timers };
}

test("closing the client stops every recipe immediately and leaves no timer", async () => {
  const simulation = simulate(1, NO_FAULTS);
  const { time, connect } = simulation;
  const { client, timers } = countingClient(simulation);
  const held = await time.run(lock(client, "/lock", { ttl: TTL }));
  const registration = await time.run(register(client, "/web/1", "here", { ttl: TTL }));
  await time.run(connect().keys.createInOrder("/queue/items", "1"));
  const item = await time.run(new Queue(client, "/queue", { ttl: TTL }).take());
  const waiting = lock(client, "/lock", { ttl: TTL });
  waiting.catch(() => undefined); // Awaited below.
  await time.run(time.delay(1_000));

  const beforeMs = time.nowMs;
  await time.run(client.close());

  await expect(time.run(waiting)).rejects.toMatchObject({ code: "E_CLOSED" });
  await new Promise((resolve) => void setImmediate(resolve));
  expect(timers.size).toBe(0);
  expect(time.nowMs - beforeMs).toBeLessThan(1_000);
  for (const { signal } of [held, item]) expect(signal.reason).toMatchObject({ code: "E_LOST" });
  expect(registration.signal.reason).toMatchObject({ code: "E_CLOSED" });
  await expect(held.release()).rejects.toMatchObject({ code: "E_CLOSED" });
  await expect(registration.close()).rejects.toMatchObject({ code: "E_CLOSED" });
});

test("closing the client cancels a cache's backoff", async () => {
  const simulation = simulate(1, NO_FAULTS);
  const { time } = simulation;
  const { client, network, timers } = countingClient(simulation);
  network.faults = { ...NO_FAULTS, refused: 1 };
  const opening = Cache.open(client, "/c");
  opening.catch(() => undefined); // Awaited below.
  await time.run(time.delay(60_000));

  await time.run(client.close());

  await expect(opening).rejects.toMatchObject({ code: "E_CLOSED" });
  expect(timers.size).toBe(0);
});
