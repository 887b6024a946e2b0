import { connect as connectTcp } from "node:net";
import { connect, TLSSocket } from "node:tls";
import { afterEach, expect, test, vi } from "vitest";
import type { HttpHandler } from "@kv/rafthttp/http";
import type { LogFields } from "../runtime/logger.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const TLS = { key: TEST_KEY, cert: TEST_CERTIFICATE, ca: [], requestCert: true, rejectUnauthorized: true };

afterEach(() => {
  vi.useRealTimers();
});

const handler: HttpHandler = () => ({ status: 200, headers: [], body: "ok" });

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: logs why a client was rejected, with rate limiting", async (_, listen) => {
  const lines: [string, LogFields | undefined][] = [];
  const logger = { ...silentLogger, warn: (text: string, fields?: LogFields) => lines.push([text, fields]) };

  await using listener = await listen(handler, { host: "127.0.0.1", port: 0, tls: TLS, logger });
  const port = Number(new URL(listener.url).port);

  for (const own of [{ key: TEST_KEY, cert: TEST_CERTIFICATE }, {}, {}]) {
    const socket = connect({ host: "127.0.0.1", port, rejectUnauthorized: false, ...own });
    socket.on("error", () => undefined).resume(); // the rejection is expected
    await new Promise((resolve) => socket.once("close", resolve));
  }

  await expect.poll(() => lines).toHaveLength(2);
  const from = "127.0.0.1";
  expect(lines).toStrictEqual([
    [
      "rejected client certificate",
      { code: "client-cert-rejected", reason: "DEPTH_ZERO_SELF_SIGNED_CERT", from, suppressedCount: 0 },
    ],
    [
      "TLS handshake failed",
      {
        code: "tls-handshake-failed",
        reason: "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE",
        from,
        suppressedCount: 0,
      },
    ],
  ]);
});

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: closes the socket if the client disconnects during the handshake", async (_, listen) => {
  const tls = { key: TEST_KEY, cert: TEST_CERTIFICATE };
  await using listener = await listen(handler, {
    host: "127.0.0.1",
    port: 0,
    tls,
    logger: silentLogger,
  });
  const socket = connectTcp({ host: "127.0.0.1", port: Number(new URL(listener.url).port) });
  const closed = new Promise((resolve) => socket.once("close", resolve));
  socket.on("error", () => undefined).resume();

  socket.end();

  await closed; // closed by the server, since the client only half-closed
});

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: closes a connection that never starts its handshake", async (_, listen) => {
  const tls = { key: TEST_KEY, cert: TEST_CERTIFICATE, handshakeTimeout: 50 };
  await using listener = await listen(handler, { host: "127.0.0.1", port: 0, tls, logger: silentLogger });
  const socket = connectTcp({ host: "127.0.0.1", port: Number(new URL(listener.url).port) });
  socket.on("error", () => undefined).resume();

  await expect.poll(() => socket.closed, { timeout: 10_000 }).toBe(true);
});

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: rejects a resumed session whose certificate has expired", async (_, listen) => {
  const warnings: (LogFields | undefined)[] = [];
  const logger = { ...silentLogger, warn: (_text: string, fields?: LogFields) => warnings.push(fields) };
  await using listener = await listen(handler, {
    host: "127.0.0.1",
    port: 0,
    tls: { ...TLS, ca: [TEST_CERTIFICATE] },
    logger,
  });
  const own = { key: TEST_KEY, cert: TEST_CERTIFICATE, ca: [TEST_CERTIFICATE] };
  let session: Buffer | undefined;
  const send = async (): Promise<string> => {
    const socket = connect({
      host: "127.0.0.1",
      port: Number(new URL(listener.url).port),
      ...own,
      ...(session === undefined ? {} : { session }),
    });
    socket.on("session", (given) => (session = given)).on("error", () => undefined);
    let isResumed = false;
    socket.once("secureConnect", () => (isResumed = socket.isSessionReused()));
    socket.write("GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    let response = "";
    socket.setEncoding("latin1").on("data", (part: string) => (response += part));
    await new Promise((resolve) => socket.once("close", resolve));
    return `${isResumed ? "resumed" : "new"}: ${response.split("\r\n")[0]}`;
  };

  expect(await send()).toBe("new: HTTP/1.1 200 OK");
  expect(await send()).toBe("resumed: HTTP/1.1 200 OK");
  // does not affect OpenSSL's clock
  vi.useFakeTimers({ toFake: ["Date"], now: Date.parse("2127-01-01T00:00:00Z") });

  expect(await send()).toBe("resumed: ");
  expect(warnings).toStrictEqual([
    { code: "client-cert-rejected", reason: "CERT_HAS_EXPIRED", from: "127.0.0.1", suppressedCount: 0 },
  ]);
});

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: a handshake gets 10 seconds by default", async (_, listen) => {
  using setTimeout = vi.spyOn(TLSSocket.prototype, "setTimeout");
  const tls = { key: TEST_KEY, cert: TEST_CERTIFICATE };
  await using listener = await listen(handler, { host: "127.0.0.1", port: 0, tls, logger: silentLogger });
  const socket = connectTcp({ host: "127.0.0.1", port: Number(new URL(listener.url).port) });

  await expect.poll(() => setTimeout.mock.calls[0]?.[0]).toBe(10_000);

  socket.destroy();
});
