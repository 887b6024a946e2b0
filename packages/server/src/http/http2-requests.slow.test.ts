// Compares requests other than gRPC calls over HTTP/2 with the same requests over HTTP/1.1.

import { once } from "node:events";
import { request as requestHttp1 } from "node:http";
import { constants, type ClientHttp2Session, type OutgoingHttpHeaders } from "node:http2";
import { buffer } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { grpcTransport } from "@kv/http/internal";
import { startChunk } from "@kv/http/internal/runtime";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { expect, onTestFinished, test } from "vitest";
import { headBacklog, uploadBacklog } from "../../../http/src/memory/upload-budget.ts";
import { StreamMetrics } from "../streams/metrics.ts";
import { ManualClock } from "../../../http/test/support/manual-clock.ts";
import { ReaderBudget } from "./call/reader-budget.ts";
import { clientHandler } from "./client-handler.ts";
import { withCors } from "./middleware/cors.ts";
import { withBrowserChecks } from "./middleware/origin-checks.ts";
import { RawConnection } from "../../../http/test/support/raw-connection.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { startedServer } from "../../test/support/http/started-server.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../../http/test/support/test-certificate.ts";
import { OVERLOADED } from "../../../http/src/engine/error-pages.ts";
import { BODY_STEP_MS, HEAD_SIZE_MAX_BYTES } from "../../../http/src/engine/limits.ts";
import { listen, roundTrip, until } from "../../../http/test/support/grpc-listener.ts";
import { FREE_STREAMS, streamBudget, UPSTREAM_BYTES } from "../../../http/src/engine/http2/limits.ts";
import { encodeHeaders } from "../../../http/src/engine/http2/protocol/hpack.ts";

const RESET = constants.NGHTTP2_INTERNAL_ERROR;
const FORM = { "content-type": "application/x-www-form-urlencoded" };
const LARGE_REQUESTS = { maxSendHeaderBlockLength: 4 * HEAD_SIZE_MAX_BYTES, maxSessionMemory: 100 };

/** The headers that differ between two responses, or between the protocols. */
const VARYING = /^(?::status|date|connection|transfer-encoding|content-length|x-raft-index|x-kv-log-id)$/;

/** A body is sent without a length, unless `headers` has one. */
type Request = readonly [method: string, path: string, headers?: OutgoingHttpHeaders, body?: string];

function open(session: ClientHttp2Session, ...[method, path, headers = {}, body]: Request) {
  const endStream = body === undefined;
  const stream = session.request({ ":method": method, ":path": path, ...headers }, { endStream });
  let fields: Record<string, unknown> = {};
  stream.on("response", (given) => (fields = given)).on("error", () => undefined);
  const closed = new Promise((resolve) => stream.once("close", resolve));
  const result = async () => {
    const chunks: Buffer[] = [];
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    await closed;
    return { status: fields[":status"], fields, body: String(Buffer.concat(chunks)), reset: stream.rstCode };
  };
  return { stream, result };
}

function send(session: ClientHttp2Session, ...request: Request) {
  const { stream, result } = open(session, ...request);
  if (request[3] !== undefined) stream.end(request[3]);
  return result();
}

async function sendHttp1(url: string, ...[method, path, headers = {}, body]: Request) {
  const isChunked = body !== undefined && headers["content-length"] === undefined;
  const all = { ...headers, ...(isChunked && { "transfer-encoding": "chunked" }) };
  const request = requestHttp1(url, { method, path, headers: all }).on("error", () => undefined);
  const [response] = await once(request.end(body), "response");
  return { status: response.statusCode, fields: response.headers, body: String(await buffer(response)) };
}

function comparable({ status, fields, body }: { status: unknown; fields: object; body: string }) {
  const headers = Object.entries(fields).filter(([name]) => !VARYING.test(name));
  return { status, headers: Object.fromEntries(headers), body };
}

