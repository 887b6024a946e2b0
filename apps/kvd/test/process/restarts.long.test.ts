// Restarts members gracefully and with kill -9 under a write load. Clients that can reach another member must see
// no error. KV_RESTARTS sets the number of rounds.

import process from "node:process";
import { Client } from "@kv/client";
import { expect, test } from "vitest";
import { startCluster } from "../../../../testing/harness/cluster.ts";
import { get, keys, put } from "../../../../testing/harness/keys.ts";
import { kvctl } from "../../../../testing/harness/migration.ts";
import { SteadyWriters, type WriteInOrder } from "../../../../testing/harness/steady-writers.ts";
import { until } from "../../../../testing/harness/until.ts";

const ROUNDS = Number(process.env["KV_RESTARTS"] ?? 1);
const ROUND_TIMEOUT_MS = 120_000;
const CLIENTS = 4;
/** 20 writes a second. */
const WRITE_EVERY_MS = 50;
const NO_FAULTS = { lost: [], duplicated: [] };

// Uses kvctl, because its requests have the same parameters as those of etcd's Go client.
test("the only member that returns after a power failure serves stale reads", async () => {
  await using cluster = await startCluster(3, { timeouts: "production" });
  const [back] = cluster.members;
  if (back === undefined) throw new Error("no members");
  await put(back.clientUrl, "/app/port", "8080");
  await put(back.clientUrl, "/later", "persists the commit index of the first write");
  await Promise.all(cluster.members.map((member) => member.crash()));

  back.spawn();
  await until("the key", () => get(back.clientUrl, "/app/port"));

  expect(await kvctl(back.clientUrl, "get", "--stale", "/app/port")).toBe("8080\n");
  expect(await kvctl(back.clientUrl, "ls", "--stale", "/app")).toBe("/app/port\n");
  expect(await kvctl(back.clientUrl, "export", "--stale", "/app/port")).toContain('"value":"8080"');
});

test("rolling restarts fail no write and lose no lock", { timeout: ROUNDS * ROUND_TIMEOUT_MS }, async () => {
  await using cluster = await startCluster(3);
  const endpoints = cluster.members.map((member) => member.clientUrl);
  await using clients = new AsyncDisposableStack();
  const connect = (): Client => clients.use(new Client({ endpoints }));
  const writers = new SteadyWriters(
    Array.from({ length: CLIENTS }, () => {
      const client = connect();
      return (directory, value) => client.keys.createInOrder(directory, value);
    }),
    WRITE_EVERY_MS,
  );
  const owner = connect();
  await owner.keys.create("/lock", "me", { ttl: 60 });
  // Renew the key as Patroni does. A failed renewal would demote its primary.
  const lockKeeper = new SteadyWriters(
    [() => owner.keys.compareAndSwap("/lock", "me", { prevValue: "me", ttl: 60 })],
    4 * WRITE_EVERY_MS,
  );

  for (let round = 0; round < ROUNDS; round++) {
    for (const member of cluster.members) {
      await writers.more(10);
      expect(await member.process.kill("SIGTERM")).toStrictEqual({ code: null, signal: "SIGTERM" });
      await writers.more(10);
      await member.start();
    }
  }
  await Promise.all([writers.stop(), lockKeeper.stop()]);

  expect([...writers.failures, ...lockKeeper.failures]).toStrictEqual([]);
  for (const endpoint of endpoints) expect(await writers.faults(endpoint)).toStrictEqual(NO_FAULTS);
});

test(
  "leader crashes fail no write sent through a follower",
  { timeout: ROUNDS * ROUND_TIMEOUT_MS },
  async () => {
    await using cluster = await startCluster(3, { timeouts: "production" });
    for (let round = 0; round < ROUNDS; round++) {
      for (let n = 0; n < cluster.members.length; n++) {
        const victim = await cluster.leader();
        const survivors = cluster.others(victim);
        const writers = new SteadyWriters(survivors.map(writeThrough), WRITE_EVERY_MS / 5);
        await writers.more(20);
        await victim.crash();
        await writers.more(20);
        await writers.stop();
        await victim.start();

        expect(writers.failures).toStrictEqual([]);
        for (const { clientUrl } of cluster.members)
          expect(await writers.faults(clientUrl)).toStrictEqual(NO_FAULTS);
        await keys("DELETE", victim.clientUrl, "/steady?recursive=true");
      }
    }
  },
);

function writeThrough({ clientUrl }: { readonly clientUrl: string }): WriteInOrder {
  return async (directory, value) => {
    const { status, body } = await keys("POST", clientUrl, directory, { form: { value } });
    if (status !== 201) throw new Error(`status ${status}: ${JSON.stringify(body)}`);
  };
}
