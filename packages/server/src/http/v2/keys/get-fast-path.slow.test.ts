// Compares the GET fast path with the normal path. The same requests are sent on one connection, which uses
// the fast path, and on separate connections, which never do. The responses must be identical.

import type { Listener } from "@kv/http";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { newRequest } from "../../../entries/v2/request.ts";
import type { EtcdServer } from "../../../server.ts";
import { checkedHandler } from "../../../../test/support/http/leak-check.ts";
import { withCors } from "../../middleware/cors.ts";
import { listenKv } from "../../../../../http/src/engine/kv/kv.ts";
import { randomFrom } from "../../../../../http/test/support/http-stream.ts";
import { RawConnection } from "../../../../../http/test/support/raw-connection.ts";
import { silentLogger } from "../../../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../../../test/support/http/started-server.ts";
import { KeyMetrics } from "./key-metrics.ts";

const REQUEST_COUNT = 1_500;
const FIELDS = "Host: localhost\r\nUser-Agent: t\r\n";

const VALUES: Readonly<Record<string, string>> = {
  "/a": "plain",
  "/a.b": "",
  "/dir/deep/er": 'quotes " and \\ and <&> and \u2028',
  "/dir/_hidden": "hidden",
  "/beyond": "höher, 木, 🌳",
  "/long": "x".repeat(3_000),
  "/longer": "y".repeat(20_000),
  "/b&c": "ampersand",
  "/ä": "name beyond ASCII",
};

/** Targets that qualify for the fast path, and near misses. */
const TARGETS = [
  "/a /a /a /a.b /dir/deep/er /dir/_hidden /beyond /long /longer /b&c /ttl",
  "/dir /dir/ /a/ //a /./a /dir/../a /dir/.. /a/b /none /none/at/all /",
  "/a? /a?recursive=true /a?quorum=true /a?sorted=maybe /%61 /%C3%A4 /\xc3\xa4 /a%zz /a#b /a;b /a\x01",
]
  .join(" ")
  .split(" ")
  .concat("", "/a b", `/${"d/".repeat(1_200)}x`);

let server: EtcdServer;
let listener: Listener;
let handledCount = 0;
const metrics = new KeyMetrics();

beforeEach(async () => {
  server = await startedServer();
  for (const [key, val] of Object.entries(VALUES)) await write(key, val, 0n);
  await write("/ttl", "short", BigInt(Date.now() + 3_600_000) * 1_000_000n);
  const handler = checkedHandler(server, { logger: silentLogger, metrics, getFastPath: true });
  listener = await listen((request) => {
    handledCount++;
    return handler(request);
  });
});

afterEach(async () => {
  await listener.close(0);
  await server.close();
});

async function write(key: string, val: string, expiration: bigint): Promise<void> {
  await server.do({ ...newRequest("PUT", `/1${key}`), val, expiration });
}

function listen(handler: HttpHandler): Promise<Listener> {
  return listenKv(handler, { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger });
}

function get(target: string, fields = FIELDS): string {
  return `GET ${target} HTTP/1.1\r\n${fields}\r\n`;
}

/** Sends `requests` sequentially and returns the responses. If `isAlone`, each uses a new connection. */
async function responsesTo(requests: readonly string[], isAlone: boolean): Promise<string[]> {
  const responses: string[] = [];
  let connection: RawConnection | null = null;
  let start = 0;
  for (const request of requests) {
    if (connection === null) {
      connection = await RawConnection.open(listener.url);
      start = 0;
    }
    connection.send(request);
    const received = await connection.enough((text) => isWhole(text.slice(start)));
    const response = received.slice(start);
    start = received.length;
    responses.push(
      response.replace(/^(Date|X-Raft-Index): .*$/gm, "$1: now").replace(/"ttl":\d+/, '"ttl":0'),
    );
    if (!isAlone && !/^Connection: close/im.test(response)) continue;
    await connection[Symbol.asyncDispose]();
    connection = null;
  }
  await connection?.[Symbol.asyncDispose]();
  return responses;
}

