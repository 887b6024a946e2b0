import type { Client, Node } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { expect, test, vi } from "vitest";
import { readDirectories } from "./read-directories.ts";

type Listing = ReturnType<Client["keys"]["list"]>;

/** Reads a listing immediately, so that it yields the same nodes later. */
async function listNow(listing: Listing): Promise<Listing> {
  const nodes: Node[] = [];
  for await (const node of listing) nodes.push(node);
  listing[Symbol.asyncIterator] = async function* () {
    yield* nodes;
  };
  return listing;
}

test("reads again if a transaction commits between the reads of two directories", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const write = (value: string): Promise<unknown> =>
    client.txn().set("/a/k", value).set("/b/k", value).commit();
  await write("old");
  const early = await listNow(client.keys.list("/a"));
  vi.spyOn(client.keys, "list").mockReturnValueOnce(early);
  await write("new");

  const states = await readDirectories({ client, signal: undefined }, ["/a/", "/b/"]);

  expect(states.map(({ files }) => files.get("/k"))).toStrictEqual(["new", "new"]);
});

test("reads again if a transaction changes a hidden key between its read and the directory's", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const write = (value: string): Promise<unknown> =>
    client.txn().set("/a/user", value).set("/a/_password", value).commit();
  await write("old");
  const list = client.keys.list.bind(client.keys);
  const early = [await listNow(list("/a/_password"))];
  vi.spyOn(client.keys, "list").mockImplementation(
    (key, options) => (key === "/a/_password" ? early.pop() : undefined) ?? list(key, options),
  );
  await write("new");

  const [state] = await readDirectories({ client, signal: undefined }, ["/a/"], ["/_password"]);

  expect([early, Object.fromEntries(state?.files ?? [])]).toStrictEqual([
    [],
    { "/user": "new", "/_password": "new" },
  ]);
});
