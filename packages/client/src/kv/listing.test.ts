import { describe, expect, it } from "vitest";
import { Client } from "../client.ts";
import { Queue } from "../recipes/queue/queue.ts";
import { ScriptedServer, collect, text } from "../../test/support/scripted-server.ts";
import { startTestServer } from "../testing/index.ts";

describe("Keys.list", () => {
  it("lists consistent pages under a prefix", async () => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], prefix: "/a b" });
    for (const key of ["/d/c", "/d/a", "/d/b&/x"]) await client.keys.set(key, key);

    const first = client.keys.list("/d", { recursive: true, limit: 2 });
    expect(await collect(first)).toMatchObject([
      { key: "/d/a", value: "/d/a" },
      { key: "/d/b&", dir: true, value: null },
    ]);
    expect(first.more).toBe(true);
    const second = client.keys.list("/d", {
      recursive: true,
      after: "/d/b&",
      unchangedSince: first.index,
      values: false,
    });
    expect(await collect(second)).toMatchObject([{ key: "/d/b&/x", value: null }, { key: "/d/c" }]);
    expect(second.more).toBe(false);

    await client.keys.set("/d/c", "changed");
    await expect(collect(second)).rejects.toMatchObject({ errorCode: 603 });
    await expect(collect(client.keys.list("/none"))).rejects.toMatchObject({ errorCode: 100, key: "/none" });
  });

  it("rejects a listing without its last line", async () => {
    await using server = await ScriptedServer.start(text('{"index":9}\n{"key":"/a","value":"1"}\n'));
    await using client = new Client({ endpoints: [server.url] });
    await expect(collect(client.keys.list("/"))).rejects.toMatchObject({ code: "E_CONNECTION" });
  });
});

describe("Queue.take with listings", () => {
  it("skips more than a page of claimed items without reading the whole queue", async () => {
    await using server = await startTestServer();
    const paths: string[] = [];
    await using client = new Client({ endpoints: [server.url], onRequest: ({ path }) => paths.push(path) });
    const queue = new Queue(client, "/q", { ttl: 60 });
    for (let i = 0; i < 80; i++) {
      const index = await queue.put(`item ${i}`);
      if (i < 40) await client.keys.set(`/q/claims/${String(index).padStart(20, "0")}`, "other");
    }
    await using item = await queue.take();
    expect(item.value).toBe("item 40");
    expect(paths.filter((path) => path.includes("recursive=true") && !path.includes("limit="))).toEqual([]);
  });

  it("delivers each item once to competing consumers, and wakes one for a returned item", async () => {
    await using server = await startTestServer();
    const open = (): Queue => new Queue(server.client, "/q", { ttl: 60 });
    const taking = Promise.all([open().take(), open().take(), open().take()]);
    for (const value of "abc") await open().put(value);
    const items = await taking;
    expect(items.map(({ value }) => value).toSorted()).toEqual(["a", "b", "c"]);
    const waiting = open().take();
    await items[0].done();
    await items[1].close();
    expect((await waiting).value).toBe(items[1].value);
  });

  it("needs four requests to put, take and complete an item", async () => {
    await using server = await startTestServer();
    const paths: string[] = [];
    await using client = new Client({ endpoints: [server.url], onRequest: ({ path }) => paths.push(path) });
    const queue = new Queue(client, "/q", { ttl: 600 });
    await queue.put("a");
    const item = await queue.take();
    await item.done();
    await item.close();
    expect(paths.filter((path) => path !== "/kv/features")).toHaveLength(4);
    for (const key of ["/q/items", "/q/claims"]) expect(await collect(client.keys.list(key))).toEqual([]);
  });

  it("takes an imported item first although its key is on a later page", async () => {
    await using server = await startTestServer();
    const queue = new Queue(server.client, "/q", { ttl: 60 });
    await server.client.keys.set("/q/items/00000000000000900000", "imported");
    for (let i = 0; i < 70; i++) await queue.put("local");
    await using item = await queue.take();
    expect(item.value).toBe("imported");
  });
});