function sized(body: string, headers: OutgoingHttpHeaders = FORM): [OutgoingHttpHeaders, string] {
  return [{ ...headers, "content-length": body.length }, body];
}

function basic(credentials: string): OutgoingHttpHeaders {
  return { authorization: `Basic ${btoa(credentials)}` };
}

function ok(body: HttpResponse["body"], headers: HttpResponse["headers"] = []): HttpResponse {
  return { status: 200, headers, body };
}

async function member() {
  const server = await startedServer(3);
  onTestFinished(() => server.close());
  const origins = ["https://app.example"];
  const handler = withCors(clientHandler(server, { logger: silentLogger }), origins);
  return listen(withBrowserChecks(handler, { origins, hosts: ["known"] }));
}

/** Sends the requests to two new members, one for each protocol, and returns the statuses if the responses are equal. */
async function compare(requests: readonly Request[]): Promise<unknown[]> {
  const [{ url }, session] = [(await member()).listener, (await member()).dial(LARGE_REQUESTS)];
  const statuses = [];
  for (const request of requests) {
    const expected = comparable(await sendHttp1(url, ...request));
    expect(comparable(await send(session, ...request)), request[1].slice(0, 50)).toEqual(expected);
    statuses.push(expected.status);
  }
  return statuses;
}

/** Leaves nothing of a budget to the test's clients, until the result is disposed. */
function fill(budget: typeof streamBudget): Disposable {
  budget.add("other", 2 ** 40);
  return { [Symbol.dispose]: () => budget.add("other", -(2 ** 40)) };
}

test("serves each API as HTTP/1.1 does", async () => {
  const statuses = await compare([
    ["PUT", "/v2/keys/a", ...sized("value=%C3%A4")],
    ["PUT", "/v2/keys/b", FORM, "value=chunked"],
    ["GET", "/v2/keys/a?wait=true&waitIndex=1", { "grpc-timeout": "0n" }],
    ["HEAD", "/v2/keys/a"],
    ["GET", "/v2/keys/missing"],
    ["GET", "/v2//keys/a"],
    ["PATCH", "/v2/keys/a"],
    ["GET", "/kv/raw/a"],
    ["GET", "/kv/raw/a", { "if-none-match": "*" }],
    ["GET", "/kv/list/"],
    ["POST", "/v3/kv/put", {}, '{"key":"eA==","value":"eQ=="}'],
    ["POST", "/v3/kv/range", ...sized('{"key":"eA=="}', {})],
    ["POST", "/v3/kv/range", ...sized("{", {})],
    ["GET", "/etcdserverpb.KV/Range"],
    ["GET", "/health"],
    ["OPTIONS", "/v2/keys/a", { origin: "https://app.example" }],
    ["OPTIONS", "*"],
    ["GET", "/health", { expect: "more" }],
  ]);

  expect(statuses.join(" ")).toBe("201 201 200 200 404 301 405 200 304 200 200 200 400 404 200 200 200 417");
});

test.each([8_000, 30_000, 3_000_000, 11_000_000])("uploads and downloads %i bytes", async (size) => {
  const form = `value=${"x".repeat(size)}`;

  const statuses = await compare([
    ["PUT", "/v2/keys/a", ...sized(form)],
    ["PUT", "/v2/keys/a", FORM, form],
    ["GET", "/v2/keys/a"],
    ["HEAD", "/kv/raw/a"],
    ["GET", "/kv/raw/a"],
  ]);

  expect(statuses).toEqual(size > 10 * 2 ** 20 ? [400, 400, 404, 404, 404] : [201, 200, 200, 200, 200]);
});

