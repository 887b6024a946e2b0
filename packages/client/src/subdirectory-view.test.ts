import * as fc from "fast-check";
import { expect, test } from "vitest";
import * as z from "zod";
import { Client, ClientError, lock, TypedKey } from "./index.ts";
import { startTestServer } from "./testing/index.ts";

test("a view reads, writes and watches below its path", async () => {
  await using server = await startTestServer();
  await using client = new Client({ endpoints: [server.url], prefix: "/app" });
  const view = client.at("/tenants").at("ann");
  const changes = view.changes("/plan");

  expect((await view.keys.set("/plan", "free")).node.key).toBe("/plan");

  expect((await server.client.keys.get("/app/tenants/ann/plan")).node.value).toBe("free");
  expect((await changes.next()).value).toMatchObject({ events: [{ node: { key: "/plan" } }] });
});

test("closing a view leaves its parent open, and closing the parent closes the view", async () => {
  await using server = await startTestServer();
  const view = server.client.at("/a");

  await view.close();
  await server.client.keys.set("/b", "1");
  await server.client.close();

  await expect(view.keys.find("/b")).rejects.toMatchObject({ code: "E_CLOSED" });
});

test("a view keeps its parent's consistency", async () => {
  await using server = await startTestServer();
  const paths: string[] = [];
  const onRequest = ({ path }: { path: string }): void => void paths.push(path);
  await using client = new Client({ endpoints: [server.url], consistency: "stale", onRequest });

  await client.at("/a").keys.find("/b");

  expect(paths).toEqual(["/v2/keys/a/b"]);
});

test.each(["", "/", "/tenants/", "/a//b", "/a/..", "."])("rejects the path %j", (path) => {
  expect(() => new Client().at(path)).toThrow(expect.objectContaining({ code: "E_CONFIG" }));
});

test("no name reaches a key outside the view", async () => {
  await using server = await startTestServer();
  const view = server.client.at("/a/b");
  await view.keys.set("/first", "1");
  const unit = fc.constantFrom("/", ".", "..", "%2e", "%2F", "\\", "?", "#", "c", "\0");

  await fc.assert(
    fc.property(fc.string({ unit, maxLength: 6 }), async (name) => {
      const writes = [async () => view.keys.set(name, "1"), async () => view.txn().set(name, "1").commit()];
      await Promise.allSettled(writes.map((write) => write()));
      const { node } = await server.client.keys.get("/", { recursive: true });
      expect(node.nodes).toMatchObject([{ key: "/a", nodes: [{ key: "/a/b" }] }]);
    }),
  );
  await expect(view.keys.find("../c")).rejects.toBeInstanceOf(ClientError);
});

test("a view's lock fences its parent's transaction, and the parent finishes the lock's cleanup", async () => {
  await using server = await startTestServer();
  const client = new Client({ endpoints: [server.url] });
  const held = await lock(client.at("/a"), "/lock");

  expect((await client.txn().check(held.check).set("/b", "1").commit()).ok).toBe(true);
  await held.release();
  await client.close();

  expect(await server.client.keys.find("/a/lock")).toBeNull();
});

test("a view's typed key addresses its own key in its parent's transaction", async () => {
  await using server = await startTestServer();
  const seats = new TypedKey(server.client.at("/ann"), "/seats", z.int());

  await server.client.txn().set(seats, 3).commit();

  expect((await server.client.keys.get("/ann/seats")).node.value).toBe("3");
});
