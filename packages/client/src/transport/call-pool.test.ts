import { expect, test } from "vitest";
import { SimulatedTime } from "../../test/support/simulation.ts";
import { Client } from "../client.ts";
import { pause } from "../runtime/clock.ts";
import { POOL_SIZE } from "./call-pool.ts";
import { markHeartbeat } from "./failover.ts";
import type { Transport } from "./transport.ts";

const BODY = new TextEncoder().encode(
  JSON.stringify({ action: "get", node: { key: "/a", value: "1", createdIndex: 1, modifiedIndex: 1 } }),
);
const header = (name: string): string | null => (name === "x-etcd-index" ? "7" : null);

/** A client of a server without write IDs, which responds to a path after `delayMsOf` it. */
function connect(delayMsOf: (path: string) => number, rounds?: number) {
  const time = new SimulatedTime();
  const paths: string[] = [];
  const inflight = { now: 0, most: 0 };
  const transport: Transport = {
    send: async ({ path, signal }) => {
      paths.push(path);
      inflight.most = Math.max(inflight.most, ++inflight.now);
      await pause(time, delayMsOf(path), signal).finally(() => inflight.now--);
      return { status: 200, header, body: ReadableStream.from([BODY]) };
    },
    close: () => Promise.resolve(),
  };
  const client = new Client({ transport, clock: time, timeoutMs: 1_000, rounds });
  const saturate = (): Promise<unknown> =>
    Promise.allSettled(Array.from({ length: POOL_SIZE }, () => client.keys.get("/hung", { timeoutMs: 0 })));
  return { client, time, paths, inflight, saturate };
}

const HUNG_MS = 600_000;
const hangsOnOneKey = (path: string): number => (path.includes("hung") ? HUNG_MS : 1);

test("calls run in order and succeed, although they wait far longer than their timeout", async () => {
  const { client, time, paths, inflight } = connect(() => 900);
  const keys = Array.from({ length: 10 * POOL_SIZE }, (_, n) => `/${n}`);

  await time.run(Promise.all(keys.map((key) => client.keys.get(key))));

  expect(inflight.most).toBe(POOL_SIZE);
  expect(paths).toEqual(keys.map((key) => `/v2/keys${key}?quorum=true`));
});

test("a write that finds no slot during an outage fails without an unknown outcome", async () => {
  const { client, time, paths, saturate } = connect(hangsOnOneKey);
  void saturate();

  await expect(time.run(client.keys.set("/a", "1"))).rejects.toMatchObject({
    code: "E_TIMEOUT",
    outcomeUnknown: false,
    isTemporary: true,
    attempts: [],
  });
  expect(paths).toHaveLength(POOL_SIZE);
  await client.close();
});

test.for([1, 2, 3])("calls that time out in %i rounds do not keep the queue waiting", async (rounds) => {
  const { client, time, paths } = connect(() => HUNG_MS, rounds);
  const calls = Array.from({ length: 10 * POOL_SIZE }, (_, n) => client.keys.get(`/${n}`));

  await time.run(Promise.allSettled(calls));

  expect(new Set(paths).size).toBeLessThanOrEqual((1 + Math.floor(3 / rounds)) * POOL_SIZE);
});

test("heartbeats and watches do not wait for a slot", async () => {
  const { client, time, saturate } = connect(hangsOnOneKey);
  void saturate();
  const { signal } = new AbortController();
  markHeartbeat(signal, { hedged: false });
  const events = client.watch("/a");

  expect((await time.run(client.keys.get("/a", { signal }))).node.value).toBe("1");
  expect((await time.run(events.next())).value?.type).toBe("event");
  await events.return();
  await client.close();
});

test("a waiting call can be cancelled, and loses no slot", async () => {
  const { client, time, paths, inflight, saturate } = connect(hangsOnOneKey);
  const hung = saturate();
  const scope = new AbortController();
  const cancelled = client.keys.get("/cancelled", { signal: scope.signal });
  const next = client.keys.get("/next", { timeoutMs: 0 });

  scope.abort(new Error("cancelled"));
  await expect(cancelled).rejects.toThrow("cancelled");
  await time.run(Promise.all([hung, next]));
  inflight.most = 0;
  await time.run(saturate());

  expect(paths.join()).not.toContain("cancelled");
  expect(inflight.most).toBe(POOL_SIZE);
});

test("closing the client rejects the waiting calls", async () => {
  const { client, saturate } = connect(hangsOnOneKey);
  void saturate();
  const waiting = client.keys.get("/a").catch((error: unknown) => error);

  await client.close();

  expect(await waiting).toMatchObject({ code: "E_CLOSED" });
});
