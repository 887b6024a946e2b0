import { expect, test } from "vitest";
import { z } from "zod";
import { Client, TypedKey } from "./index.ts";
import { startTestServer } from "./testing/index.ts";

const URL_TEXT = "http://127.0.0.1:1";
const E_CONFIG = expect.objectContaining({ code: "E_CONFIG" });

test("rejects a misplaced address unless it is the default", () => {
  for (const options of [
    URL_TEXT,
    [URL_TEXT],
    new URL(URL_TEXT),
    { endpoint: URL_TEXT },
    { endpoints: URL_TEXT },
    { port: 1 },
  ])
    expect(() => new Client(options as never)).toThrow(E_CONFIG);
  for (const options of ["http://localhost:2379", { endpoints: undefined }, { name: "shop" }])
    expect(new Client(options as never).endpoints).toEqual(["http://127.0.0.1:2379"]);
});

test("every write attaches its lease and keeps its conditions", async () => {
  await using server = await startTestServer();
  await using client = new Client({ endpoints: [server.url], prefix: "/app" });
  const { keys } = client;
  const lease = await client.lease({ ttl: 600 });
  const { node } = await keys.create("/d/a", "1", { lease });
  expect((await keys.get("/d/a")).node).toEqual(node);
  await expect(keys.create("/d/a", "2", { lease })).rejects.toMatchObject({ errorCode: 105 });
  await expect(keys.update("/d/b", "2", { lease })).rejects.toMatchObject({ errorCode: 100 });
  await expect(keys.set("/d/a", "2", { lease, prevValue: "0" })).rejects.toMatchObject({ errorCode: 101 });
  await expect(keys.set("/d/c", "", { lease, dir: true })).rejects.toEqual(E_CONFIG);
  await expect(keys.set("/d/c", "", { lease: Promise.resolve(lease) as never })).rejects.toEqual(E_CONFIG);
  expect(await keys.set("/d/a", "2", { lease, prevIndex: node.modifiedIndex })).toMatchObject({
    prevNode: node,
  });
  await keys.createInOrder("/d", "3", { lease: lease.id });
  await new TypedKey(client, "/d/typed", z.number()).set(4, { lease });
  expect((await keys.get("/d")).node.nodes).toHaveLength(3);

  await lease.revoke();

  expect((await keys.get("/d")).node.nodes ?? []).toEqual([]);
});

test.for([
  [undefined, undefined, [false, false, false]],
  ["linearizable", undefined, [false, false, false]],
  ["linearizable", true, [true, true, true]],
  ["stale", undefined, [true, true, true]],
  ["stale", false, [false, false, false]],
] as const)("reads with consistency %s and stale %s", async ([consistency, stale, expected]) => {
  await using server = await startTestServer();
  const paths: string[] = [];
  await using client = new Client({
    endpoints: [server.url],
    consistency,
    onRequest: ({ path }) => paths.push(path),
  });
  await client.keys.find("/a", { stale });
  await client.keys.getMany(["/a"], { stale });
  await client.keys.list("/", { stale })[Symbol.asyncIterator]().next();
  expect(paths.map((path) => path === "/v2/keys/a" || path.includes("stale=true"))).toEqual(expected);
  await expect(client.keys.get("/a", { stale: true, quorum: true })).rejects.toEqual(E_CONFIG);
});

test("a transaction checks typed nodes and validates typed writes", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const color = new TypedKey(client, "/color", z.string());
  const txn = client
    .txn()
    .check(await color.set("blue"))
    .set(color, "green");
  expect([(await txn.commit()).ok, (await txn.commit()).ok]).toEqual([true, false]);
  // @ts-expect-error -- the schema takes a string
  const invalid = client.txn().set(color, 1);
  await expect(invalid.commit()).rejects.toMatchObject({ code: "E_INVALID_VALUE" });
  expect((await color.get()).value).toBe("green");
});

test("reads the bytes that were written", async () => {
  await using server = await startTestServer();
  const { keys } = server.client;
  const bytes = Uint8Array.from({ length: 256 }, (_, i) => 255 - i);
  await keys.set("/d/a", bytes);
  expect([await keys.getBytes("/d/a"), await keys.getBytes("/d/b")]).toEqual([bytes, null]);
  await expect(keys.getBytes("/d")).rejects.toThrow("directory");
});

test("prints the server's cause and leaves the message unchanged", async () => {
  await using server = await startTestServer();
  await server.client.keys.set("/a", "1");
  const error = await server.client.keys.set("/a", "3", { prevValue: "2" }).then(
    () => null,
    (cause: Error) => cause,
  );
  expect(error).toMatchObject({ message: "Compare failed", stack: expect.stringContaining("[2 != 1]") });
  expect(String(error)).toBe("EtcdError: Compare failed ([2 != 1]) (/a)");
});
