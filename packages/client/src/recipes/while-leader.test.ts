import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { ClientError, leader, register, whileLeader } from "../index.ts";
import type { Leadership } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

test("resigns and returns when the function returns", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const terms: Leadership[] = [];
  const lead = async (held: Leadership): Promise<void> => {
    terms.push(held);
    expect(await leader(client, "/leader")).toMatchObject({ value: "a", key: held.key });
  };

  await whileLeader(client, "/leader", lead, { value: "a" });

  expect(terms.map(({ signal }) => signal.aborted)).toEqual([true]);
  expect(await leader(client, "/leader")).toBeNull();
});

test("resigns and throws a permanent error of the function", async () => {
  await using server = await startTestServer();

  await expect(whileLeader(server.client, "/leader", () => Promise.reject(new Error("bug")))).rejects.toThrow(
    "bug",
  );
  expect(await leader(server.client, "/leader")).toBeNull();
});

test("campaigns again after a temporary error", async () => {
  await using server = await startTestServer();
  const lead = vi.fn().mockRejectedValueOnce(new ClientError("E_TIMEOUT", "slow"));

  await whileLeader(server.client, "/leader", lead);

  expect(lead).toHaveBeenCalledTimes(2);
});

test.each(["returns", "throws"])(
  "campaigns again if the function %s before a heartbeat has noticed the loss",
  async (end) => {
    await using server = await startTestServer();
    const tokens: number[] = [];

    await whileLeader(server.client, "/leader", async (held) => {
      if (tokens.push(held.fencingIndex) > 1) return;
      await server.client.keys.delete(held.key);
      if (end === "throws") throw new Error("a fenced write has failed");
    });

    expect(tokens).toHaveLength(2);
    expect(tokens[1]).toBeGreaterThan(tokens[0] ?? Infinity);
  },
);

test("the signal stops a waiting candidate and the leader", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const [first, second] = [new AbortController(), new AbortController()];
  const elected = Promise.withResolvers<void>();
  const lead = vi.fn(({ signal }: Leadership) => {
    elected.resolve();
    return sleep(3_600_000, undefined, { signal });
  });
  const leading = whileLeader(client, "/leader", lead, { signal: first.signal });
  await elected.promise;
  const waiting = whileLeader(client, "/leader", lead, { signal: second.signal });
  await expect.poll(async () => (await client.keys.get("/leader")).node.nodes).toHaveLength(2);

  second.abort();
  await waiting;
  first.abort();
  await leading;

  expect(lead).toHaveBeenCalledOnce();
  expect(await leader(client, "/leader")).toBeNull();
});

test("a shutdown does not hide an error of the function", async () => {
  await using server = await startTestServer();
  const shutdown = new AbortController();
  const lead = (): never => {
    shutdown.abort();
    throw new Error("bug");
  };

  await expect(whileLeader(server.client, "/leader", lead, { signal: shutdown.signal })).rejects.toThrow(
    "bug",
  );
});

test("throws when the client closes", async () => {
  await using server = await startTestServer();

  const leading = whileLeader(server.client, "/leader", () => server.client.close());

  await expect(leading).rejects.toMatchObject({ code: "E_CLOSED" });
});

test(
  "a leader and a registration come back after an outage that outlasts their TTL",
  { timeout: 30_000 },
  async () => {
    await using server = await startTestServer();
    const { client } = server;
    await using instance = await register(client, "/services/a", "up", { ttl: 2 });
    let terms = 0;
    const lead = async ({ signal }: Leadership): Promise<void> => {
      if (++terms > 1) return;
      await Promise.all([server.startOutage(), once(signal, "abort")]);
      await server.advance(60_000);
      server.endOutage();
    };

    await whileLeader(client, "/leader", lead, { ttl: 2 });

    expect(terms).toBe(2);
    await expect.poll(() => client.keys.find(instance.key), { timeout: 10_000 }).not.toBeNull();
    expect(instance.signal.aborted).toBe(false);
  },
);

test("an election and a registration have a TTL of 15 s by default", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await using instance = await register(client, "/services/a", "up");

  await whileLeader(client, "/leader", async (held) => {
    for (const node of await client.keys.getMany([held.key, instance.key]))
      expect(node?.ttl).toBeOneOf([10, 11, 12, 13, 14, 15]);
  });
});
