import { expect, test, vi } from "vitest";
import { z } from "zod";
import { Cache, Client, TypedDirectory, TypedKey } from "../index.ts";
import type { CacheChange } from "../index.ts";
import {
  ScriptedServer,
  cut,
  instantClock,
  json,
  setEvent,
  text,
} from "../../test/support/scripted-server.ts";
import type { Step } from "../../test/support/scripted-server.ts";
import { startTestServer } from "../testing/index.ts";

const until = (assertion: () => void): Promise<void> =>
  vi.waitFor(assertion, { timeout: 20_000, interval: 5 });

/** Responds as a member whose keys /d/a and /d/b both hold `index`. */
function pair(index: number): Step {
  const nodes = ["/d/a", "/d/b"].map((key) => ({ key, value: String(index), modifiedIndex: index }));
  const step = json({ action: "get", node: { key: "/d", dir: true, nodes } }, 200, index);
  return (response, request) => step(response.setHeader("x-etcd-cluster-id", "1"), request);
}

function stream(event: string, data: object): Step {
  return (response) => void response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
}

function lines(...keys: string[]): Step {
  const nodes = keys.map((key) => ({ key, value: "1", modifiedIndex: 7 }));
  const body = [{ index: 7 }, ...nodes, { end: true, more: false }];
  return text(body.map((line) => `${JSON.stringify(line)}\n`).join(""));
}

const LEVEL_3 = json({ level: 3, features: ["watch"] });
const BAD_GATEWAY = text("Bad Gateway", 502);

/** Starts a server whose views read their states through the v2 API. */
async function startWithoutListings(...steps: readonly Step[]): Promise<ScriptedServer> {
  const server = await ScriptedServer.start(...steps);
  server.routes.set("/kv/list", text("Forbidden", 403));
  return server;
}

const written = (value: number): object[] => ["/d/a", "/d/b"].map((key) => ({ type: "value", key, value }));

test("views show only the net effect of a transaction that replaces a directory", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/d/a", "1").set("/d/old", "1").commit();
  const maps: ReadonlyMap<string, number>[] = [];
  const values: number[] = [];
  const changes: CacheChange[] = [];
  const deltas: unknown[] = [];
  await using directory = await new TypedDirectory(client, "/d", z.number()).live({
    onChange: (map) => maps.push(map),
    onDelta: (delta) => deltas.push(new Set(delta)),
  });
  await using key = await new TypedKey(client, "/d/a", z.number().default(0)).live({
    onChange: (value) => values.push(value),
  });
  await using cache = await Cache.open(client, "/d");
  cache.onChange((change) => changes.push(change));
  const held = directory.value;

  for (const value of ["2", "3"]) {
    const txn = client.txn().delete("/d", { recursive: true }).set("/d/a", value).set("/d/b", value);
    await cache.atLeast((await txn.set("/elsewhere", "").commit()).index);
  }

  await until(() => expect([key.value, ...held.values()]).toEqual([3, 3, 3]));
  expect(maps.map((map) => [...map.values()].join())).toEqual(["2,2", "3,3"]);
  expect(values).toEqual([2, 3]);
  expect(deltas).toEqual([new Set([{ type: "deleted", key: "/d/old" }, ...written(2)]), new Set(written(3))]);
  expect(changes.filter(({ file }) => file === null)).toEqual([{ key: "/d/old", file: null }]);
});

test("a live key reports a directory instead of using its default", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const key = new TypedKey(client, "/a", z.number().default(0));
  await key.set(1);
  const onError = vi.fn();
  await using live = await key.live({ onError });

  await client.keys.setDir("/a");
  await until(() => expect(onError).toHaveBeenCalledOnce());
  expect(live.value).toBe(1);
  await expect(key.live()).rejects.toThrow("the key is a directory");
  await client.keys.delete("/a", { dir: true });
  await until(() => expect(live.value).toBe(0));
});

test("a cache reports outages, also at start, and never polls during them", async () => {
  const outage = [stream("closed", { reason: "no-leader" }), BAD_GATEWAY];
  await using server = await startWithoutListings(
    cut,
    pair(7),
    LEVEL_3,
    ...outage,
    stream("progress", { index: 20 }),
  );
  await using client = new Client({ endpoints: [server.url], rounds: 1, clock: instantClock(900) });
  const statuses: string[] = [];
  const cache = await Cache.open(client, "/d", { onStatus: ({ type }) => statuses.push(type) });

  await cache.atLeast(20);

  expect(cache.connected).toBe(true);
  await cache.close();
  expect(cache.connected).toBe(false);
  expect(statuses).toEqual(["disconnected", "connected", "disconnected", "connected"]);
  expect(server.lines.join()).not.toContain("wait=true");
});

test("a cache does not poll during an outage if its stream has delivered only a comment", async () => {
  const outage = [BAD_GATEWAY, stream("progress", { index: 20 })];
  await using server = await startWithoutListings(pair(7), LEVEL_3, text(": waiting\n\n", 200), ...outage);
  await using client = new Client({ endpoints: [server.url], rounds: 1, clock: instantClock(900) });
  await using cache = await Cache.open(client, "/d");

  await cache.atLeast(20);

  expect(server.lines.join()).not.toContain("wait=true");
});