test("applies the host and origin checks, and ignores Host if there is an :authority", async () => {
  const statuses = await compare([
    ["GET", "/health", { host: "known:2379" }],
    ["GET", "/health", { host: "other:2379" }],
    ["POST", "/v2/keys/a", { host: "known", origin: "http://known" }],
    ["POST", "/v2/keys/a", { host: "known", origin: "http://other" }],
  ]);
  const session = (await member()).dial();

  expect(statuses).toEqual([200, 421, 201, 403]);
  expect((await send(session, "GET", "/health", { ":authority": "other", host: "known" })).status).toBe(421);
  const forged = { ":authority": "known", host: "other", origin: "http://other" };
  expect((await send(session, "POST", "/v2/keys/a", forged)).status).toBe(403);
});

test("authenticates each request of a connection, and does so before it reads a body of unknown length", async () => {
  const session = (await member()).dial();
  const root = basic("root:secret");
  await send(session, "PUT", "/v2/auth/users/root", {}, '{"user":"root","password":"secret"}');
  await send(session, "PUT", "/v2/auth/enable");
  await send(session, "DELETE", "/v2/auth/roles/guest", root);

  const puts = [root, {}, root, basic("root:wrong"), root].map((user) =>
    send(session, "PUT", "/v2/keys/a?value=1", user),
  );

  expect((await Promise.all(puts)).map(({ status }) => status === 401)).toEqual([
    false,
    true,
    false,
    true,
    false,
  ]);
  for (const [method, path] of [
    ["PUT", "/v2/keys/a"],
    ["POST", "/kv/txn"],
  ] as const) {
    const [fields] = await once(open(session, method, path, FORM, "").stream, "response");
    expect(fields[":status"]).toBe(401);
  }
});

test("serves a long poll and a stream alongside other requests, and ends them when the client does", async () => {
  const session = (await member()).dial();
  const poll = open(session, "GET", "/v2/keys/a?wait=true");
  const { stream } = open(session, "GET", "/v2/keys/a?wait=true&stream=true");
  await Promise.all([once(poll.stream, "response"), once(stream, "response")]);

  await send(session, "PUT", "/v2/keys/a?value=first");

  expect(await poll.result()).toMatchObject({ body: expect.stringContaining("first"), reset: 0 });
  expect(String(await once(stream, "data"))).toContain("first");
  stream.close(constants.NGHTTP2_CANCEL);
  await until(async () =>
    expect((await send(session, "GET", "/v2/stats/store")).body).toContain('"watchers":0'),
  );
});

test("accepts a head of up to 1 MiB, and counts a large one in the stream budget", async () => {
  const session = (
    await listen(({ query }) => ok(`${query.length} ${streamBudget.total > query.length}`))
  ).dial(LARGE_REQUESTS);

  expect((await send(session, "GET", `/?${"a".repeat(1_000_000)}`)).body).toBe("1000000 true");
  expect((await send(session, "GET", `/?${"a".repeat(HEAD_SIZE_MAX_BYTES)}`)).status).toBe(431);
  expect((await send(session, "GET", "/%zz")).status).toBe(400);
  expect(headBacklog.total).toBe(0);
});

function frame(type: number, flags: number, payload: Uint8Array = Buffer.alloc(0), stream = 1): string {
  const head = Buffer.from([0, payload.length >> 8, payload.length, type, flags, 0, 0, 0, stream]);
  return Buffer.concat([head, payload]).toString("latin1");
}

const START = `PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${frame(4, 0, undefined, 0)}`;

test("counts a large incomplete head until its connection closes, and closes it if the backlog is full", async () => {
  const { listener } = await listen(() => ok(null));
  const incomplete = START + frame(1, 0) + frame(9, 0, Buffer.alloc(16_384)).repeat(8);
  {
    await using connection = await RawConnection.open(listener.url);
    connection.send(incomplete);
    await until(() => expect(headBacklog.total).toBeGreaterThan(100_000));
  }
  await until(() => expect(headBacklog.total).toBe(0));
  using _ = fill(headBacklog);
  await using connection = await RawConnection.open(listener.url);

  connection.send(incomplete);

  await connection.until("too many large header blocks");
});

