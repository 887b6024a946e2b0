// Checks that overlapping refreshes, which compare the key's index, do not conflict.

import { expect, test } from "vitest";
import { Client } from "../client.ts";
import { pause } from "../runtime/clock.ts";
import type { Transport } from "../index.ts";
import { SimulatedTime, seededRandom } from "../../test/support/simulation.ts";
import { keyHeartbeat } from "./heartbeat.ts";

const TTL_MS = 3_000;

/**
 * Keeps a key alive for ten TTLs, or until its loss. The members apply each request immediately.
 * `delayOf` gets the number of a refresh, or 0 for a probe, and returns the delay of its response.
 */
async function keepAlive(delayOf: (refresh: number) => number, random = () => 0.5, probeAfterMs = 0) {
  const time = new SimulatedTime();
  let [index, refreshes] = [1, 0];
  const apply = (path: string): Response => {
    const prevIndex = Number(new URLSearchParams(path).get("prevIndex"));
    const mismatch = {
      errorCode: 101,
      message: "Compare failed",
      cause: `[${prevIndex} != ${index}]`,
      index,
    };
    if (prevIndex !== index) return Response.json(mismatch, { status: 412 });
    const node = { key: "/a", value: "mine", createdIndex: 1, modifiedIndex: ++index };
    return Response.json({ action: "compareAndSwap", node });
  };
  const send: Transport["send"] = async ({ method, path, signal }) => {
    const response = method === "PUT" ? apply(path.slice(path.indexOf("?"))) : Response.json({});
    await pause(time, delayOf(method === "PUT" ? ++refreshes : 0), signal);
    return { status: response.status, header: (name) => response.headers.get(name), body: response.body! };
  };
  await using client = new Client({
    endpoints: ["http://a", "http://b", "http://c"],
    transport: { send, close: () => Promise.resolve() },
    clock: { after: time.after.bind(time), monotonicMs: () => time.nowMs },
    random,
    probeAfterMs,
  });
  const lost = Promise.withResolvers<number>();
  const confirmedAtMs: number[] = [];
  const own = { key: "/a", value: "mine", modifiedIndex: 1, ttl: TTL_MS / 1_000 };
  const keeper = keyHeartbeat(client, own).start({
    onConfirmed: () => void confirmedAtMs.push(time.nowMs),
    onLost: () => lost.resolve(time.nowMs),
  });
  try {
    const lostAtMs = await time.run(Promise.race([lost.promise, time.delay(10 * TTL_MS).then(() => null)]));
    return { lostAtMs, confirmedAtMs, refreshes };
  } finally {
    keeper.stop();
  }
}

test("keeps a key if every response arrives within a third of the TTL", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = seededRandom(seed);
    const delayOf = (): number => (random() < 0.3 ? 1 : TTL_MS * (0.15 + 0.18 * random()));
    expect({ seed, ...(await keepAlive(delayOf, random)) }).toMatchObject({ seed, lostAtMs: null });
  }
});

test("keeps a key on a slow link if a response arrives after the next round has started", async () => {
  const { lostAtMs } = await keepAlive((refresh) => (refresh === 1 ? TTL_MS / 3 + 80 : TTL_MS / 4));
  expect(lostAtMs).toBeNull();
});

test.for([1, 2, 3])(
  "confirms a key through the hedge if the response to refresh %i is lost",
  async (lost) => {
    const { lostAtMs, confirmedAtMs } = await keepAlive((refresh) => (refresh === lost ? 100 * TTL_MS : 20));
    expect(lostAtMs).toBeNull();
    // The hedge finds the index, and a second request refreshes the key.
    expect(confirmedAtMs[lost - 1]).toBe(((lost - 1) * TTL_MS) / 3 + TTL_MS / 12 + 2 * 20);
  },
);

test("returns to the usual number of requests after a late response", async () => {
  const usual = await keepAlive(() => TTL_MS / 5);
  const late = await keepAlive((refresh) => (refresh === 1 ? TTL_MS / 3 + 80 : TTL_MS / 5));
  expect(late.refreshes).toBeLessThanOrEqual(usual.refreshes + 4);
});

test.for([300, 900, 1_100, 1_200])(
  "a failover search delays no refresh on a link whose responses take %i ms",
  async (delayMs) => {
    // No probe gets a response, so the search continues.
    const delayOf = (refresh: number): number => [100 * TTL_MS, 20][refresh] ?? delayMs;

    const searching = await keepAlive(delayOf, undefined, 200);

    expect(searching.confirmedAtMs).toEqual((await keepAlive(delayOf)).confirmedAtMs);
  },
);
