import { Agent } from "undici";
import { expect, test, vi } from "vitest";
import { Client } from "../../client.ts";
import { ScriptedServer, json, setEvent } from "../../../test/support/scripted-server.ts";
import { Cancellation } from "../sender.ts";
import { ResponseHandler } from "./undici-response.ts";

test.each([
  ["the client's own dispatcher", () => undefined],
  ["a custom dispatcher", () => new Agent()],
])("reads a large body after an informational response through %s", async (_name, dispatcherOf) => {
  const value = "é".repeat(500_000);
  await using server = await ScriptedServer.start((response, request) => {
    response.writeProcessing();
    json(setEvent("/a", value, 7))(response, request);
  });
  const dispatcher = dispatcherOf();
  await using client = new Client({ endpoints: [server.url], dispatcher });

  const { node, etcdIndex } = await client.keys.get("/a");

  expect([node.value === value, etcdIndex]).toEqual([true, 7]);
  await dispatcher?.close();
});

test("pauses the connection until the reader has caught up, and aborts it if the reader leaves", async () => {
  const controller = { abort: vi.fn(), pause: vi.fn(), resume: vi.fn() };
  const events = { onSending: undefined, onHead: vi.fn(), onFailure: vi.fn() };
  const handler = new ResponseHandler(events, new Cancellation());
  handler.onRequestStart(controller);
  handler.onResponseStart(controller, 200, {});

  handler.onResponseData(controller, new Uint8Array(65_536));
  await handler.next();
  expect([controller.pause.mock.calls.length, controller.resume.mock.calls.length]).toEqual([1, 0]);

  const waiting = handler.next();
  expect(controller.resume).toHaveBeenCalledOnce();
  await handler.return();
  await expect(waiting).rejects.toThrow("aborted");
  expect(controller.abort).toHaveBeenCalledOnce();
});
