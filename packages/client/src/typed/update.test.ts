import { expect, test } from "vitest";
import { z } from "zod";
import { NO_FAULTS, simulate } from "../../test/support/simulation.ts";
import { Client, TypedKey } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const increment = (n: number | undefined): number => (n ?? 0) + 1;

test("applies the update of each of many clients once, on a server with only the v2 API", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const updates = Array.from({ length: 30 }, () => new TypedKey(connect(), "/n", z.int()).update(increment));

  const values = (await time.run(Promise.all(updates))).map(({ value }) => value);

  expect(new Set(values)).toEqual(new Set(values.map((_, position) => position + 1)));
});

test("the concurrent updates of one client do not conflict", async () => {
  await using server = await startTestServer();
  const key = new TypedKey(server.client, "/n", z.int().default(10));
  const seen: unknown[] = [];

  await Promise.all([1, 2, 3].map(() => key.update((n) => (seen.push(n), increment(n)))));

  expect(seen).toEqual([10, 11, 12]);
});

test("runs again if the key is deleted meanwhile", async () => {
  await using server = await startTestServer();
  const key = new TypedKey(server.client, "/n", z.int());
  await key.set(5);
  const existed: boolean[] = [];

  const { value } = await key.update(async (n) => (existed.push(await key.delete()), increment(n)));

  expect([value, existed]).toEqual([1, [true, false]]);
});

test("never makes an expiring key permanent by default", async () => {
  await using server = await startTestServer();
  await using client = new Client({ endpoints: [server.url] });
  const key = new TypedKey(client, "/n", z.int());
  await expect(key.update(increment, { ttl: "keep" })).rejects.toThrow("no expiry to keep");
  const { expiration } = await key.update(increment, { ttl: 60 });

  await expect(key.update(increment)).rejects.toMatchObject({ code: "E_HAS_EXPIRY" });
  expect(await key.update(increment, { ttl: "keep" })).toMatchObject({ value: 2, expiration });

  await using lease = await client.lease({ ttl: 60 });
  await key.update(increment, { lease });
  await expect(key.update(increment)).rejects.toMatchObject({ code: "E_HAS_EXPIRY" });
  await key.update(increment, { ttl: "keep" });
  expect(await client.keys.getMany(["/n"])).toMatchObject([{ value: "4", lease: lease.id }]);
  await key.update(increment, { ttl: null });
  expect((await key.update(increment)).value).toBe(6);
});

test("writes nothing if a value is invalid or the function throws", async () => {
  await using server = await startTestServer();
  const key = new TypedKey(server.client, "/n", z.int());

  await expect(key.update(() => 0.5)).rejects.toMatchObject({ code: "E_INVALID_VALUE" });
  await expect(key.update(() => Promise.reject("failed"))).rejects.toBe("failed");
  expect(await key.find()).toBeNull();
  await server.client.keys.set("/n", "many");
  await expect(key.update(increment)).rejects.toMatchObject({ code: "E_INVALID_VALUE" });
});
