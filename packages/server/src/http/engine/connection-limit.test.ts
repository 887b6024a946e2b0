import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { silentLogger } from "../testing/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../testing/test-certificate.ts";
import { ConnectionLimit } from "./connection-limit.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const TLS = { key: TEST_KEY, cert: TEST_CERTIFICATE };

const handler: HttpHandler = () => ({ status: 200, headers: [], body: "ok" });

/**
 * Connects and sends a request. Returns the socket after the response, or null if the server closed it first.
 */
async function answered(url: string): Promise<Socket | null> {
  const { port, protocol } = new URL(url);
  const to = { host: "127.0.0.1", port: Number(port) };
  const socket =
    protocol === "https:"
      ? connectTls({ ...to, ca: TEST_CERTIFICATE, checkServerIdentity: () => undefined })
      : connect(to);
  socket.on("error", () => undefined); // a close event follows
  socket.write("GET / HTTP/1.1\r\nHost: h\r\n\r\n");
  const first = await Promise.race([
    new Promise<string>((resolve) => socket.once("data", () => resolve("data"))),
    new Promise<string>((resolve) => socket.once("close", () => resolve("close"))),
  ]);
  return first === "data" ? socket : null;
}

test.each([
  ["kv", listenKv, null],
  ["kv over TLS", listenKv, TLS],
  ["node", listenNode, null],
  ["node over TLS", listenNode, TLS],
])("%s: listeners share the limit and reuse a freed slot", async (_, listen, tls) => {
  const limit = new ConnectionLimit(3);
  const options = { host: "127.0.0.1", port: 0, tls, logger: silentLogger, limit };
  await using one = await listen(handler, options);
  await using other = await listen(handler, options);

  const first = await answered(one.url);
  expect(first).not.toBeNull();
  expect(await answered(other.url)).not.toBeNull();
  expect(await answered(one.url)).not.toBeNull();
  expect(limit.open).toBe(3);
  expect(await answered(one.url)).toBeNull();
  expect(await answered(other.url)).toBeNull();
  expect(limit.refusedCount).toBe(2);

  first?.destroy();
  await expect.poll(() => limit.open).toBe(2);
  expect(await answered(other.url)).not.toBeNull();
});
