// Runs the fetch transport on the fetch of Node.js. Chromium and Bun have tests in the CI tier.

import { Agent } from "undici";
import { expect, test, vi } from "vitest";
import { Client } from "../client.ts";
import { ScriptedServer, cut, json, setEvent } from "../../test/support/scripted-server.ts";
import { defaultSender } from "./default.web.ts";
import { FetchTransport } from "./fetch-transport.ts";

function clientOf(...servers: readonly ScriptedServer[]): Client {
  const endpoints = servers.map(({ url }) => url);
  return new Client({ endpoints, endpointOrder: "given", probeAfterMs: 0, transport: new FetchTransport() });
}

test("fails a read over, but not a write whose connection broke", async () => {
  await using broken = await ScriptedServer.start(cut);
  await using healthy = await ScriptedServer.start(json(setEvent("/a", "é", 7)));
  await using writer = clientOf(broken, healthy);
  await using reader = clientOf(broken, healthy);

  await expect(writer.keys.set("/a", "v")).rejects.toMatchObject({
    code: "E_CONNECTION",
    outcomeUnknown: true,
  });
  expect(await reader.keys.get("/a")).toMatchObject({ node: { value: "é" }, etcdIndex: 7 });
  expect(healthy.lines).toEqual(["GET /v2/keys/a?quorum=true"]);
});

test("does not follow a redirect", async () => {
  await using server = await ScriptedServer.start((response) =>
    response.writeHead(307, { location: "/b" }).end(),
  );
  await using client = clientOf(server);

  await expect(client.keys.set("/a", "v")).rejects.toMatchObject({ code: "E_BAD_RESPONSE" });
  expect(server.lines).toEqual(["PUT /v2/keys/a"]);
});

test("closes the connection of an oversized response", async () => {
  const closed = Promise.withResolvers<void>();
  await using server = await ScriptedServer.start((response) => {
    response.on("close", closed.resolve).write("x".repeat(100));
  });
  await using client = new Client({
    endpoints: [server.url],
    responseLimitBytes: 10,
    transport: new FetchTransport(),
  });

  await expect(client.keys.get("/a")).rejects.toMatchObject({ code: "E_TOO_LARGE" });
  await closed.promise;
});

test("fails a watch if CORS hides the index, as etcd's does", async () => {
  using fetchSpy = vi
    .spyOn(globalThis, "fetch")
    .mockImplementation(async () => Object.defineProperty(new Response(""), "type", { value: "cors" }));
  await using client = new Client({ transport: new FetchTransport() });

  await expect(client.watch("/a").next()).rejects.toMatchObject({ code: "E_CONFIG" });
  expect(fetchSpy).toHaveBeenCalled();
});

test("rejects the options that fetch cannot apply", () => {
  expect(() => defaultSender({ dispatcher: null, tls: { ca: "" } })).toThrow(
    "the tls option is not supported",
  );
  expect(() => defaultSender({ dispatcher: new Agent(), tls: null })).toThrow("the dispatcher option");
  expect(() => defaultSender({ dispatcher: null, tls: { ca: undefined } })).not.toThrow();
});
