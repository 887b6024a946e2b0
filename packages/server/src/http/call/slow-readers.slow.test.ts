// Sweeps the routes whose responses can outlive their requests, with clients that stop reading.

import { once } from "node:events";
import { connect } from "node:net";
import process from "node:process";
import { Store } from "@kv/store";
import { assert, describe, expect, onTestFinished, test, vi } from "vitest";
import { checkedHandler } from "../../../test/support/http/leak-check.ts";
import { listenKv } from "../../../../http/src/engine/kv/kv.ts";
import { listenNode } from "../../../../http/src/engine/node/node.ts";
import { silentLogger as logger } from "../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../test/support/http/started-server.ts";
import { KeyMetrics } from "../v2/keys/key-metrics.ts";

vi.mock(import("../../../../http/src/memory/allocation.ts"), async (original) => ({
  ...(await original()),
  readerLimitBytes: () => 2_000_000,
}));
vi.setConfig({ testTimeout: 60_000 });

const WAIT = { timeout: 40_000 };

/** Each response has 12 MB, which exceeds the kernel's socket buffers. */
const FILES = Array.from({ length: 60 }, (_, i) => `/d/${i}`);
const SHAPES = {
  values: (round: number) => FILES.map((key) => [key, String(round).repeat(200_000)] as const),
  names: () => FILES.map((key) => [key.padEnd(200_000, "x"), ""] as const),
  targets: (round: number) =>
    FILES.map((key) => [`${key}/${"x".repeat(200_000)}`, `host:${round + 1}`] as const),
  file: (round: number) => [["/d", String(round).repeat(12_000_000)] as const],
};

const READERS: readonly (readonly [request: string, shape: keyof typeof SHAPES, body?: string])[] = [
  ["GET /kv/watch?key=/d&recursive=true&initial=true", "values"],
  ["GET /kv/watch?key=/d&initial=true", "file"],
  ["GET /kv/list/d", "values"],
  ["GET /kv/list/d", "file"],
  ["GET /kv/history/d", "file"],
  ["GET /kv/raw/d", "file"],
  ["GET /kv/targets/d", "targets"],
  ["GET /v1/kv/d?recurse", "values"],
  ["GET /v1/kv/d", "file"],
  ["GET /v1/kv/d?raw", "file"],
  ["GET /kv/backup", "values"],
  ["POST /kv/txn", "values", JSON.stringify({ reads: FILES.map((key) => ({ key })) })],
  ["GET /v2/keys/d", "values"],
  ["GET /v2/keys/d", "file"],
  ["GET /v2/keys/d?wait=true", "file"],
  ["GET /v2/keys/d?wait=true&stream=true&recursive=true", "values"],
  ["GET /ui/api/names/d", "names"],
];

/** By default, every second reader runs. CI sets KV_CASES=all. */
const isSampled = (_: unknown, i: number): boolean => process.env["KV_CASES"] === "all" || i % 2 === 0;

async function start(listen = listenKv) {
  const server = await startedServer();
  const metrics = new KeyMetrics();
  const console = { isReadOnly: false, load: async () => ({ build: "", files: new Map() }) };
  const handler = checkedHandler(server, { logger, metrics, console, consulApi: true });
  const listener = await listen(handler, { host: "127.0.0.1", port: 0, tls: null, logger });
  onTestFinished(() => listener.close(0).then(() => server.close()));
  const { store } = server.localState;
  assert(store instanceof Store);
  return { store, url: listener.url, metrics: metrics.streams };
}

