import { describe, expect, it } from "vitest";
import { Client } from "../client.ts";
import { Cache } from "../recipes/cache.ts";
import { ScriptedServer, instantClock, json, setEvent, text } from "../../test/support/scripted-server.ts";
import type { Step } from "../../test/support/scripted-server.ts";
import { startTestServer } from "../testing/index.ts";

type Frame = readonly [event: string, data: unknown];

/** Responds with a stream that was opened at `index`, and then ends it or leaves it open. */
function stream(index: number, frames: readonly Frame[], ending: "end" | "open" = "end"): Step {
  return (response) => {
    response.writeHead(200, { "x-etcd-index": String(index) }).flushHeaders();
    for (const [event, data] of frames) response.write(`event: ${event}\ndata: ${JSON.stringify(data)}\n\n`);
    if (ending === "end") response.end();
  };
}

const polled = (index: number): Step => json(setEvent("/a", "v", index), 200, index);
const changed = (index: number): Frame => ["changes", { index, events: [setEvent("/a", "v", index)] }];

/** Adds the header by which the client recognizes a cluster member. */
function member(step: Step, clusterId = "1"): Step {
  return (response, request) => step(response.setHeader("x-etcd-cluster-id", clusterId), request);
}

function withLogId(step: Step, logId = "1"): Step {
  return member((response, request) => step(response.setHeader("x-kv-log-id", logId), request));
}

async function take<T>(items: AsyncIterable<T>, count: number): Promise<T[]> {
  const taken: T[] = [];
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

describe("Client.changes", () => {
  it("yields the matching writes of a transaction as one group", async () => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], prefix: "/app" });
    const { writes, index } = await client.txn().set("/a/1", "x").set("/other", "y").set("/b", "z").commit();
    await client.keys.delete("/b");
    const groups = client.changes(["/a", "/b"], { recursive: true, from: writes[0]!.modifiedIndex! });
    expect(await take(groups, 2)).toMatchObject([
      { index, events: [{ node: { key: "/a/1", value: "x" } }, { node: { key: "/b" } }] },
      { index: index + 1, events: [{ action: "delete", prevNode: { key: "/b", value: "z" } }] },
    ]);
  });

  it("resumes after the last progress, gap or group, on another member after `closed`", async () => {
    await using first = await ScriptedServer.start(
      stream(7, []),
      stream(
        900,
        [
          ["progress", { index: 900 }],
          ["closed", { reason: "no-leader" }],
        ],
        "open",
      ),
    );
    await using second = await ScriptedServer.start(
      stream(999, [["gap", { from: 901, through: 950 }]]),
      stream(999, [changed(960), ["future", {}]]),
      stream(999, [changed(970)]),
    );
    const endpoints = [first.url, second.url];
    await using client = new Client({ endpoints, endpointOrder: "given", clock: instantClock(900) });
    expect(await take(client.changes("/a"), 3)).toMatchObject([
      { type: "gap", from: 901, through: 950, error: { errorCode: 401 } },
      { index: 960 },
      { index: 970 },
    ]);
    const starts = [...first.lines, ...second.lines].map((line) => /from=(\d+)/.exec(line)?.[1]);
    expect(starts).toEqual([undefined, "8", "901", "951", "961"]);
  });

  it("yields a gap if the cluster is below an index that was seen", async () => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], clock: instantClock(1_001) });
    const { etcdIndex } = await client.keys.set("/a", "restored");
    const groups = client.changes("/a", { from: 5_000, seen: true });
    expect((await groups.next()).value).toMatchObject({ type: "gap", from: 1, through: etcdIndex });
    await client.keys.set("/a", "next");
    expect(await take(groups, 1)).toMatchObject([{ index: etcdIndex + 1 }]);
  });

  it("closes the connection while the consumer holds a group, and loses nothing", async () => {
    const closed = Promise.withResolvers<void>();
    await using server = await ScriptedServer.start(
      (response, request) => {
        response.on("close", closed.resolve);
        stream(9, [changed(8)], "open")(response, request);
      },
      stream(9, [changed(9)]),
    );
    await using client = new Client({ endpoints: [server.url], clock: instantClock(1_001) });
    const groups = client.changes("/a", { from: 8, reconnectLimit: 0 });
    await groups.next();
    await closed.promise;
    expect(await take(groups, 1)).toMatchObject([{ index: 9 }]);
    expect(server.lines[1]).toContain("from=9");
  });

  it("throws error 605 on etcd", async () => {
    await using server = await ScriptedServer.start(text("404 page not found", 404));
    await using client = new Client({ endpoints: [server.url] });
    await expect(client.changes("/a").next()).rejects.toMatchObject({ errorCode: 605 });
  });
});

