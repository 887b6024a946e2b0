import { expect, test } from "vitest";
import * as z from "zod";
import { ManualClock, ScriptedServer, json, setEvent, text } from "../../test/support/scripted-server.ts";
import type { Step } from "../../test/support/scripted-server.ts";
import { Client, TypedDirectory, TypedKey } from "../index.ts";
import { startTestServer } from "../testing/index.ts";

const WATCHES: Record<string, (client: Client) => AsyncGenerator<unknown, void>> = {
  watch: (client) => client.watch("/d/a"),
  "a long poll": (client) => client.watch("/d", { recursive: true, stream: false }),
  "a watch from 0": (client) => client.watch("/d/a", { from: 0 }),
  changes: (client) => client.changes(["/other", "/d/a"]),
  "a typed key's watch": (client) => new TypedKey(client, "/d/a", z.string()).watch(),
  "a typed directory's watch": (client) => new TypedDirectory(client, "/d", z.string()).watch(),
};

test.each(Object.entries(WATCHES))("%s starts with the first write after its creation", async (_, watch) => {
  await using server = await startTestServer();
  const { client } = server;
  await client.keys.set("/d/a", '"earlier"');

  await using events = watch(client);
  await client.keys.set("/d/a", '"first"');
  await client.keys.set("/d/a", '"second"');

  const { value } = await events.next();
  expect(JSON.stringify(value, (name, field) => (name === "prevNode" ? null : field))).toContain("first");
});

/** Starts a server that withholds its first response, at store index 7, until the test calls `respond`. */
async function slowStart(...steps: Step[]) {
  const arrived = Promise.withResolvers<() => void>();
  const withheld: Step = (response, request) => arrived.resolve(() => json(null, 404, 7)(response, request));
  const server = await ScriptedServer.start(withheld, ...steps);
  const clock = new ManualClock();
  const client = new Client({ endpoints: [server.url], clock, timeoutMs: 0 });
  const close = async () => void (await Promise.all([client.close(), server[Symbol.asyncDispose]()]));
  return { server, client, clock, arrived: arrived.promise, [Symbol.asyncDispose]: close };
}

const written = json(setEvent("/a", "v", 8), 200, 8);

test("a write waits until the watch has its start index, and a read does not", async () => {
  await using run = await slowStart(written);
  const events = run.client.watch("/a", { stream: false });
  const write = run.client.keys.set("/a", "v");
  const respond = await run.arrived;

  await run.client.keys.get("/b", { stale: true });
  expect(run.server.lines).toEqual(["HEAD /v2/keys/a", "GET /v2/keys/b"]);
  respond();
  await write;

  expect((await events.next()).value).toMatchObject({ type: "event" });
  expect(run.server.lines.slice(2)).toEqual(["PUT /v2/keys/a", "GET /v2/keys/a?wait=true&waitIndex=8"]);
});

test("yields a gap if a write has stopped waiting", async () => {
  await using run = await slowStart(written);
  const events = run.client.watch("/a", { stream: false });
  const write = run.client.keys.set("/a", "v");
  const respond = await run.arrived;

  run.clock.fire();
  await write;
  respond();

  expect((await events.next()).value).toMatchObject({ type: "gap", through: 8 });
});

test("yields one gap, and then events, if the request for the start index fails", async () => {
  await using server = await ScriptedServer.start(
    text("", 405),
    written,
    json(setEvent("/a", "v", 9), 200, 9),
  );
  await using client = new Client({ endpoints: [server.url] });
  const events = client.watch("/a", { stream: false });

  expect([(await events.next()).value, (await events.next()).value]).toMatchObject([
    { type: "gap", through: 8 },
    { type: "event", node: { modifiedIndex: 9 } },
  ]);
});

test("can be cancelled while it waits for its start index", async () => {
  await using run = await slowStart();
  const events = run.client.watch("/a");
  const first = events.next();
  await run.arrived;

  await events.return();

  expect(await first).toEqual({ done: true, value: undefined });
});

test("has no gap if a guest may read the directory, but none of its children", async () => {
  await using server = await ScriptedServer.start(
    json(null, 200, 7),
    json(setEvent("/web/a", "v", 8), 200, 8),
  );
  server.routes.set("/v2/keys/web/_", json(null, 401, 0));
  await using client = new Client({ endpoints: [server.url] });
  await using events = client.watch("/web", { recursive: true, stream: false });

  expect((await events.next()).value).toMatchObject({ type: "event", node: { key: "/web/a" } });
});
