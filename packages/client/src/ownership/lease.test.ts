import { once } from "node:events";
import { describe, expect, it } from "vitest";
import { Client } from "../client.ts";
import { campaign, leader } from "../recipes/election.ts";
import { lock } from "../recipes/lock.ts";
import { register } from "../recipes/register.ts";
import { ManualClock, ScriptedServer, collect, json, text } from "../../test/support/scripted-server.ts";
import { startTestServer } from "../testing/index.ts";

const ID = "9f3c2a71d04be658";
const granted = json({ id: ID, ttl: 30 });

/** A clock whose timers fire only when the test selects them by their delay. */
class SelectiveClock extends ManualClock {
  readonly #timers = new Set<{ readonly delayMs: number; readonly callback: () => void }>();

  override after(delayMs: number, callback: () => void): () => void {
    const timer = { delayMs, callback };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  }

  async fireOne(isWanted: (delayMs: number) => boolean): Promise<void> {
    const find = () => [...this.#timers].find(({ delayMs }) => isWanted(delayMs));
    await expect.poll(find, { interval: 5, timeout: 10_000 }).toBeDefined();
    const timer = find()!;
    this.#timers.delete(timer);
    timer.callback();
  }
}

describe("Client.lease", () => {
  it("deletes its keys when it is revoked, without aborting its signal", async () => {
    await using server = await startTestServer();
    const { client } = server;
    const lease = await client.lease({ ttl: 60 });
    await client.txn().set("/a", "1", { lease }).set("/b/c", "2", { lease: lease.id }).commit();
    expect(await client.keys.getMany(["/a", "/b/c"])).toMatchObject([
      { lease: lease.id },
      { lease: lease.id },
    ]);
    await lease.revoke();
    await lease.revoke();
    expect(await client.keys.getMany(["/a", "/b/c"])).toEqual([null, null]);
    expect([lease.signal.aborted, lease.ended.aborted]).toEqual([false, true]);
  });

  it("expires in the test server's time", async () => {
    await using server = await startTestServer();
    const lease = await server.client.lease({ ttl: 60 });
    await server.client.txn().set("/a", "1", { lease }).commit();
    await server.advance(59_000);
    expect(await server.client.keys.find("/a")).not.toBeNull();
    await server.advance(3_000);
    expect(await server.client.keys.find("/a")).toBeNull();
  });

  it("retries a renewal that a proxy did not forward, and is lost on error 601", async () => {
    const gone = json({ errorCode: 601, message: "Lease not found" }, 404);
    await using server = await ScriptedServer.start(granted, granted, text("no backend", 404), gone);
    const clock = new SelectiveClock();
    await using client = new Client({ endpoints: [server.url], clock, timeoutMs: 0 });
    const lease = await client.lease({ ttl: 30 });
    await clock.fireOne((delayMs) => delayMs === 10_000);
    await clock.fireOne((delayMs) => delayMs <= 100);
    await once(lease.signal, "abort");
    expect(lease.signal.reason).toMatchObject({ code: "E_LOST", cause: { errorCode: 601 } });
    expect(server.lines.slice(1)).toEqual(Array(3).fill(`POST /kv/leases/${ID}/renew`));
  });

  it("is lost after 80% of the TTL without a renewal", async () => {
    await using server = await ScriptedServer.start(granted);
    const clock = new SelectiveClock();
    await using client = new Client({ endpoints: [server.url], clock });
    const lease = await client.lease({ ttl: 30 });
    await clock.fireOne((delayMs) => delayMs === 24_000);
    expect(lease.ended.reason).toMatchObject({ code: "E_LOST" });
  });
});

describe("recipes with a lease", () => {
  it.each(["ttl", "lease"])("fences the writes of a previous holder (%s)", async (kind) => {
    await using server = await startTestServer();
    const { client } = server;
    await using lease = await client.lease({ ttl: 60 });
    const options = kind === "ttl" ? { ttl: 60 } : { lease };
    const first = await lock(client, "/lock", options);
    const waiting = lock(client, "/lock", options);
    expect((await client.txn().check(first.check).set("/data", "1").commit()).ok).toBe(true);
    await first.release();
    await using second = await waiting;
    expect((await client.txn().check(first.check).set("/data", "stale").commit()).ok).toBe(false);
    expect((await client.txn().check(second.check).get("/data").commit()).reads).toMatchObject([
      { value: "1" },
    ]);
    expect(second.fencingIndex).toBeGreaterThan(first.fencingIndex);
  });

  it("loses a leadership, a registration and a place in line together with the lease", async () => {
    await using server = await startTestServer();
    const { client } = server;
    const lease = await client.lease({ ttl: 60 });
    await using leadership = await campaign(client, "/leader", "a", { lease });
    await using instance = await register(client, "/web/a", "10.0.0.1", { lease });
    await using other = await lock(client, "/lock", { ttl: 60 });
    const waiting = lock(client, "/lock", { lease }).catch((error: unknown) => error);
    await expect
      .poll(() => collect(client.keys.list("/lock")))
      .toMatchObject([{ key: other.key }, { lease: lease.id }]);
    expect(await client.keys.getMany([leadership.key, instance.key])).toMatchObject([
      { lease: lease.id, ttl: null },
      { lease: lease.id, ttl: null },
    ]);

    await lease.revoke();
    for (const reason of [leadership.signal.reason, instance.signal.reason, await waiting]) {
      expect(reason).toMatchObject({ code: "E_LOST" });
    }
    expect(await leader(client, "/leader")).toBeNull();
    expect(await client.keys.find("/web/a")).toBeNull();
  });

  it("deletes the key of a cancelled release or a closed registration while the lease lives on", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await using lease = await client.lease({ ttl: 60 });
    const held = await lock(client, "/lock", { lease });
    await expect(held.release({ signal: AbortSignal.abort("stop") })).rejects.toBe("stop");
    await using next = await lock(client, "/lock", { lease });
    await (await register(client, "/web/a", "10.0.0.1", { lease })).close();
    expect(await client.keys.getMany([held.key, "/web/a", next.key])).toMatchObject([
      null,
      null,
      { lease: lease.id },
    ]);
  });

  it("fails instead of retrying if another client has revoked the lease", async () => {
    await using server = await startTestServer();
    const { client } = server;
    await using lease = await client.lease({ ttl: 60 });
    await client.request("DELETE", `/kv/leases/${lease.id}`);
    // The removal of the directory would race with the listing.
    const options = { lease, removeEmptyDirectory: false };
    await expect(lock(client, "/lock", options)).rejects.toMatchObject({ code: "E_LOST" });
    expect(await collect(client.keys.list("/lock"))).toEqual([]);
  });
});