function isWhole(response: string): boolean {
  const bodyStart = response.indexOf("\r\n\r\n") + 4;
  if (bodyStart < 4) return false;
  const length = /^Content-Length: (\d+)/m.exec(response)?.[1];
  return length === undefined
    ? response.endsWith("\r\n0\r\n\r\n")
    : response.length >= bodyStart + Number(length);
}

function counts(): number[] {
  const { reads, store } = server.metrics();
  return [metrics.byMethod.GET.received, reads, store.getsSuccess];
}

test("returns identical bytes with and without the fast path", async () => {
  const random = randomFrom(7);
  const requests = Array.from({ length: REQUEST_COUNT }, () =>
    get(`/v2/keys${TARGETS[Math.floor(random() * TARGETS.length)]!}`),
  );

  const before = counts();
  const without = await responsesTo(requests, true);
  const between = counts();
  const ordinaryCount = handledCount;
  const withIt = await responsesTo(requests, false);

  for (const [i, response] of withIt.entries()) expect(response, requests[i]).toBe(without[i]);
  expect(counts().map((count, i) => count - between[i]!)).toEqual(
    between.map((count, i) => count - before[i]!),
  );
  expect(handledCount - ordinaryCount).toBeLessThan(ordinaryCount * 0.9);
});

test("middleware sees every read unless the fast path is enabled", async () => {
  const handler = checkedHandler(server, { logger: silentLogger });
  await using guarded = await listen((request) =>
    request.path === "/v2/keys/a" ? handler(request) : { status: 403, headers: [], body: "" },
  );
  await using connection = await RawConnection.open(guarded.url);
  connection.send(get("/v2/keys/a"));
  const { length } = await connection.enough(isWhole);

  connection.send(get("/v2/keys/beyond"));

  const both = await connection.enough((text) => isWhole(text.slice(length)));
  expect(both.slice(length)).toMatch(/^HTTP\/1.1 403/);
});

test("uses the normal path if the headers change or middleware modifies the response", async () => {
  const handler = checkedHandler(server, { logger: silentLogger, getFastPath: true });
  const paths: string[] = [];
  const counted = (request: HttpRequest): ReturnType<HttpHandler> => {
    paths.push(request.path);
    return handler(request);
  };
  await using withOrigins = await listen(withCors(counted, ["http://page"]));
  await using connection = await RawConnection.open(withOrigins.url);
  const send = async (request: string): Promise<string> => {
    const start = connection.received.length;
    connection.send(request);
    return (await connection.enough((text) => isWhole(text.slice(start)))).slice(start);
  };

  for (const _ of [1, 2]) {
    expect(await send(get("/v2/keys/a", `${FIELDS}Origin: http://page\r\n`))).toContain(
      "Access-Control-Allow-Origin: http://page",
    );
  }
  expect(paths).toHaveLength(2);
  for (const _ of [1, 2, 3]) expect(await send(get("/v2/keys/a"))).not.toContain("Access-Control");
  expect(paths).toHaveLength(3);
  expect(await send(get("/v2/keys/a", `${FIELDS}Connection: close\r\n`))).toContain("Connection: close");
  expect(paths).toHaveLength(4);
});

test("responds in order to pipelined and fragmented requests", async () => {
  await using connection = await RawConnection.open(listener.url);
  const one = get("/v2/keys/a");
  const other = get("/v2/keys/a.b");
  for (const sent of [
    one,
    other,
    one + other,
    one.slice(0, 30),
    one.slice(30) + other.slice(0, 5),
    other.slice(5),
  ]) {
    const count = connection.received.split("HTTP/1.1 200").length;
    connection.send(sent);
    const hasResponse = sent.endsWith("\r\n\r\n");
    if (hasResponse)
      await connection.enough((text) => text.split("HTTP/1.1 200").length > count && text.endsWith("}\n"));
  }
  await connection.enough((text) => text.split("}\n").length === 7);

  expect([...connection.received.matchAll(/"key":"([^"]*)"/g)].map(([, key]) => key)).toEqual(
    "/a /a.b /a /a.b /a /a.b".split(" "),
  );
});
