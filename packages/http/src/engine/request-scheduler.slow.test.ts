// Overload behaviour of both engines on real sockets. The clock advances only when a handler runs, and the tests
// count requests, so the speed of the machine does not matter.

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setImmediate as nextIteration } from "node:timers/promises";
import { connect as connectTls, createSecureContext } from "node:tls";
import type { HttpHandler } from "@kv/rafthttp/http";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../test/support/test-certificate.ts";
import type { Listener } from "./engine.ts";
import { listenKv } from "./kv/kv.ts";
import { listenNode } from "./node/node.ts";
import { scheduler, UNTIMED_MS, WORK_SLICE_MS } from "../runtime/scheduler.ts";

const TLS = { key: TEST_KEY, cert: TEST_CERTIFICATE };
const CLIENT_TLS = {
  secureContext: createSecureContext({ ca: TEST_CERTIFICATE }),
  checkServerIdentity: () => undefined,
};
const REQUEST_COST_MS = 5;
const BUSY_COUNT = 16;
const STORM_COUNT = 40;

let nowMs = 0;
let served: string[];
let sockets: Socket[];

const handler: HttpHandler = ({ path }) => {
  served.push(path);
  if (path === "/busy") nowMs += REQUEST_COST_MS;
  return { status: 200, headers: [], body: path };
};

beforeEach(() => {
  served = [];
  sockets = [];
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
});

afterEach(() => {
  for (const socket of sockets) socket.destroy();
  vi.restoreAllMocks();
});

function get(path: string): string {
  return `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
}

function open({ url }: Listener): Socket {
  const to = { host: "127.0.0.1", port: Number(new URL(url).port) };
  const socket = url.startsWith("https:") ? connectTls({ ...to, ...CLIENT_TLS }) : connect(to);
  socket.on("error", () => undefined); // a closing listener may reset the connection
  sockets.push(socket);
  return socket;
}

/** Opens a connection and resolves with it after its first response. */
async function request(listener: Listener, path: string): Promise<Socket> {
  const socket = open(listener);
  socket.write(get(path));
  await once(socket, "data");
  return socket;
}

async function establish(listener: Listener, count: number): Promise<Socket[]> {
  const established = await Promise.all(Array.from({ length: count }, () => request(listener, "/first")));
  await nextIteration();
  await nextIteration();
  served = [];
  return established;
}

/** Uses up the time slice of the next iteration, so that the requests read in it are queued. */
async function exhaustSlice(): Promise<void> {
  await nextIteration();
  nowMs += UNTIMED_MS;
  scheduler.mayRun();
  nowMs += WORK_SLICE_MS;
}

async function readAll(socket: Socket): Promise<string> {
  let text = "";
  socket.on("data", (chunk: Buffer) => (text += chunk.toString()));
  await once(socket, "close");
  return text;
}

describe.each([
  { title: "kv", listen: listenKv, tls: null },
  { title: "kv over TLS", listen: listenKv, tls: TLS },
  { title: "node", listen: listenNode, tls: null },
  { title: "node over TLS", listen: listenNode, tls: TLS },
])("$title", ({ listen, tls }) => {
  const options = { host: "127.0.0.1", port: 0, tls, logger: silentLogger };

  test("serves a probe that follows a reconnect storm before the busy clients have had two rounds", async () => {
    await using listener = await listen(handler, options);
    const busy = await establish(listener, BUSY_COUNT);
    for (const socket of busy) socket.on("data", () => socket.write(get("/busy"))).write(get("/busy"));

    const storm = Array.from({ length: STORM_COUNT }, () => request(listener, "/watch"));
    await request(listener, "/health");
    for (const socket of busy) socket.removeAllListeners("data");

    expect(served.slice(0, served.indexOf("/health")).filter((path) => path === "/busy").length).toBeLessThan(
      2 * BUSY_COUNT,
    );
    await Promise.all(storm);
  });

  test("serves a peer, and lets timers run, while client requests wait", async () => {
    await using clients = await listen(handler, options);
    await using peers = await listen(handler, options);
    const [peer] = await establish(peers, 1);
    const busy = await establish(clients, BUSY_COUNT);
    const responses = busy.map((socket) => once(socket, "data"));

    for (const socket of busy) socket.write(get("/busy"));
    peer?.write(get("/raft"));
    let maxPerIteration = 0;
    while (served.length <= BUSY_COUNT) {
      const before = served.length;
      await nextIteration();
      maxPerIteration = Math.max(maxPerIteration, served.length - before);
    }

    expect(maxPerIteration).toBeLessThan(BUSY_COUNT / 2);
    expect(served.indexOf("/raft")).toBeLessThan(BUSY_COUNT / 2);
    await Promise.all(responses);
  });

  test("responds in order to queued requests of a client that has half-closed", async () => {
    await using listener = await listen(handler, options);
    const [socket = expect.unreachable(), ...busy] = await establish(listener, 5);

    await exhaustSlice();
    for (const other of busy) other.write(get("/busy"));
    socket.end(get("/a") + get("/b") + get("/c"));

    expect((await readAll(socket)).match(/(?<=\r\n\r\n)\/[abc]/g)).toEqual(["/a", "/b", "/c"]);
  });

  test("responds to queued requests when the listener closes", async () => {
    const listener = await listen(handler, options);
    const busy = await establish(listener, BUSY_COUNT);
    const responses = busy.map(readAll);

    for (const socket of busy) socket.write(get("/busy"));
    await nextIteration();
    await nextIteration();
    expect(served.length).toBeLessThan(BUSY_COUNT);
    await listener.close();

    for (const response of await Promise.all(responses)) expect(response).toMatch(/^HTTP\/1\.1 200 /);
  });
});