describe.each([
  ["kv", listenKv, READERS],
  [
    "node",
    listenNode,
    READERS.filter(([request]) => request === "GET /v2/keys/d" || request.includes("stream")),
  ],
])("the %s engine", (_, listen, readers) => {
  test.for(readers.filter(isSampled))(
    "drops paused readers of %s (%s)",
    async ([request, shape, body = ""]) => {
      const { store, url, metrics } = await start(listen);
      const write = (round: number): void => {
        // A reader shares the names with the store, so it retains them only after their deletion.
        if ((shape === "targets" || shape === "names") && round > 0)
          store.delete("/1/d", { dir: true, recursive: true });
        for (const [key, value] of SHAPES[shape](round))
          store.set(`/1${key}`, { dir: false, value, expiration: null, refresh: false });
      };
      // A reader of the history retains only what the log has evicted.
      if (request.includes("history")) store.limitHistory(0);
      write(0);
      const sockets = [];
      for (const round of [1, 2]) {
        const socket = connect(Number(new URL(url).port), "127.0.0.1");
        sockets.push(socket);
        socket.write(
          `${request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
        );
        await new Promise((resolve) => socket.once("readable", resolve).on("error", resolve));
        // A history sends its headers before it reads the log.
        if (request.includes("history")) await vi.waitUntil(() => socket.readableLength > 1_000, WAIT);
        write(round);
      }
      expect((await fetch(`${url}/v2/keys/small?value=1`, { method: "PUT" })).status).toBe(201);
      expect((await fetch(`${url}/kv/list/small`)).status).toBe(200);
      await expect.poll(() => metrics.readersDropped, WAIT).toBeGreaterThan(0);
      await expect.poll(() => metrics.readerBytes, WAIT).toBeLessThanOrEqual(metrics.readerLimitBytes);
      for (const socket of sockets) socket.destroy();
      await expect.poll(() => metrics, WAIT).toMatchObject({ readerBytes: 0, listings: 0, streams: 0 });
    },
  );
});

test("the sweep covers every streaming route of the route table", async () => {
  const { url } = await start();
  const { paths } = JSON.parse(await (await fetch(`${url}/kv/openapi.json`)).text());
  const streaming = Object.keys(paths).filter((path) =>
    /ndjson|event-stream|octet-stream/.test(JSON.stringify(paths[path])),
  );
  expect(streaming).toContain("/kv/watch");
  // A download of a file retains nothing of the store. kv/files.test.ts covers its reservation.
  for (const path of streaming.filter((one) => one !== "/kv/files/{file}"))
    expect(READERS.join()).toContain(path.replace(/\{.*/, ""));
});

test("rejects watches of many keys at the limit, and still accepts a watch of one key", async () => {
  const { store, url, metrics } = await start();
  const responses = [];
  for (let n = 0; n < 30; n++)
    responses.push(await fetch(`${url}/kv/watch?${FILES.map((key) => `key=/${n}${key}`).join("&")}`));
  expect(await responses.at(-1)?.json()).toMatchObject({ errorCode: 300 });
  expect(store.stats().watchers).toBe((30 - metrics.readersRejected) * FILES.length);
  expect((await fetch(`${url}/kv/watch?key=/a`)).status).toBe(200);
  expect(responses[0]?.status).toBe(200);
});

test("rejects blocking queries at the limit, and releases them when their clients disconnect", async () => {
  const { store, url, metrics } = await start();
  const sockets = Array.from({ length: 40 }, (_, n) => {
    const socket = connect(Number(new URL(url).port), "127.0.0.1");
    socket.write(
      `GET /v1/kv/${String(n).padEnd(6_000, "x")}?index=${store.index} HTTP/1.1\r\nHost: localhost\r\n\r\n`,
    );
    return socket;
  });
  const [rejection] = await Promise.any(sockets.map((socket) => once(socket, "data")));
  expect(String(rejection)).toMatch(/^HTTP\/1.1 503/);
  await expect.poll(() => store.stats().watchers + metrics.readersRejected, WAIT).toBe(sockets.length);
  expect(metrics.readerBytes).toBeGreaterThan(metrics.readerLimitBytes / 4);
  expect((await fetch(`${url}/v1/kv/a`)).status).toBe(404);
  for (const socket of sockets) socket.destroy();
  await expect.poll(() => [metrics.readerBytes, store.stats().watchers], WAIT).toEqual([0, 0]);
});