describe("Client.watch on streams", () => {
  it("yields the same events as long polls", async () => {
    await using server = await startTestServer();
    const paths: string[] = [];
    await using client = new Client({ endpoints: [server.url], onRequest: ({ path }) => paths.push(path) });
    await using lease = await client.lease({ ttl: 60 });
    const from = (await client.keys.set("/w/a/file", Buffer.from("ffe28241", "hex"))).etcdIndex;
    await client.keys.compareAndSwap("/w/a/file", "line\n\ndata: x", { prevIndex: from });
    await client.keys.mkdir("/w/a/dir", { ttl: 1 });
    await client.txn().set("/w/a/leased", "1", { lease }).append("/w/a/q", "2").commit();
    await client.keys.set("/w/b", "unrelated");
    await server.advance(2_000);
    await client.keys.delete("/w", { recursive: true });

    const options = { recursive: true, preserveBytes: false, from };
    const streamed = await take(client.watch("/w/a", options), 7);
    expect(paths.filter((path) => /watch|wait/.test(path))).toEqual([expect.stringMatching(/^\/kv\/watch/)]);
    expect(streamed).toEqual(await take(client.watch("/w/a", { ...options, stream: false }), 7));
  });

  it("switches a pending long poll to a stream, from the index at which the poll began", async () => {
    const offered = json({ level: 0, features: ["watch"] });
    await using server = await ScriptedServer.start(
      member(stream(7, [], "open")),
      offered,
      stream(9, [changed(8)]),
    );
    await using client = new Client({ endpoints: [server.url] });
    expect(await take(client.watch("/a", { startsWhenRead: true }), 1)).toMatchObject([
      { node: { modifiedIndex: 8 } },
    ]);
    expect(server.lines).toEqual([
      "GET /v2/keys/a?wait=true",
      "GET /kv/features",
      "GET /kv/watch?key=%2Fa&from=8&recursive=false",
    ]);
  });

  it.each([
    ["an older member", text("404 page not found", 404)],
    ["a proxy that blocks streams", text("Bad Gateway", 502)],
    ["a member without a leader", stream(7, [["closed", { reason: "no-leader" }]])],
  ])("falls back to long polls on %s", async (_name, step) => {
    const offered = member(json({ level: 0, features: ["watch"] }));
    await using server = await ScriptedServer.start(offered, offered, step, json(setEvent("/a", "v", 8)));
    await using client = new Client({ endpoints: [server.url] });
    await client.features();
    expect(await take(client.watch("/a", { from: 8, reconnectLimit: 0 }), 1)).toMatchObject([
      { type: "event" },
    ]);
    expect(server.lines.slice(2)).toEqual([
      expect.stringContaining("/kv/watch"),
      "GET /v2/keys/a?wait=true&waitIndex=8",
    ]);
  });

  it("resumes without a gap from an index that has left the v2 history", async () => {
    await using server = await startTestServer();
    const from = (await server.client.keys.set("/a", "first")).etcdIndex;
    for (let round = 0; round < 9; round++) {
      const txn = server.client.txn();
      for (let i = 0; i < 128; i++) txn.set(`/other/${i}`, "");
      await txn.commit();
    }
    await using client = new Client({ endpoints: [server.url] });
    expect(await take(client.watch("/a", { from, stream: false }), 1)).toMatchObject([{ type: "gap" }]);
    await using fresh = new Client({ endpoints: [server.url] });
    expect(await take(fresh.watch("/a", { from }), 1)).toMatchObject([{ node: { value: "first" } }]);
  });

  it("never shows half a transaction in a Cache", async () => {
    await using server = await startTestServer();
    await using cache = await Cache.open(server.client, "/pair");
    const seen = new Set<string>();
    cache.onChange(() => seen.add(`${cache.get("/pair/a")}${cache.get("/pair/b")}`));
    for (const value of ["1", "2"]) {
      const { index } = await server.client.txn().set("/pair/a", value).set("/pair/b", value).commit();
      await cache.atLeast(index);
    }
    expect([...seen]).toEqual(["11", "22"]);
  });
});

describe.each([
  ["cluster ID", member],
  ["log ID", withLogId],
])("after a change of the %s", (_, inCluster) => {
  const expected = [{}, { type: "gap", from: 1, through: 50, error: { errorCode: 401 } }, {}];

  it.for<[string, Frame[]]>([
    ["an event", [changed(9)]],
    ["nothing", []],
  ])("a stream that receives %s yields a gap", async ([, frames]) => {
    await using server = await ScriptedServer.start(
      inCluster(stream(7, [changed(8)])),
      inCluster(stream(50, frames, "open"), "2"),
      inCluster(stream(50, [changed(51)]), "2"),
    );
    await using client = new Client({ endpoints: [server.url], clock: instantClock(900) });
    expect(await take(client.changes("/a", { from: 8 }), 3)).toMatchObject(expected);
    expect(server.lines.at(-1)).toContain("from=51");
  });

  it.for<[string, Step]>([
    ["an event", json(setEvent("/a", "v", 9), 200, 50)],
    ["nothing", stream(50, [], "open")],
    ["error 401", json({ errorCode: 401, message: "cleared", cause: "[20/9]", index: 50 }, 400, 50)],
  ])("a long poll that receives %s yields a gap", async ([, step]) => {
    await using server = await ScriptedServer.start(
      inCluster(polled(8)),
      inCluster(step, "2"),
      inCluster(polled(51), "2"),
    );
    await using client = new Client({ endpoints: [server.url] });
    expect(await take(client.watch("/a", { from: 8, stream: false }), 3)).toMatchObject(expected);
    expect(server.lines.at(-1)).toContain("waitIndex=51");
  });

  it("follow reads again, even if another request reached the new cluster before its watch", async () => {
    await using server = await ScriptedServer.start(inCluster(polled(8)), inCluster(polled(50), "2"));
    await using client = new Client({ endpoints: [server.url] });
    const following = client.follow("/a");
    await following.next();
    await client.keys.get("/a");
    expect(await take(following, 1)).toMatchObject([{ type: "state", etcdIndex: 50 }]);
  });
});

it("a stream remembers the log ID while it is on a member that sends none", async () => {
  await using server = await ScriptedServer.start(
    member(stream(7, [changed(8)])),
    withLogId(stream(8, [changed(9)])),
    member(stream(9, [changed(10)])),
    withLogId(stream(50, [changed(11)]), "2"),
  );
  await using client = new Client({ endpoints: [server.url], clock: instantClock(900) });
  expect(await take(client.changes("/a", { from: 8 }), 4)).toMatchObject([
    { index: 8 },
    { index: 9 },
    { index: 10 },
    { type: "gap" },
  ]);
});
