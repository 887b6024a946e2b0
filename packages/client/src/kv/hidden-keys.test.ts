// A client whose endpoints are a current member and a 1.5 member of one cluster.

import { expect, test, vi } from "vitest";
import { ScriptedServer, collect, deadEndpoint, json } from "../../test/support/scripted-server.ts";
import type { Step } from "../../test/support/scripted-server.ts";
import { Cache, Client } from "../index.ts";

const UNKNOWN = { errorCode: 209, message: "Invalid field", cause: "unknown parameter hidden", index: 0 };

/** Starts a member at feature level 3 that holds /d/_a and /d/b. */
function startMember(version: "1.5" | "2.0"): Promise<ScriptedServer> {
  const features = ["watch", "list", ...(version === "2.0" ? ["hidden"] : [])];
  const step: Step = (response, request) => {
    const { url } = request;
    const hidden = url.includes("hidden=true");
    response.setHeader("x-etcd-cluster-id", "1").setHeader("x-etcd-index", "7");
    if (hidden && version === "1.5") return json(UNKNOWN, 400)(response, request);
    if (url.startsWith("/kv/features")) return json({ level: 3, features })(response, request);
    if (url.startsWith("/kv/watch")) return void response.write('event: progress\ndata: {"index":7}\n\n');
    if (url.startsWith("/v2"))
      return json({ action: "get", node: { key: "/d", dir: true } })(response, request);
    const keys = hidden ? ["/d/_a", "/d/b"] : ["/d/b"];
    const nodes = keys.map((key) => ({ key, value: "1", dir: false, createdIndex: 1, modifiedIndex: 1 }));
    const lines = [{ index: 7 }, ...nodes, { end: true, more: false }];
    response.end(lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
  };
  return ScriptedServer.start(step);
}

const clientOf = (...endpoints: string[]): Client => new Client({ endpoints, endpointOrder: "given" });

async function listed(client: Client): Promise<string[]> {
  return (await collect(client.keys.list("/d"))).map(({ key }) => key);
}

test("a listing prefers an endpoint that has hidden keys", async () => {
  await using old = await startMember("1.5");
  await using current = await startMember("2.0");
  await using client = clientOf(old.url, await deadEndpoint(), current.url);

  expect(await listed(client)).toEqual(["/d/_a", "/d/b"]);
});

test("a listing omits hidden keys if the other endpoints are down", async () => {
  await using old = await startMember("1.5");
  await using client = clientOf(old.url, await deadEndpoint());

  expect(await listed(client)).toEqual(["/d/b"]);
});

test("after a failover to 1.5, a cache drops hidden keys, a watch has a gap, and a write fails", async () => {
  await using old = await startMember("1.5");
  await using current = await startMember("2.0");
  await using client = clientOf(current.url, old.url);
  await client.keys.set("/d/_a", "1");
  await using cache = await Cache.open(client, "/d");
  await using events = client.watch("/d", { recursive: true, from: 8 });
  const first = events.next();
  await using unread = client.watch("/d", { recursive: true, from: 8 });
  await vi.waitFor(() => expect(current.lines.filter((line) => line.includes("/kv/watch"))).toHaveLength(2));
  expect([...cache.files.keys()]).toEqual(["/d/_a", "/d/b"]);

  await current[Symbol.asyncDispose]();

  expect((await first).value).toMatchObject({ type: "gap", from: 8 });
  expect((await unread.next()).value).toMatchObject({ type: "gap", from: 8 });
  await vi.waitFor(() => expect([...cache.files.keys()]).toEqual(["/d/b"]), { timeout: 5_000 });
  await expect(client.keys.set("/d/_a", "2")).rejects.toMatchObject({ code: "E_CONFIG" });
});
