import { getEventListeners } from "node:events";
import { describe, expect, test, vi } from "vitest";
import { Client } from "../client.ts";
import { ScriptedServer, json, silence } from "../../test/support/scripted-server.ts";
import { NO_FAULTS, FaultyNetwork, simulate } from "../../test/support/simulation.ts";
import { startTestServer } from "../testing/index.ts";
import { Cache } from "./cache.ts";

interface ScriptNode {
  readonly key: string;
  readonly value?: string;
  readonly dir?: true;
}

const at = (index: number): object => ({ modifiedIndex: index, createdIndex: index });
const file = (key: string): object => ({ key, value: "old", ...at(1) });

/** Serves a listing of `/c` followed by `events`, and returns the final contents of the cache. */
async function play(
  ...events: readonly (readonly [action: string, node: ScriptNode])[]
): Promise<Map<string, string>> {
  const nodes = [
    file("/c/a"),
    { key: "/c/d", dir: true, nodes: [file("/c/d/x"), file("/c/d/xy")], ...at(1) },
  ];
  await using server = await ScriptedServer.start(
    json({ action: "get", node: { key: "/c", dir: true, nodes, ...at(1) } }),
    ...events.map(([action, node], i) => json({ action, node: { ...node, ...at(8 + i) } })),
    () => undefined,
  );
  await using client = new Client({ endpoints: [server.url] });
  await using cache = await Cache.open(client, "/c");
  await cache.atLeast(7 + events.length);
  return new Map([...cache.files].map(([key, { value }]) => [key, value]));
}

const ALL = { "/c/a": "old", "/c/d/x": "old", "/c/d/xy": "old" };

describe("applying events", () => {
  test.each([
    ["set", { key: "/c/a", value: "new" }, { ...ALL, "/c/a": "new" }],
    ["create", { key: "/c/n", value: "new" }, { ...ALL, "/c/n": "new" }],
    ["compareAndSwap", { key: "/c/a", value: "new" }, { ...ALL, "/c/a": "new" }],
    ["delete", { key: "/c/a" }, { "/c/d/x": "old", "/c/d/xy": "old" }],
    ["expire", { key: "/c/d" }, { "/c/a": "old" }],
    ["delete", { key: "/c/d", dir: true }, { "/c/a": "old" }],
    ["update", { key: "/c/d", dir: true }, ALL],
    ["set", { key: "/c/a", dir: true }, { "/c/d/x": "old", "/c/d/xy": "old" }],
    // Deletions of an ancestor, of the root, and of a key that is a prefix of another key.
    ["delete", { key: "", dir: true }, {}],
    ["delete", { key: "/c", dir: true }, {}],
    ["delete", { key: "/c/d/x" }, { "/c/a": "old", "/c/d/xy": "old" }],
    // The event history includes hidden keys, but listings do not.
    ["set", { key: "/c/_h/a", value: "new" }, ALL],
    ["set", { key: "/cc", value: "new" }, ALL],
  ] as const)("applies %s of %j", async (action, node, expected) => {
    expect(Object.fromEntries(await play([action, node]))).toEqual(expected);
  });
});

test("caches a single file", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  server.put("/c/a", "1");
  const cache = await time.run(Cache.open(connect(), "/c/a"));
  server.put("/c/ab", "other");
  server.put("/c/a", "2");

  await time.run(cache.atLeast(server.index));

  expect([...cache.files]).toEqual([["/c/a", { value: "2", modifiedIndex: server.index }]]);
});

test("does not scan other keys when a file is deleted", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  server.put("/c/a", "1");
  server.put("/c/b", "1");
  const cache = await time.run(Cache.open(connect(), "/c"));
  using keysSpy = vi.spyOn(cache.files, "keys");

  server.remove("/c/a");
  await time.run(cache.atLeast(server.index));

  expect(keysSpy).not.toHaveBeenCalled();
  expect([cache.get("/c/a"), cache.get("/c/b")]).toEqual([null, "1"]);
});

test("removes a subdirectory without scanning other keys", async () => {
  await using server = await startTestServer();
  const { client } = server;
  await client.txn().set("/c/a/b/c", "").set("/c/a/d", "").set("/c/ab", "").commit();
  await using cache = await Cache.open(client, "/c");
  using keysSpy = vi.spyOn(cache.files, "keys");

  await cache.atLeast((await client.keys.delete("/c/a", { recursive: true })).etcdIndex);

  expect(keysSpy).not.toHaveBeenCalled();
  expect(Array.from(cache.files, ([key]) => key)).toEqual(["/c/ab"]);
});

