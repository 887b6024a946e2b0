import { describe, expect, it } from "vitest";
import { Client } from "../client.ts";
import {
  ManualClock,
  ScriptedServer,
  collect,
  cut,
  deadEndpoint,
  json,
  text,
} from "../../test/support/scripted-server.ts";
import type { Step } from "../../test/support/scripted-server.ts";
import { readLines } from "./request.ts";

const notFound = text("404 page not found\n", 404);
const partial: Step = (response) => void response.writeHead(200).write("first");

function clientOf(...endpoints: string[]): Client {
  return new Client({ endpoints, endpointOrder: "given", probeAfterMs: 0 });
}

describe("Client.request", () => {
  it("sends a write to the next member if the first lacks the route, and stays pinned", async () => {
    await using old = await ScriptedServer.start(notFound);
    await using upgraded = await ScriptedServer.start(json({ term: 7 }));
    await using client = clientOf(old.url, upgraded.url);
    expect(await client.request("POST", "/kv/leader", { json: { id: "a" } })).toEqual({ term: 7 });
    expect(upgraded.seen).toMatchObject([{ body: '{"id":"a"}', contentType: "application/json" }]);
    expect(await client.features()).toEqual({ level: 0, features: [] });
  });

  it.each([
    ["etcd", notFound],
    ["a gateway", json({ errorCode: 605, message: "Not implemented", index: 1 }, 501)],
  ])("reports error 605 from %s without retrying", async (_name, step) => {
    await using server = await ScriptedServer.start(step);
    await using client = clientOf(server.url);
    await expect(client.request("GET", "/kv/leases")).rejects.toMatchObject({
      errorCode: 605,
      outcomeUnknown: false,
    });
    expect(server.seen).toHaveLength(1);
  });

  it("does not resend a write whose response was lost", async () => {
    await using first = await ScriptedServer.start(cut);
    await using second = await ScriptedServer.start(json({}));
    await using client = clientOf(first.url, second.url);
    await expect(client.request("POST", "/kv/txn", { json: {} })).rejects.toMatchObject({
      outcomeUnknown: true,
    });
    expect(second.seen).toEqual([]);
  });
});

describe("Client.download", () => {
  it("fails over before the headers, and ignores the response limit", async () => {
    await using server = await ScriptedServer.start(text("0123456789"));
    const endpoints = [await deadEndpoint(), server.url];
    await using client = new Client({ endpoints, endpointOrder: "given", responseLimitBytes: 2 });
    expect(Buffer.concat(await collect(client.download("/kv/backup"))).toString()).toBe("0123456789");
  });

  it("reports a truncated body instead of starting again", async () => {
    await using second = await ScriptedServer.start(text("other"));
    await using first = await ScriptedServer.start((response) => {
      response.writeHead(200).write("first", () => response.destroy());
    });
    await using client = clientOf(first.url, second.url);
    await expect(collect(client.download("/kv/backup"))).rejects.toMatchObject({
      code: "E_CONNECTION",
    });
    expect(second.seen).toEqual([]);
  });

  it("times out if the body stalls, but not while the consumer holds a chunk", async () => {
    await using server = await ScriptedServer.start(partial);
    const clock = new ManualClock();
    await using client = new Client({ endpoints: [server.url], clock });
    const chunks = client.download("/kv/backup");
    await chunks.next();
    expect(clock.pendingCount).toBe(0);
    const next = chunks.next();
    await expect.poll(() => clock.pendingCount).toBe(1);
    clock.fire();
    await expect(next).rejects.toMatchObject({ code: "E_TIMEOUT" });
  });

  it("closes the connection when the consumer leaves the loop", async () => {
    const closed = Promise.withResolvers<boolean>();
    await using server = await ScriptedServer.start((response, request) => {
      response.on("close", () => closed.resolve(response.writableEnded));
      partial(response, request);
    });
    await using client = clientOf(server.url);
    const chunks = client.download("/kv/backup");
    await chunks.next();
    await chunks.return();
    expect(await closed.promise).toBe(false);
  });
});

describe("readLines", () => {
  const bytes = Buffer.from("één\n\n漢字\ntruncated");
  async function* chunksOf(size: number): AsyncGenerator<Uint8Array> {
    for (let start = 0; start < bytes.length; start += size) yield bytes.subarray(start, start + size);
  }

  it.each([1, 2, 5, 100])("joins lines and characters across chunks of %i bytes", async (size) => {
    expect((await collect(readLines(chunksOf(size), 100))).flat()).toEqual(["één", "", "漢字"]);
  });

  it("rejects a line over the limit", async () => {
    await expect(collect(readLines(chunksOf(1), 4))).rejects.toMatchObject({ code: "E_TOO_LARGE" });
  });
});
