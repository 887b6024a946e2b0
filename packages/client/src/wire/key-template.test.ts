import { describe, expect, test } from "vitest";
import { z } from "zod";
import { Client, TypedDirectory, TypedKey, key, keyNames, lock } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const E_CONFIG = expect.objectContaining({ code: "E_CONFIG" });

describe("key", () => {
  test.for([
    ["ann@example.com", "ann@example.com"],
    ["é a_b.c", "é a_b.c"],
    ["../admin", "%2E.%2Fadmin"],
    ["_x", "%5Fx"],
    ["~value", "%7Evalue"],
    ["*", "%2A"],
    ["%2F", "%252F"],
    ["a\n\udcff\ufffd", "a%0A%uDCFF%uFFFD"],
  ] as const)("stores the name %j as %j", ([name, stored]) => {
    expect(key`/a/${name}/b`).toBe(`/a/${stored}/b`);
    expect(keyNames(`/a/${stored}/b`)).toEqual(["a", name, "b"]);
  });

  test("accepts numbers", () => {
    expect(key`/a/${0}/v${1n}.json`).toBe("/a/0/v1.json");
  });

  test.for(["", undefined, null, Number.NaN, {}])("rejects the name %s", (name) => {
    expect(() => key`/a/${name as never}`).toThrow(E_CONFIG);
  });

  test("rejects two names in one component, and a call without a template", () => {
    expect(() => key`/a/${"x"}-${"y"}`).toThrow(E_CONFIG);
    expect(() => key("/a/x" as never)).toThrow(E_CONFIG);
  });
});

describe("a name never reaches another key", () => {
  test.for(["/a/../b", "/a/.", ".."])("every call rejects %s before it sends a request", async (path) => {
    const sent: string[] = [];
    await using client = new Client({
      endpoints: ["http://127.0.0.1:1"],
      onRequest: (one) => sent.push(one.path),
    });
    const calls = [
      () => new Client({ prefix: path }),
      () => client.keys.find(path),
      () => client.keys.set(path, "1"),
      () => client.keys.delete(path),
      () => client.keys.getMany([path]),
      () => client.keys.list(path)[Symbol.asyncIterator]().next(),
      () => client.watch(path).next(),
      () => client.changes(path).next(),
      () => client.txn().set(path, "1"),
      () => client.txn().check({ key: path, exists: true }),
      () => new TypedKey(client, path, z.string()),
      () => new TypedDirectory(client, "/d", z.string()).at(path),
      () => lock(client, path, { ttl: 5 }),
    ];

    for (const call of calls) await expect((async () => call())(), String(call)).rejects.toEqual(E_CONFIG);

    expect(sent).toEqual([]);
  });

  test.for(["", "/", "/a/", "/a//b"])("a recursive delete rejects %j", async (path) => {
    await using server = await startTestServer();
    await using client = new Client({ endpoints: [server.url], prefix: "/app" });
    await client.keys.set("/a/b/c", "1");

    await expect(client.keys.delete(path, { recursive: true })).rejects.toEqual(E_CONFIG);
    expect(() => client.txn().delete(path, { recursive: true })).toThrow(E_CONFIG);

    await client.keys.delete("/a/", { recursive: true, allowTrailingSlash: true });
    expect(await client.keys.find("/a")).toBeNull();
  });

  test("a transaction checks the lock of a client with another prefix, and rejects a typed key outside its own", async () => {
    await using server = await startTestServer();
    await using other = new Client({ endpoints: [server.url], prefix: "/other" });
    const held = await lock(other, "/lock", { ttl: 60 });
    const commit = async () => (await server.client.txn().check(held.check).set("/a", "1").commit()).ok;

    expect(await commit()).toBe(true);
    await held.release();
    expect(await commit()).toBe(false);
    expect(() => other.txn().set(new TypedKey(server.client, "/a", z.int()), 1)).toThrow(E_CONFIG);
  });
});
