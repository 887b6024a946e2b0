import { once } from "node:events";
import { connect, Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import type { Engine } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const SIZE = 300_000;
const PUT = `PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${SIZE}\r\n\r\n${"x".repeat(SIZE)}`;

/** Returns the body as seen by a handler that requests it `waitMs` after the socket was paused. */
async function lateBody(
  listen: Engine,
  { isTls = false, isEnded, waitMs }: { isTls?: boolean; isEnded: boolean; waitMs: number },
): Promise<string> {
  using now = vi.spyOn(performance, "now").mockReturnValue(0);
  using pause = vi.spyOn(Socket.prototype, "pause");
  const requested = Promise.withResolvers<HttpRequest>();
  const response = Promise.withResolvers<HttpResponse>();
  const tls = isTls ? { cert: TEST_CERTIFICATE, key: TEST_KEY } : null;
  const handler = (request: HttpRequest): Promise<HttpResponse> => {
    requested.resolve(request);
    return response.promise;
  };
  await using listener = await listen(handler, { host: "127.0.0.1", port: 0, tls, logger: silentLogger });
  const address = { host: "127.0.0.1", port: Number(new URL(listener.url).port) };
  const client = (isTls ? connectTls({ ...address, ca: TEST_CERTIFICATE }) : connect(address)).resume();
  onTestFinished(() => void client.destroy());
  client.write(PUT);
  if (isEnded) await once(client.end(), "finish");
  const request = await requested.promise;
  while (!pause.mock.contexts.some((socket) => socket instanceof Socket && socket.isPaused())) await delay(1);
  now.mockReturnValue(waitMs);
  try {
    return await request.latin1(SIZE);
  } finally {
    response.resolve({ status: 204, headers: [], body: null });
  }
}

describe.each([
  ["kv", listenKv, false],
  ["kv over TLS", listenKv, true],
  ["node", listenNode, false],
  ["node over TLS", listenNode, true],
])("%s: a large body that is read after a delay", (_, listen, isTls) => {
  test("is rejected if the client disconnected after sending it", async () => {
    const body = lateBody(listen, { isTls, isEnded: true, waitMs: 1_000 }).then(({ length }) => length);

    await expect(body).rejects.toMatchObject({ code: "aborted" });
  });

  test("is delivered if the client is still connected", async () => {
    expect(await lateBody(listen, { isTls, isEnded: false, waitMs: 1_000 })).toHaveLength(SIZE);
  });
});

test("delivers the body after a short delay if the client has half-closed, as nc does", async () => {
  expect(await lateBody(listenKv, { isEnded: true, waitMs: 100 })).toHaveLength(SIZE);
});