test.each([
  ["GET /x", "/", "b"],
  ["GET", "/a b", "b"],
  ["GET", "/", "b\x01"],
])("resets a request that HTTP/1.1 could not carry: %j %j %j", async (method, path, value) => {
  const { listener } = await listen(() => ok(null));
  await using connection = await RawConnection.open(listener.url);
  const fields = Object.entries({ ":method": method, ":scheme": "http", ":path": path, a: value });

  connection.send(START + frame(1, 5, encodeHeaders(fields)));

  await connection.until(frame(3, 0, Buffer.from([0, 0, 0, constants.NGHTTP2_PROTOCOL_ERROR])));
});

test("gives a proxy one Host, one Cookie and each repeated header", async () => {
  const session = (await listen(({ headers }) => ok(JSON.stringify(headers)))).dial();
  const headers = { ":authority": "a", host: "b", cookie: ["c=1", "d=2"], via: ["e", "f"] };

  const { body } = await send(session, "GET", "/", headers);

  expect(body).toBe('[["host","a"],["cookie","c=1; d=2"],["via","e"],["via","f"]]');
});

test("sends a date and a length, but no header about the connection", async () => {
  const headers = Object.entries({ Connection: "close", "Keep-Alive": "1", "X-Name": "ä" });
  const session = (
    await listen(({ path }) => ({ ...ok(["ä", Buffer.from("b")], headers), status: Number(path.slice(1)) }))
  ).dial();
  const always = { "x-name": "ä", date: expect.stringMatching(/ GMT$/) };
  const described = async (method: string, path: string) => {
    const { fields, body } = await send(session, method, path);
    return [Object.fromEntries(Object.entries(fields)), body];
  };

  expect(await described("GET", "/200")).toEqual([
    { ...always, ":status": 200, "content-length": "3" },
    "äb",
  ]);
  expect(await described("HEAD", "/200")).toEqual([{ ...always, ":status": 200, "content-length": "3" }, ""]);
  expect(await described("GET", "/204")).toEqual([{ ...always, ":status": 204 }, ""]);
});

test.each(["a\r\nb: c", "\u010a"])("responds with 500 instead of the header value %j", async (value) => {
  const session = (await listen(() => ok("secret", [["a", value]]))).dial();

  expect(await send(session, "GET", "/")).toMatchObject({ status: 500, body: "Internal Server Error\n" });
});

const readBody: HttpHandler = async (request) => ok(await request.body(4_000_000));

test("sends 100 Continue once the handler wants the body", async () => {
  const { stream, result } = open(
    (await listen(readBody)).dial(),
    "PUT",
    "/",
    { expect: "100-continue" },
    "",
  );

  await once(stream, "continue");
  stream.end("body");

  expect((await result()).body).toBe("body");
});

test("does not execute a write whose body is cut off or stalls", async () => {
  const { dial, clock } = await member();
  const session = dial();
  const [cut, stalled] = [1, 2].map(() =>
    open(session, "PUT", "/v2/keys/a", { ...FORM, "content-length": 20 }, ""),
  );
  cut!.stream.end("value=1");
  stalled!.stream.write("value=1");
  await roundTrip(session);

  clock.advance(BODY_STEP_MS + 1_000);

  expect((await cut!.result()).reset).toBe(constants.NGHTTP2_PROTOCOL_ERROR);
  expect((await stalled!.result()).reset).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
  expect((await send(session, "GET", "/v2/keys/a")).status).toBe(404);
});

test("rejects a large body as HTTP/1.1 does if the upload backlog is full, but not a small one", async () => {
  using _ = fill(uploadBacklog);
  const form = `value=${"x".repeat(50_000)}`;

  const statuses = await compare([
    ["PUT", "/v2/keys/a", ...sized(form)],
    ["PUT", "/v2/keys/a", FORM, form],
    ["PUT", "/v2/keys/a", FORM, "value=small"],
  ]);

  expect(statuses).toEqual([500, 500, 201]);
});

