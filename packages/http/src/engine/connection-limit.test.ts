import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, onTestFinished, test, vi } from "vitest";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import { ConnectionLimit } from "./connection-limit.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";
import { setVerifiedUser } from "../runtime/client-identity.ts";
import { scheduler } from "../runtime/scheduler.ts";

const TLS = { key: TEST_KEY, cert: TEST_CERTIFICATE };

const handler: HttpHandler = () => ({ status: 200, headers: [], body: "ok" });

/**
 * Connects and sends a request. Returns the socket after the response, or null if the server closed it first.
 */
async function answered(url: string, path = "/"): Promise<Socket | null> {
  const { port, protocol } = new URL(url);
  const to = { host: "127.0.0.1", port: Number(port) };
  const socket =
    protocol === "https:"
      ? connectTls({ ...to, ca: TEST_CERTIFICATE, checkServerIdentity: () => undefined })
      : connect(to);
  socket.on("error", () => undefined); // a close event follows
  socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
  const first = await Promise.race([
    new Promise<string>((resolve) => socket.once("data", () => resolve("data"))),
    new Promise<string>((resolve) => socket.once("close", () => resolve("close"))),
  ]);
  return first === "data" ? socket : null;
}

const ENGINES = [
  ["kv", listenKv, null],
  ["kv over TLS", listenKv, TLS],
  ["node", listenNode, null],
  ["node over TLS", listenNode, TLS],
] as const;

test.each(ENGINES)("%s: listeners share the limit and reuse a freed slot", async (_, listen, tls) => {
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

/** Authenticates the user in the path, and never ends its response if there is a query. */
const userHandler: HttpHandler = (request) => {
  setVerifiedUser(request, request.path.slice(1));
  const endless = { [Symbol.asyncIterator]: () => ({ next: () => new Promise<never>(() => undefined) }) };
  return { status: 200, headers: [], body: request.query === "" ? "ok" : endless };
};

test.each(ENGINES)(
  "%s: evicts the largest user's idle connections, then its watches",
  async (_, listen, tls) => {
    const logger = { ...silentLogger, warn: vi.fn<typeof silentLogger.warn>() };
    const limit = ConnectionLimit.evicting(6, logger);
    await using listener = await listen(userHandler, { host: "127.0.0.1", port: 0, tls, logger, limit });
    const closed: string[] = [];

    for (const path of ["/b", "/a?1", "/a?2", "/a", "/a?3", "/a?4", "/c", "/d", "/e"])
      (await answered(listener.url, path))!.on("close", () => closed.push(path));

    await expect.poll(() => closed).toEqual(["/a", "/a?1", "/a?2"]);
    expect([...limit.openByAddress()]).toEqual([["127.0.0.1", 6]]);
    expect(logger.warn.mock.calls).toMatchObject([[expect.any(String), { address: "127.0.0.1", user: "a" }]]);
  },
);

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: evicts a watch that waits for the scheduler before an older write", async (_, listen) => {
  const limit = ConnectionLimit.evicting(12, silentLogger);
  const options = { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger, limit };
  await using listener = await listen(handler, options);
  vi.spyOn(scheduler, "mayRun").mockReturnValue(false);
  const enqueue = vi.spyOn(scheduler, "enqueue").mockImplementation((queue, task) => queue.push(task));
  onTestFinished(() => void vi.restoreAllMocks());
  const attach = vi.spyOn(limit, "attach");
  const closed: string[] = [];

  for (const [index, method] of ["PUT", ...Array<string>(12).fill("GET")].entries()) {
    const socket = connect(Number(new URL(listener.url).port), "127.0.0.1").resume();
    socket.on("error", () => undefined).on("close", () => closed.push(`${method} ${index}`));
    socket.write(`${method} / HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    await expect.poll(() => enqueue.mock.calls.length, { interval: 1 }).toBe(index + 1);
  }

  await expect.poll(() => closed).toEqual(["GET 1"]);
  // Such a connection has no user yet, and counts as new until its request is served.
  const [, first] = attach.mock.calls[0]!;
  expect(first.isNew).toBe(true);
  enqueue.mock.calls[0]?.[1]();
  expect(first.isNew).toBe(false);
});
