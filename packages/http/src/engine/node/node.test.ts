import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { HttpRequest } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { rememberingLogger } from "../../../test/support/remembering-logger.ts";
import { Connections } from "./connections.ts";
import { NodeFront } from "./node.ts";

// The signal controls whether a write is retried, which must not happen once the client has received an
// error.
test.each([
  ["the application", "before", true],
  ["the application", "after", true],
  ["the handler", "before", false],
  ["the handler", "after", false],
])("if %s responds, a signal obtained %s the response has aborted=%s", async (who, when, isAborted) => {
  const connections = new Connections();
  const handled = Promise.withResolvers<HttpRequest>();
  const finished = Promise.withResolvers<void>();
  const front = new NodeFront(
    (request) => {
      if (when === "before") request.signal.throwIfAborted();
      handled.resolve(request);
      return who === "the handler" ? { status: 200, headers: [], body: null } : new Promise(() => undefined);
    },
    connections,
    rememberingLogger([]),
  );
  await using server = createServer((incoming, outgoing) => {
    connections.add(incoming.socket);
    front.serve(incoming, outgoing.once("close", finished.resolve), false);
    if (who === "the application") outgoing.end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");

  await (await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)).text();
  await finished.promise;

  expect((await handled.promise).signal.aborted).toBe(isAborted);
});
