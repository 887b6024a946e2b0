import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, onTestFinished, test } from "vitest";
import { headBacklog } from "../memory/upload-budget.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";

const OPTIONS = { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger };
const LARGE_BYTES = 100_000;
const REJECTED = /^HTTP\/1.1 503 .*X-Kv-Rejected: overloaded/s;

const endless = { [Symbol.asyncIterator]: () => ({ next: () => new Promise<never>(() => undefined) }) };
const handler: HttpHandler = ({ path }) => ({
  status: 200,
  headers: [],
  body: path === "/watch" ? endless : "ok",
});

/** Fills the backlog until only one large head fits, and returns its total. */
function fillBacklog(): number {
  let heldBytes = 0;
  for (; headBacklog.allows(OPTIONS.host, 1.5 * LARGE_BYTES); heldBytes += 20_000)
    headBacklog.add(OPTIONS.host, 20_000);
  onTestFinished(() => headBacklog.add(OPTIONS.host, -heldBytes));
  return headBacklog.total;
}

function send(url: string, path: string, sizeBytes: number, ending = "\r\n\r\n"): Socket {
  const socket = connect(Number(new URL(url).port), OPTIONS.host);
  socket.on("error", () => undefined); // the listener resets its connections when it closes
  socket.write(`GET ${path} HTTP/1.1\r\nHost: localhost\r\nCookie: ${"x".repeat(sizeBytes)}${ending}`);
  return socket;
}

const responseOf = async (socket: Socket): Promise<string> => String(await once(socket, "data"));

test.each([
  ["kv", listenKv],
  ["node", listenNode],
])("%s: a large head counts until its response ends or its client disconnects", async (_, listen) => {
  await using listener = await listen(handler, OPTIONS);
  const total = fillBacklog();
  expect(await responseOf(send(listener.url, "/", LARGE_BYTES))).toContain("200 OK");
  const watch = send(listener.url, "/watch", LARGE_BYTES);
  expect(await responseOf(watch)).toContain("200 OK");

  expect(await responseOf(send(listener.url, "/", LARGE_BYTES))).toMatch(REJECTED);
  expect(await responseOf(send(listener.url, "/", 100))).toContain("200 OK");

  watch.destroy();
  await expect.poll(() => headBacklog.total).toBe(total);
});

test("kv: rejects a head that outgrows the backlog before it is complete", async () => {
  await using listener = await listenKv(handler, OPTIONS);
  const total = fillBacklog();

  expect(await responseOf(send(listener.url, "/", 2 * LARGE_BYTES, ""))).toMatch(REJECTED);
  expect(headBacklog.total).toBe(total);
});