test("atLeast rejects when its signal aborts or the cache closes", async () => {
  const { time, connect } = simulate(1, NO_FAULTS);
  const cache = await time.run(Cache.open(connect(), "/c"));
  const controller = new AbortController();

  const waiting = expect(cache.atLeast(1_000, { signal: controller.signal })).rejects.toBe("enough");
  controller.abort("enough");
  await time.run(waiting);
  const closing = expect(cache.atLeast(1_000)).rejects.toMatchObject({ name: "AbortError" });
  await time.run(cache.close());

  await time.run(closing);
  expect(cache.stopped.aborted).toBe(true);
});

test("atLeast leaves no listener on its signal", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS);
  const cache = await time.run(Cache.open(connect(), "/c"));
  const { signal } = new AbortController();

  for (let i = 0; i < 3; i++) {
    const waiting = cache.atLeast(server.index + 1, { signal });
    expect(getEventListeners(signal, "abort")).toHaveLength(1);
    server.put("/c/a", String(i));
    await time.run(waiting);
  }

  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test("fails to open if the server rejects the read", async () => {
  const refused = { errorCode: 110, message: "The request requires user authentication", index: 0 };
  await using server = await ScriptedServer.start(json(refused, 401));
  await using client = new Client({ endpoints: [server.url] });

  await expect(Cache.open(client, "/c")).rejects.toMatchObject({ errorCode: 110 });
});

test("notifies listeners of each change, including changes found after a gap", async () => {
  const { time, server, connect } = simulate(1, NO_FAULTS, { historyLimit: 2 });
  server.put("/c/a", "1");
  server.put("/c/b", "1");
  const network = new FaultyNetwork(server, time, () => 0.5, NO_FAULTS);
  const cache = await time.run(Cache.open(connect(network), "/c"));
  const seen: (readonly [string, string | null])[] = [];
  const stop = cache.onChange(({ key, file: changed }) => seen.push([key, changed?.value ?? null]));

  server.put("/c/a", "2");
  await time.run(cache.atLeast(server.index));
  server.remove("/c/a");
  await time.run(cache.atLeast(server.index));
  const live = seen.splice(0);
  network.faults = { ...NO_FAULTS, refused: 1 };
  server.remove("/c/b");
  for (const value of ["1", "2", "3", "4"]) server.put("/c/n", value);
  await time.run(time.delay(1_000));
  network.faults = NO_FAULTS;
  await time.run(cache.atLeast(server.index));
  const missed = seen.splice(0);
  stop();
  server.put("/c/n", "5");
  await time.run(cache.atLeast(server.index));

  expect(live).toEqual([
    ["/c/a", "2"],
    ["/c/a", null],
  ]);
  expect(missed).toContainEqual(["/c/n", "4"]);
  expect(missed).toContainEqual(["/c/b", null]);
  expect(seen).toEqual([]);
  await time.run(cache.close());
});

/** Responds with a listing of `/c` at `index` in which every file has a TTL. */
const kept = (index: number, ...files: readonly object[]): ReturnType<typeof json> => {
  const nodes = files.map((one) => ({ value: "up", ttl: 9, expiration: "2030-01-01T00:00:00Z", ...one }));
  return json({ action: "get", node: { key: "/c", dir: true, nodes, ...at(1) } }, 200, index);
};

test("does not notify listeners of files that were only refreshed during a gap", async () => {
  await using server = await ScriptedServer.start(
    kept(
      9,
      { key: "/c/kept", createdIndex: 5, modifiedIndex: 6 },
      { key: "/c/written", createdIndex: 5, modifiedIndex: 6 },
    ),
    json({ errorCode: 401, message: "The event in requested index is outdated and cleared", index: 99 }, 400),
    kept(
      99,
      { key: "/c/kept", createdIndex: 5, modifiedIndex: 98 },
      { key: "/c/written", createdIndex: 50, modifiedIndex: 97 },
    ),
    silence,
  );
  await using client = new Client({ endpoints: [server.url] });
  await using cache = await Cache.open(client, "/c");
  const changed: string[] = [];
  cache.onChange(({ key }) => changed.push(key));

  await cache.atLeast(99);

  expect(changed).toEqual(["/c/written"]);
});

/** Returns a listing of `/c` with one file written at index 5. */
const listing = (value: string): object => ({
  action: "get",
  node: { key: "/c", dir: true, nodes: [{ key: "/c/a", value, ...at(5) }], ...at(1) },
});

test("notifies listeners of a new value at a reused index, as after a restore", async () => {
  const cleared = {
    errorCode: 401,
    message: "The event in requested index is outdated and cleared",
    index: 6,
  };
  await using server = await ScriptedServer.start(
    json(listing("old"), 200, 9),
    json(cleared, 400),
    json(listing("new"), 200, 6),
    silence,
  );
  await using client = new Client({ endpoints: [server.url] });
  await using cache = await Cache.open(client, "/c");

  const change = await new Promise((resolve) => void cache.onChange(resolve));

  expect(change).toEqual({ key: "/c/a", file: { value: "new", modifiedIndex: 5 } });
});