async function* endless(): AsyncGenerator<string> {
  yield "first";
  await new Promise(() => undefined);
}

test("rejects a request at the stream limit with 503", async () => {
  const session = (await listen(() => ok(endless()))).dial();
  using _ = fill(streamBudget);
  for (let i = 0; i < FREE_STREAMS; i++) await once(open(session, "GET", "/").stream, "data");

  expect((await send(session, "GET", "/")).fields).toMatchObject({
    ":status": 503,
    "x-kv-rejected": "overloaded",
  });
});

test("counts a connection to a member for each request to a proxy", async () => {
  const http2 = { ...grpcTransport(() => false), isForwarding: true };
  const session = (await listen(() => ok(endless()), { http2 })).dial();

  await once(open(session, "GET", "/").stream, "data");

  expect(streamBudget.total).toBeGreaterThan(UPSTREAM_BYTES);
});

async function* failing(path: string): AsyncGenerator<Uint8Array | string> {
  yield startChunk(Buffer.from("part"), path === "/throws" ? 4 : 10);
  if (path === "/throws") throw new Error("failed");
  if (path === "/reports") yield "error";
}

test.each(["/throws", "/reports", "/ends"])("resets a stream whose source %s early", async (path) => {
  const session = (await listen(() => ok(failing(path)))).dial();

  expect((await send(session, "GET", path)).reset).toBe(RESET);
});

test("close resets streams and aborted handlers, and still sends a pending response", async () => {
  const { dial, listener } = await listen(async ({ path, signal }) => {
    if (path === "/stream") return ok(endless());
    await once(signal, "abort");
    if (path === "/aborted") signal.throwIfAborted();
    return ok("done");
  });
  const session = dial();
  const results = Promise.all(["/stream", "/aborted", "/pending"].map((path) => send(session, "GET", path)));
  await roundTrip(session);

  await listener.close();

  expect(await results).toMatchObject([
    { reset: RESET },
    { status: undefined, reset: RESET },
    { body: "done", reset: 0 },
  ]);
});

function budgeted(respond: (request: HttpRequest) => HttpResponse) {
  const [clock, metrics] = [new ManualClock(), new StreamMetrics()];
  const readers = new ReaderBudget({ limitBytes: 1_000_000, clock, logger: silentLogger, metrics });
  const tracked: HttpHandler = (request) => {
    const response = respond(request);
    return readers.track(request, response) ? response : OVERLOADED;
  };
  return { tracked, clock, metrics };
}

test("rejects large reads while unread responses fill the reader budget, and then drops those", async () => {
  const { tracked, clock, metrics } = budgeted(() => ok("x".repeat(200_000)));
  const session = (await listen(tracked)).dial();
  const unread = Array.from({ length: 10 }, () => open(session, "GET", "/"));
  await Promise.all(unread.map(({ stream }) => once(stream, "response")));

  expect((await send(session, "GET", "/")).status).toBe(503);
  for (let ms = 0; ms < 62_000; ms += 100) clock.advance(100);

  for (const { result } of unread) expect((await result()).reset).toBe(RESET);
  expect(metrics.readerBytes).toBe(0);
});

test("counts an event once for all streams that wait to send it", async () => {
  const event = "x".repeat(200_000);
  async function* oneEvent(): AsyncGenerator<string> {
    yield event;
  }
  const { tracked, clock, metrics } = budgeted(() => ok(oneEvent()));
  const session = (await listen(tracked)).dial();
  const watches = Array.from({ length: 30 }, () => open(session, "GET", "/"));
  await Promise.all(watches.map(({ stream }) => once(stream, "response")));

  for (let ms = 0; ms < 2_000; ms += 100) clock.advance(100);

  expect(metrics.readerBytes).toBeLessThan(2 * event.length);
  expect(metrics.readerBytes).toBeGreaterThanOrEqual(event.length);
  for (const { result } of watches) expect((await result()).body).toHaveLength(event.length);
});

