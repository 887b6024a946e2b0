import { once } from "node:events";
import { connect, Socket } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { silentLogger } from "../testing/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../testing/test-certificate.ts";
import type { Engine } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const SIZE = 300_000;
const PUT = `PUT /a HTTP/1.1\r\nHost: h\r\nContent-Length: ${SIZE}\r\n\r\n${"x".repeat(SIZE)}`;

/** What a handler gets that asks for the body `waitMs` after reading has paused. */
async function lateBody(
  listen: Engine,
  { isTls = false, isEnded, waitMs }: { isTls?: boolean; isEnded: boolean; waitMs: number },
): Promise<string> {
  using now = vi.spyOn(performance, "now").mockReturnValue(0);
  using pause = vi.spyOn(Socket.prototype, "pause");
  const asked = Promise.withResolvers<HttpRequest>();
  const answer = Promise.withResolvers<HttpResponse>();
  const tls = isTls ? { cert: TEST_CERTIFICATE, key: TEST_KEY } : null;
  const handler = (request: HttpRequest): Promise<HttpResponse> => {
    asked.resolve(request);
    return answer.promise;
  };
  await using listener = await listen(handler, { host: "127.0.0.1", port: 0, tls, logger: silentLogger });
  const address = { host: "127.0.0.1", port: Number(new URL(listener.url).port) };
  const client = (isTls ? connectTls({ ...address, ca: TEST_CERTIFICATE }) : connect(address)).resume();
  onTestFinished(() => void client.destroy());
  client.write(PUT);
  if (isEnded) await once(client.end(), "finish");
  const request = await asked.promise;
  while (!pause.mock.contexts.some((socket) => socket instanceof Socket && socket.isPaused())) await delay(1);
  now.mockReturnValue(waitMs);
  try {
    return await request.latin1(SIZE);
  } finally {
    answer.resolve({ status: 204, headers: [], body: null });
  }
}

describe.each([
  ["kv", listenKv, false],
  ["kv over TLS", listenKv, true],
  ["node", listenNode, false],
  ["node over TLS", listenNode, true],
])("%s: a long body that has waited", (_, listen, isTls) => {
  test("is not handed out if its client has gone behind it", async () => {
    const body = lateBody(listen, { isTls, isEnded: true, waitMs: 1_000 }).then(({ length }) => length);

    await expect(body).rejects.toMatchObject({ code: "aborted" });
  });

  test("is handed out if its client still waits", async () => {
    expect(await lateBody(listen, { isTls, isEnded: false, waitMs: 1_000 })).toHaveLength(SIZE);
  });
});

test("after a usual wait a client may only have ended its side, as nc does", async () => {
  expect(await lateBody(listenKv, { isEnded: true, waitMs: 100 })).toHaveLength(SIZE);
});
