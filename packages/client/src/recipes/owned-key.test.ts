import { expect, test, vi } from "vitest";
import { Client, lock, register } from "../index.ts";
import type { Transport } from "../index.ts";
import { FaultyNetwork, NO_FAULTS, simulate } from "../simulation.test.support.ts";
import { startTestServer } from "../testing/index.ts";
import { heartbeat } from "./heartbeat.ts";
import { OwnedKey } from "./owned-key.ts";

test("a cancelled call's grace period and its repeated cleanup run on the client's clock", async () => {
  const { time, server, random, connect } = simulate(1, NO_FAULTS);
  const network = new FaultyNetwork(server, time, random, NO_FAULTS);
  const send = network.send.bind(network);
  const cancel = new AbortController();
  network.send = async (request) => {
    if (request.method !== "POST") return send(request);
    cancel.abort("cancelled");
    time.after(20_000, () => void server.reply(request));
    return new Promise((_, reject) => request.signal.addEventListener("abort", reject));
  };

  await expect(time.run(lock(connect(network), "/l", { ttl: 600, signal: cancel.signal }))).rejects.toBe(
    "cancelled",
  );

  expect(time.nowMs).toBeLessThan(1_100);
  await time.run(time.delay(20_000));
  expect(server.files.size).toBe(1);
  await time.run(time.delay(20_000));
  expect(server.files.size).toBe(0);
});

test("a key that was never written is not deleted, and cannot be held once it is gone", async () => {
  const client = simulate(1, NO_FAULTS).connect();
  const remove = vi.fn(async () => {});
  const owned = new OwnedKey(client, { ttl: 5, remove });

  await owned.abandon();

  expect(remove).not.toHaveBeenCalled();
  const keepAlive = heartbeat(client, { name: "/a", ttl: 5, refresh: async () => {}, remove });
  await expect(owned.hold(keepAlive, undefined)).rejects.toThrow("from gone to confirming");
});

test("the writes of a leased lock and registration survive a proxy that has no backend", async () => {
  await using server = await startTestServer();
  let writes = 0;
  const send: Transport["send"] = async ({ endpoint, path, method, headers, body, signal }) => {
    if (body?.includes('"op":"set"') === true && writes++ % 2 === 0)
      return { status: 404, header: () => null, body: new Response("no backend").body! };
    const response = await fetch(endpoint + path, { method, headers, body, signal });
    return { status: response.status, header: (name) => response.headers.get(name), body: response.body! };
  };
  await using client = new Client({ endpoints: [server.url], transport: { send, close: async () => {} } });
  const lease = await client.lease({ ttl: 600 });

  const held = await lock(client, "/l", { lease });
  await (await register(client, "/a", "1", { lease })).update("2");

  expect(writes).toBe(6);
  expect(await client.keys.getMany([held.key, "/a"])).toMatchObject([{ lease: lease.id }, { value: "2" }]);
});

test("a lock works with a clock that passes its delays straight to setTimeout", async () => {
  await using server = await startTestServer();
  const after = vi.fn((delayMs: number, callback: () => void) => {
    const timer = setTimeout(callback, delayMs);
    return () => clearTimeout(timer);
  });
  await using client = new Client({ endpoints: [server.url], clock: { after } });

  await (await lock(client, "/l", { ttl: 600 })).release();

  expect(after).not.toHaveBeenCalledWith(Infinity, expect.anything());
});