test("counts a shared event in full for as long as any stream waits to send it", async () => {
  const event = "y".repeat(200_000);
  async function* oneEvent(): AsyncGenerator<string> {
    yield event;
  }
  const { tracked, clock, metrics } = budgeted(() => ok(oneEvent()));
  const session = (await listen(tracked)).dial({ settings: { initialWindowSize: 0 } });
  await roundTrip(session);
  const watches = Array.from({ length: 4 }, () => open(session, "GET", "/"));
  await Promise.all(watches.map(({ stream }) => once(stream, "response")));

  for (const { stream } of watches) {
    await roundTrip(session);
    for (let ms = 0; ms < 2_000; ms += 100) clock.advance(100);
    expect(metrics.readerBytes / event.length).toBeCloseTo(1, 1);
    stream.close(constants.NGHTTP2_CANCEL);
  }
});

test("after an early response, discards the request's body for a minute instead of resetting the stream", async () => {
  const { dial, clock } = await listen(() => ({ ...ok("denied"), status: 401 }));
  const session = dial();
  const [sending, stalled] = [open(session, "PUT", "/", {}, ""), open(session, "PUT", "/", {}, "")];
  const results = Promise.all([sending.result(), stalled.result()]);
  await Promise.all([once(sending.stream, "end"), once(stalled.stream, "end")]);
  await roundTrip(session);

  expect([sending.stream.closed, stalled.stream.closed]).toEqual([false, false]);
  await once(sending.stream.end(Buffer.alloc(1_000_000)), "close");
  clock.advance(BODY_STEP_MS + 1_000);

  const complete = { status: 401, body: "denied", reset: constants.NGHTTP2_NO_ERROR };
  expect(await results).toMatchObject([complete, complete]);
});

test("rejects a watch whose reservation does not fit into the reader budget", async () => {
  const { tracked } = budgeted(() => ok(Object.assign(endless(), { reservedBytes: 400_000 })));
  const session = (await listen(tracked)).dial();
  await once(open(session, "GET", "/").stream, "data");

  expect((await send(session, "GET", "/")).status).toBe(503);
});

test("stops the source of a response to HEAD", async () => {
  const { promise: stopped, resolve } = Promise.withResolvers<void>();
  const source = Object.assign(endless(), {
    return: async () => (resolve(), { done: true as const, value: undefined }),
  });
  const session = (await listen(() => ok(source))).dial();

  expect(await send(session, "HEAD", "/")).toMatchObject({ status: 200, body: "", reset: 0 });
  await stopped;
});

test("asks in each TLS handshake whether HTTP/2 is preferred, also after a certificate reload", async () => {
  let isPreferred = false;
  const tls = { cert: TEST_CERTIFICATE, key: TEST_KEY };
  const http2 = { ...grpcTransport(() => true), isPreferred: () => isPreferred };
  const { listener } = await listen(() => ok(null), { tls, http2 });
  const negotiate = async (ALPNProtocols: string[]) => {
    const port = Number(new URL(listener.url).port);
    const socket = connectTls({ ca: TEST_CERTIFICATE, host: "127.0.0.1", port, ALPNProtocols });
    await once(socket, "secureConnect");
    const protocol = socket.alpnProtocol;
    socket.destroy();
    return protocol;
  };
  const offers = [["h2", "http/1.1"], ["http/1.1", "h2"], ["h2"], ["http/1.1"], ["http/1.0"], []];

  const before = await Promise.all(offers.map(negotiate));
  isPreferred = true;
  listener.useCertificates(tls);

  expect(before).toEqual(["http/1.1", "http/1.1", "h2", "http/1.1", "http/1.0", false]);
  expect(await Promise.all(offers.map(negotiate))).toEqual(["h2", "h2", "h2", "http/1.1", "http/1.0", false]);
  await expect(negotiate(["other"])).rejects.toThrow("no application protocol");
});