test.for<[string, Step[]]>([
  ["a proxy blocks streams", [LEVEL_3, BAD_GATEWAY]],
  ["a proxy denies feature detection", [text("Forbidden", 403)]],
  ["feature detection fails", [BAD_GATEWAY]],
])("a cache reads again instead of applying a polled event if %s", async ([, steps]) => {
  await using server = await startWithoutListings(
    pair(7),
    ...steps,
    json(setEvent("/d/a", "9", 8)),
    pair(9),
    () => undefined,
  );
  await using client = new Client({ endpoints: [server.url] });
  const statuses: string[] = [];
  await using cache = await Cache.open(client, "/d", { onStatus: ({ type }) => statuses.push(type) });

  await cache.atLeast(8);

  expect([cache.get("/d/a"), cache.get("/d/b")]).toEqual(["9", "9"]);
  expect(statuses.slice(-2)).toEqual(["gap", "connected"]);
});

test.for<[string, Step[], string[]]>([
  ["has missed a change", [], ["connected", "gap", "connected"]],
  ["is cut off", [BAD_GATEWAY], ["connected", "disconnected", "gap", "connected"]],
])("a cache whose long poll stays silent finds out that it %s", async ([, outage, expected]) => {
  const timers = new Set<() => void>();
  const instant = instantClock(900);
  const after = (delayMs: number, callback: () => void): (() => void) => {
    if (delayMs <= 100 && server.lines.length > 3) return instant.after(delayMs, callback);
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  const silentPoll: Step = () => new Set(timers).forEach((fire) => fire());
  await using server: ScriptedServer = await startWithoutListings(
    pair(7),
    text("Forbidden", 403),
    silentPoll,
    ...outage,
    pair(9),
    () => undefined,
  );
  await using client = new Client({ endpoints: [server.url], timeoutMs: 0, rounds: 1, clock: { after } });
  const statuses: string[] = [];
  await using cache = await Cache.open(client, "/d", { onStatus: ({ type }) => statuses.push(type) });

  await cache.atLeast(9);

  expect(statuses).toEqual(expected);
});

test("a cache preserves bytes in its first read and in events", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/d/\udcfe/a", "\udcff").set("/d/text", "\ufffd").set("/d/_hidden", "1").commit();
  await using cache = await Cache.open(client, "/d");

  await cache.atLeast((await client.keys.set("/d/b", Uint8Array.of(0x80))).etcdIndex);

  const values = Object.fromEntries([...cache.files].map(([key, { value }]) => [key, value]));
  expect(values).toEqual({
    "/d/\udcfe/a": "\udcff",
    "/d/text": "\ufffd",
    "/d/_hidden": "1",
    "/d/b": "\udc80",
  });
  const { value: state } = await client.follow("/d/b").next();
  expect(state.node).toMatchObject({ dir: false, value: "\udc80" });
});

test("a cache can start stale, and catches up when a quorum responds", async () => {
  const quorum = Promise.withResolvers<void>();
  const delayed: Step = (...args) => void quorum.promise.then(() => pair(9)(...args));
  await using server = await startWithoutListings(BAD_GATEWAY, pair(7), LEVEL_3, delayed, () => undefined);
  await using client = new Client({ endpoints: [server.url], rounds: 1, clock: instantClock(900) });
  await using cache = await Cache.open(client, "/d", { allowStaleStart: true, onStatus: vi.fn() });
  expect([cache.get("/d/a"), cache.stale, cache.connected]).toEqual(["7", true, false]);

  quorum.resolve();
  await cache.atLeast(9);

  expect([cache.get("/d/a"), cache.stale, cache.connected]).toEqual(["9", false, true]);
  expect(
    server.lines.filter((line) => line.includes("/v2/keys")).map((line) => line.includes("quorum")),
  ).toEqual([true, false, true]);
});

test("a cache starts if a proxy has no backend for /kv/", async () => {
  await using server = await ScriptedServer.start(pair(7), pair(8), () => undefined);
  server.routes.set("/kv/", BAD_GATEWAY);
  await using client = new Client({ endpoints: [server.url], rounds: 1 });

  await using cache = await Cache.open(client, "/d");

  expect(cache.get("/d/a")).toBe("8");
});

test("a cache reads again when it moves from a 1.5 member to one that lists hidden keys", async () => {
  const unknown = json(
    { errorCode: 209, message: "Invalid field", cause: "unknown parameter hidden", index: 0 },
    400,
  );
  const old = [
    pair(7),
    LEVEL_3,
    unknown,
    lines("/d/a"),
    unknown,
    text('event: progress\ndata: {"index":7}\n\n'),
  ];
  const current = [
    stream("progress", { index: 7 }),
    lines("/d/_b", "/d/a"),
    pair(7),
    stream("progress", { index: 8 }),
  ];
  await using server = await ScriptedServer.start(...old, ...current);
  await using client = new Client({ endpoints: [server.url], rounds: 1, clock: instantClock(900) });
  await using cache = await Cache.open(client, "/d");
  expect([...cache.files.keys()]).toEqual(["/d/a"]);

  await cache.atLeast(8);

  expect([...cache.files.keys()]).toEqual(["/d/a", "/d/_b"]);
});
