import type { Node } from "@kv/client";
import { startTestServer } from "@kv/client/testing";
import { expect, test, vi } from "vitest";
import { readDirectories } from "./read-directories.ts";

test("reads again if a transaction commits between the reads of two directories", async () => {
  await using server = await startTestServer();
  const { client } = server;
  const write = (value: string): Promise<unknown> =>
    client.txn().set("/a/k", value).set("/b/k", value).commit();
  await write("old");
  const early = client.keys.list("/a");
  const nodes: Node[] = [];
  for await (const node of early) nodes.push(node);
  early[Symbol.asyncIterator] = async function* () {
    yield* nodes;
  };
  vi.spyOn(client.keys, "list").mockReturnValueOnce(early);
  await write("new");

  const states = await readDirectories({ client, signal: undefined }, ["/a/", "/b/"]);

  expect(states.map(({ files }) => files.get("/k"))).toStrictEqual(["new", "new"]);
});
