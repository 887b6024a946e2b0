// Runs each recipe against a member that has applied no write. The client prefers stale reads, which a recipe must
// override.

import { randomUUID } from "node:crypto";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { startLaggingMember } from "../../../../testing/support/lagging-member.mjs";
import type { LaggingMember } from "../../../../testing/support/lagging-member.mjs";
import { startRouter } from "../../../../testing/support/request-router.mjs";
import { Cache, Client, Counter, Queue, TypedDirectory, TypedKey } from "../index.ts";
import { campaign, leader, leaders, lock, register, tryLock } from "../index.ts";
import { SimulatedTime } from "../../test/support/simulation.ts";
import { startTestServer } from "../testing/index.ts";

let member: LaggingMember<Client>;
let client: Client;
let time: SimulatedTime;

async function start(api: "kv" | "v2"): Promise<void> {
  member = await startLaggingMember(startTestServer, { api });
  time = new SimulatedTime();
  const clock = { after: time.after.bind(time), monotonicMs: () => time.nowMs };
  client = new Client({ endpoints: [member.url], consistency: "stale", clock, timeoutMs: 0 });
}

afterEach(async () => {
  await client.close();
  await member[Symbol.asyncDispose]();
  expect(member.staleReads).toEqual([]);
});

describe.each([
  ["kv", "lease"],
  ["kv", "ttl"],
  ["v2", "ttl"],
] as const)("on the %s API with a %s", (api, kind) => {
  beforeEach(() => start(api));
  const lifetime = async () => (kind === "ttl" ? { ttl: 60 } : { lease: await client.lease({ ttl: 60 }) });

  test("a lock has one holder, and passes to the waiter", async () => {
    const options = await lifetime();
    const first = await lock(client, "/lock", options);
    expect(await tryLock(client, "/lock", options)).toBeNull();
    const waiting = lock(client, "/lock", options);

    await first.release();

    expect((await waiting).fencingIndex).toBeGreaterThan(first.fencingIndex);
  });

  test("a release removes the lock's empty directory", async () => {
    const held = await lock(client, "/lock", await lifetime());

    await held.release();

    await expect.poll(() => member.cluster.keys.find("/lock")).toBeNull();
  });

  test("an election has its leader", async () => {
    await campaign(client, "/election", "me", await lifetime());

    expect(await leader(client, "/election")).toMatchObject({ value: "me" });
    expect((await leaders(client, "/election").next()).value).toMatchObject({ value: "me" });
  });

  test("a registration keeps its key, and removes it", async () => {
    const registration = await register(client, "/services/a", "1", await lifetime());
    await registration.update("2");
    expect(registration.signal.aborted).toBe(false);

    await registration.close();

    expect(await member.cluster.keys.find("/services/a")).toBeNull();
  });
});

describe.each(["kv", "v2"] as const)("on the %s API", (api) => {
  beforeEach(() => start(api));

  test("a counter", async () => {
    await new Counter(member.cluster, "/count").add(5);
    const counter = new Counter(client, "/count");

    expect([await counter.value(), await counter.add(1)]).toEqual([5, 6]);
  });

  test("a queue", async () => {
    const queue = new Queue(client, "/jobs", { ttl: 60 });
    for (const value of ["first", "second"]) await queue.put(value);

    const items = [await queue.take(), await queue.take()];

    expect(items.map(({ value }) => value)).toEqual(["first", "second"]);
  });

  test("the first state of each view", async () => {
    await member.cluster.keys.set("/app/n", "1");

    await using cache = await Cache.open(client, "/app");
    await using key = await new TypedKey(client, "/app/n", z.number()).live();
    await using directory = await new TypedDirectory(client, "/app", z.number()).live();

    expect([cache.get("/app/n"), key.value, [...directory.value.values()]]).toEqual(["1", 1, [1]]);
    expect((await client.follow("/app/n").next()).value).toMatchObject({ node: { value: "1" } });
  });
});

describe("reads that only /kv/ offers", () => {
  beforeEach(() => start("kv"));

  test("a cache that preserves bytes", async () => {
    await member.cluster.keys.set("/app/binary", Uint8Array.of(0xff));

    await using cache = await Cache.open(client, "/app", { preserveBytes: true });

    expect(cache.get("/app/binary")).toBe("\udcff");
  });

  test("a cancelled registration deletes its key although the write's response was lost", async () => {
    const cancel = new AbortController();
    await using router = await startRouter(async ({ url, body }) => {
      if (url.pathname !== "/kv/txn" || cancel.signal.aborted) return member.url;
      await member.cluster.request("POST", "/kv/txn", { json: JSON.parse(body) });
      cancel.abort(new Error("cancelled"));
      return null;
    });
    await using own = new Client({ endpoints: [router.url], consistency: "stale", timeoutMs: 0 });
    const options = { lease: await own.lease({ ttl: 600 }), signal: cancel.signal };

    await expect(register(own, "/services/a", "1", options)).rejects.toBeInstanceOf(Error);

    await expect.poll(() => member.cluster.keys.find("/services/a"), { timeout: 10_000 }).toBeNull();
  });

  test("an imported lock key without a lease does not lead", async () => {
    await member.cluster.keys.set("/election/100", `${randomUUID()}/imported`);

    expect(await leader(client, "/election")).toBeNull();
  });

  test("a rewritten lock key with a lease keeps its place", async () => {
    const lease = await client.lease({ ttl: 60 });
    // A shorter name with a lease would be the key of a v3 contender.
    for (const name of ["200", "100"])
      await member.cluster.keys.set(`/election/${name.padStart(20, "0")}`, `${randomUUID()}/${name}`, {
        lease,
      });

    expect(await leader(client, "/election")).toMatchObject({ value: "100" });
  });
});
