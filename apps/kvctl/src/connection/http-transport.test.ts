import dns from "node:dns";
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import { Socket, type AddressInfo } from "node:net";
import { expect, test, vi } from "vitest";
import { HttpTransport } from "./http-transport.ts";

test("calls onSending on new and reused connections, but not if connecting fails", async () => {
  const server = createServer((_request, response) => response.end("ok")).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");
  const transport = new HttpTransport(null, null);
  let sentCount = 0;
  const request = {
    method: "PUT",
    path: "/",
    headers: {},
    body: "b",
    signal: new AbortController().signal,
    onSending: () => void sentCount++,
  };

  const endpoint = `http://127.0.0.1:${address.port}`;
  for (let i = 0; i < 2; i++) {
    const { body } = await transport.send({ ...request, endpoint });
    for await (const chunk of body) expect(Buffer.from(chunk).toString()).toBe("ok");
  }
  const afterTwo = sentCount;
  server.closeAllConnections();
  await once(server.close(), "close");
  await transport.close();
  const rejected = new HttpTransport(null, null).send({ ...request, endpoint });

  await expect(rejected).rejects.toMatchObject({ code: "ECONNREFUSED" });
  expect([afterTwo, sentCount]).toEqual([2, 2]);
});

test("does not call onSending if the TLS handshake fails", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");
  const transport = new HttpTransport(null, null);
  let isSent = false;

  const rejected = transport.send({
    method: "PUT",
    endpoint: `https://127.0.0.1:${address.port}`,
    path: "/",
    headers: {},
    body: "b",
    signal: new AbortController().signal,
    onSending: () => (isSent = true),
  });

  await expect(rejected).rejects.toThrow("wrong version number");
  expect(isSent).toBe(false);
  await transport.close();
  server.closeAllConnections();
  await once(server.close(), "close");
});

test("reaches a slow server whose name also has an unreachable address", async () => {
  const server = createServer((_request, response) => response.end("ok")).listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("the server has no port");
  const addresses = [
    { address: "127.0.0.1", family: 4 },
    { address: "::1", family: 6 },
  ];
  let lookupCount = 0;
  using lookup = vi.spyOn(dns, "lookup").mockImplementation((...parameters: readonly unknown[]) => {
    const reply = parameters.at(-1) as (error: null, found: typeof addresses) => void;
    process.nextTick(() => {
      reply(null, addresses);
      if (++lookupCount > 1) return;
      // Block the event loop, so that the local connection seems as slow as an intercontinental one.
      const sleeper = new Int32Array(new SharedArrayBuffer(4));
      Atomics.wait(sleeper, 0, 0, 1_000);
    });
  });
  const transport = new HttpTransport(null, null);
  let sentCount = 0;

  const { status, body } = await transport.send({
    method: "PUT",
    endpoint: `http://name.example:${address.port}`,
    path: "/",
    headers: {},
    body: "b",
    signal: new AbortController().signal,
    onSending: () => void sentCount++,
  });
  for await (const chunk of body) expect(Buffer.from(chunk).toString()).toBe("ok");

  expect([status, sentCount]).toEqual([200, 1]);
  expect(lookup).toHaveBeenCalledTimes(2);
  await transport.close();
  server.closeAllConnections();
  await once(server.close(), "close");
});

test.runIf(Socket.prototype.setKeepAlive.length >= 4)(
  "sets a 30 s TCP keep-alive on new and reused connections",
  async () => {
    using setKeepAlive = vi.spyOn(Socket.prototype, "setKeepAlive");
    const keepAliveCalls: unknown[] = [];
    const server = createServer((_request, response) => {
      keepAliveCalls.push(setKeepAlive.mock.lastCall);
      response.end();
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = server.address();
    const endpoint = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`;
    const transport = new HttpTransport(null, null);

    for (let i = 0; i < 2; i++) {
      const { signal } = new AbortController();
      const { body } = await transport.send({
        method: "GET",
        endpoint,
        path: "/",
        headers: {},
        body: null,
        signal,
      });
      for await (const _ of body);
    }

    expect(keepAliveCalls).toEqual([
      [true, 30_000, 30_000, 9],
      [true, 30_000, 30_000, 9],
    ]);
    await transport.close();
    server.close();
  },
);

test("an abort just as a response ends causes no uncaught error", async () => {
  const server = createServer((_request, response) => response.end("ok")).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const transport = new HttpTransport(null, null);
  const controller = new AbortController();
  const request = { method: "GET", path: "/", headers: {}, body: null, signal: controller.signal };
  const { body } = await transport.send({ ...request, endpoint: `http://127.0.0.1:${port}` });
  const { socket } = body as IncomingMessage;
  const closed = new Promise((resolve) => socket.once("close", resolve));

  await body[Symbol.asyncIterator]().next();
  controller.abort();

  await transport.close();
  await closed; // vitest fails the run on an uncaught error
  expect(socket.listenerCount("error")).toBeGreaterThan(0);
  server.closeAllConnections();
  await once(server.close(), "close");
});
