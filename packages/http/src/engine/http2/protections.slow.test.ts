import { once } from "node:events";
import { connect, constants, type ClientHttp2Session } from "node:http2";
import { setImmediate } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, onTestFinished, test, vi } from "vitest";
import { OverloadedError } from "../../runtime/rejection.ts";
import { uploadBacklog, uploadBudget } from "../../memory/upload-budget.ts";
import { setVerifiedUser } from "../../runtime/client-identity.ts";
import { scheduler } from "../../runtime/scheduler.ts";
import {
  CALL,
  DATA,
  END_HEADERS,
  END_STREAM,
  frame,
  HEADERS,
  PING,
  RST_STREAM,
  SETTINGS,
  START,
  WINDOW_UPDATE,
} from "../../../test/support/raw-frames.ts";
import { RawConnection } from "../../../test/support/raw-connection.ts";
import { silentLogger } from "../../../test/support/silent-logger.ts";
import { TEST_CERTIFICATE, TEST_KEY } from "../../../test/support/test-certificate.ts";
import { ConnectionLimit } from "../connection-limit.ts";
import { BODY_STEP_MS, HEAD_TIME_MAX_MS } from "../limits.ts";
import { listenNode } from "../node/node.ts";
import { GrpcCode, grpcFailure } from "./grpc-status.ts";
import { grpcTransport } from "./http2-connection.ts";
import { inputBudget } from "./input-budget.ts";
import {
  call,
  echo,
  listen,
  message,
  ok,
  openStream,
  roundTrip,
  unary,
  until,
} from "../../../test/support/grpc-listener.ts";
import {
  FREE_RESPONSE_BYTES,
  FREE_STREAMS,
  SESSION_COST,
  STREAM_COST,
  streamBudget,
  WIDE_INPUT_BYTES,
} from "./limits.ts";
import { isGrpcCall } from "./stream-request.ts";

const CALMED = `reset ${constants.NGHTTP2_ENHANCE_YOUR_CALM}`;
const DROPPED = `reset ${constants.NGHTTP2_INTERNAL_ERROR}`;

async function sendAll(connection: RawConnection, frames: string): Promise<void> {
  const mark = String(connection.received.length).padStart(8, "#");
  connection.send(frames + frame(PING, 0, 0, mark));
  await connection.until(mark);
}

/** Leaves `freeBytes` of a budget to the test's clients, until the result is disposed. */
function fill(budget: typeof streamBudget, caller: string, freeBytes: number): Disposable {
  let sizeBytes = 0;
  for (let step = 2 ** 40; step >= 1; step /= 2)
    if (budget.allows(caller, sizeBytes + step + freeBytes)) sizeBytes += step;
  budget.add(caller, sizeBytes);
  return { [Symbol.dispose]: () => budget.add(caller, -sizeBytes) };
}

const asUser: HttpHandler = (request) => {
  setVerifiedUser(request, request.header("token") ?? "");
  return echo(request);
};

test("serves a thousand concurrent streams on one connection", async () => {
  const session = (await listen(echo)).dial();
  const calls = await Promise.all(Array.from({ length: 1_000 }, () => openStream(session)));

  const results = await Promise.all(calls.map(({ stream, result }) => (stream.end(message(1)), result())));

  expect(new Set(results.map(({ status }) => status))).toEqual(new Set(["0"]));
});

test("does not buffer the input of a client that keeps sending while its handshake is held", async () => {
  const http2 = { ...grpcTransport(() => true), ready: new Promise<void>(() => undefined) };
  const { listener } = await listen(echo, { http2 });
  await using connection = await RawConnection.open(listener.url);

  await sendAll(connection, START + frame(PING, 0, 0, "12345678").repeat(200));

  expect(connection.received.charCodeAt(3)).toBe(SETTINGS);
});

test("charges the upload backlog with the length that a message declares, or with more that arrives", async () => {
  const { listener } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);
  const start = message(20_000).toString("latin1", 0, 16_000);
  const chargeAfter = async (frames: string) => {
    for (const part of [frames, ""]) await sendAll(connection, part);
    // The cost of the call covers the first 10 KB.
    return 1 + Math.round(uploadBacklog.total / 10_000);
  };

  expect(await chargeAfter(START + frame(HEADERS, END_HEADERS, 1, CALL) + frame(DATA, 0, 1, start))).toBe(2);
  expect(await chargeAfter(frame(DATA, 0, 1, "x".repeat(12_000)).repeat(2))).toBe(4);
});

test("rejects the streams of a user who has too many, and serves another user on the same host", async () => {
  const { dial } = await listen(asUser);
  const [greedy, modest] = [dial(), dial()];
  using _ = fill(streamBudget, "user:greedy", 0);
  for (let i = 0; i < FREE_STREAMS; i++) await openStream(greedy, "/stream", { token: "greedy" });

  const rejected = await unary(greedy, "/unary", message(1), { token: "greedy" });
  for (let i = 0; i < 20; i++) await openStream(modest, "/stream", { token: "modest" });

  expect(rejected.fields).toMatchObject({
    "grpc-status": "8",
    "grpc-message": "etcdserver: too many requests",
  });
  expect((await unary(modest, "/unary")).status).toBe("0");
  expect((await unary(greedy, "/etcdserverpb.Watch/Watch", message(1), { token: "greedy" })).status).toBe(
    "14",
  );
});

test("counts a call that was reset until its handler returns", async () => {
  const finished = Promise.withResolvers<void>();
  let callCount = 0;
  const { listener } = await listen(() => (callCount++, finished.promise.then(() => ok(null))));
  await using connection = await RawConnection.open(listener.url);
  using _ = fill(streamBudget, "127.0.0.1", 0);
  await sendAll(connection, START);

  for (let id = 1; id < 40; id += 2) {
    await sendAll(connection, frame(HEADERS, END_HEADERS, id, CALL));
    await sendAll(connection, frame(RST_STREAM, 0, id, "\0\0\0\x08"));
  }

  expect(callCount).toBe(FREE_STREAMS);
  finished.resolve();
});

test("aborts a call that is reset without an error code, although its request is unread", async () => {
  const aborted = Promise.withResolvers<void>();
  const { listener } = await listen(({ signal }) =>
    once(signal, "abort").then(() => (aborted.resolve(), ok(null))),
  );
  await using connection = await RawConnection.open(listener.url);
  await sendAll(connection, START + frame(HEADERS, END_HEADERS, 1, CALL) + frame(DATA, 0, 1, "x"));
  await sendAll(connection, "");

  connection.send(frame(RST_STREAM, 0, 1, "\0\0\0\0"));

  await expect(aborted.promise).resolves.toBeUndefined();
});

test("starts one call of a connection in each scheduled step", async () => {
  const handler = vi.fn<HttpHandler>(echo);
  const session = (await listen(handler)).dial();
  await roundTrip(session);
  const tasks: (() => void)[] = [];
  using mayRun = vi.spyOn(scheduler, "mayRun").mockReturnValue(false);
  using enqueue = vi.spyOn(scheduler, "enqueue").mockImplementation((_queue, task) => void tasks.push(task));

  const results = Promise.all([unary(session, "/a"), unary(session, "/b")]);
  await until(() => expect(tasks).toHaveLength(1));

  expect(handler).not.toHaveBeenCalled();
  await until(() => (tasks.shift()?.(), expect(handler).toHaveBeenCalled()));
  expect(handler).toHaveBeenCalledOnce();
  for (const spy of [mayRun, enqueue]) spy.mockRestore();
  for (const task of tasks) task();
  expect((await results).map(({ status }) => status)).toEqual(["0", "0"]);
});

test.each([
  { limitBytes: 2.9 * (SESSION_COST.residentBytes + STREAM_COST.residentBytes) },
  { limitBytes: Infinity, heapLimitBytes: 2.9 * (SESSION_COST.heapBytes + STREAM_COST.heapBytes) },
])("counts sessions in the limit %j, and evicts an idle one before one with a watch", async (limits) => {
  const memory = { ...limits, plainBytes: 1, tlsBytes: 1 };
  const { dial } = await listen(echo, { limit: ConnectionLimit.evicting(100, silentLogger, memory) });
  const [watching, idle] = [dial(), dial()];
  await openStream(watching);
  await unary(idle, "/unary");
  const evicted = new Promise((resolve) => idle.once("close", resolve));

  expect((await unary(dial(), "/unary")).status).toBe("0");

  await evicted;
  await roundTrip(watching);
});

test("rejects oversized metadata, and keeps the connection", async () => {
  const session = (await listen(echo)).dial();

  const send = async (size: number) =>
    (await unary(session, "/a", message(1), { token: "x".repeat(size) })).status;

  expect(await send(20_000)).toBe("8");
  expect(await send(8_000)).toBe("0");
});

test("reads a large unary message within the upload budget", async () => {
  using reserve = vi.spyOn(uploadBudget, "reserve");
  using release = vi.spyOn(uploadBudget, "release");

  await unary((await listen(echo)).dial(), "/unary", message(500_000));

  expect(reserve.mock.calls.reduce((sum, [, sizeBytes]) => sum + sizeBytes, 0)).toBe(500_005);
  expect(release).toHaveBeenCalledOnce();
});

const consume: HttpHandler = async ({ chunks }) => {
  try {
    for await (const chunk of chunks) void chunk;
  } catch (error) {
    if (error instanceof OverloadedError) return grpcFailure(GrpcCode.ResourceExhausted, "overloaded");
    throw error;
  }
  return ok(null);
};

/** Adds enough input to narrow a connection while the input budget is short. */
async function narrow(session: ClientHttp2Session): Promise<void> {
  await roundTrip(session);
  await unary(session, "/stream", message(30_000));
}

test("counts a streamed message until it is complete, and rejects one that does not fit", async () => {
  const session = (await listen(consume)).dial();
  using _ = fill(inputBudget, "127.0.0.1", 300_000);
  await narrow(session);

  const many = Buffer.concat(Array.from({ length: 30 }, () => message(50_000)));
  expect((await unary(session, "/stream", many)).status).toBe("0");
  expect((await unary(session, "/stream", message(1_000_000))).status).toBe("8");
});

test("counts the overhead of tiny frames that the handler has not read", async () => {
  const { listener } = await listen(async ({ signal }) => (await once(signal, "abort"), ok(null)));
  await using connection = await RawConnection.open(listener.url);
  using _ = fill(uploadBacklog, "127.0.0.1", 30_000);
  const { total } = uploadBacklog;

  // Frames that arrive together are joined.
  await sendAll(
    connection,
    START + frame(HEADERS, END_HEADERS, 1, CALL) + frame(DATA, 0, 1, "x").repeat(5_000),
  );
  const totals = [uploadBacklog.total];
  for (let i = 0; i < 200; i++) {
    await sendAll(connection, frame(DATA, 0, 1, "x"));
    totals.push(uploadBacklog.total);
  }

  // The input grows until it does not fit, and is then discarded.
  expect([totals[0], totals.at(-1)]).toEqual([total, total]);
  expect(Math.max(...totals) - total).toBeGreaterThan(25_000);
  expect(Math.max(...totals) - total).toBeLessThanOrEqual(30_000);
});

test("counts the input that arrives together with the headers", async () => {
  const finished = Promise.withResolvers<void>();
  const { listener } = await listen(() => finished.promise.then(() => ok(null)));
  await using connection = await RawConnection.open(listener.url);
  const data = frame(DATA, 0, 1, "x".repeat(7_000)); // one is free, but two are not
  await sendAll(connection, START + frame(HEADERS, END_HEADERS, 1, CALL) + data);
  const firstBytes = inputBudget.total;

  await sendAll(connection, data);
  const secondBytes = inputBudget.total;
  finished.resolve();

  expect(firstBytes).toBe(0);
  expect(secondBytes).toBeGreaterThan(0);
});

test("applies the body limit to a message that arrives together with the headers", async () => {
  const body = Promise.withResolvers<Uint8Array>();
  const { listener } = await listen(async (request) => {
    await setImmediate(); // the stream reports its end first
    await Promise.resolve(request.body(10)).then(body.resolve, body.reject);
    return ok(null);
  });
  await using connection = await RawConnection.open(listener.url);

  const data = frame(DATA, END_STREAM, 1, message(100).toString("latin1"));
  connection.send(START + frame(HEADERS, END_HEADERS, 1, CALL) + data);

  await expect(body.promise).rejects.toMatchObject({ code: "too_large" });
});

test("sends the output that waits for trailers before it closes the connection", async () => {
  const { listener } = await listen((request) => {
    // DATA on stream 0 is a protocol error. It arrives after the response is submitted, and before it is written.
    const invalid = Buffer.from(frame(DATA, 0, 0, "x"), "latin1");
    if (isGrpcCall(request))
      queueMicrotask(() => process.nextTick(() => request.socket.emit("data", invalid)));
    return ok(message(1));
  });
  await using connection = await RawConnection.open(listener.url);
  await sendAll(connection, START);
  using _ = vi.spyOn(scheduler, "mayRun").mockReturnValue(true);
  // The frame's type, flags and stream, then the last stream and the error code.
  const goaway = "\x07\0\0\0\0\0\0\0\0\x01\0\0\0\x01";

  connection.send(frame(HEADERS, END_HEADERS | END_STREAM, 1, CALL));

  await connection.until(goaway);
  expect(connection.received).toContain(goaway);
});

test("times out a stalled message, but not an idle stream", async () => {
  const { dial, clock } = await listen((request) => (request.path === "/unary" ? echo : consume)(request));
  const session = dial();
  const [unsent, partial, idle] = [call(session, "/unary"), call(session, "/s"), call(session, "/s")];
  partial.stream.write(Buffer.concat([message(3), message(10).subarray(0, 7)]));
  idle.stream.write(message(10));
  await roundTrip(session);

  clock.advance(BODY_STEP_MS + 1_000);

  expect([(await unsent.result()).status, (await partial.result()).status]).toEqual([CALMED, CALMED]);
  await roundTrip(session);
  clock.advance(BODY_STEP_MS + 1_000);
  idle.stream.end();
  expect((await idle.result()).status).toBe("0");
});

test("disconnects a client that stalls inside a request's headers", async () => {
  const { listener, clock } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);
  connection.send(START + frame(HEADERS, 0, 1, CALL));
  await connection.until(frame(SETTINGS, 1, 0));

  for (let i = 0; i < 2; i++) clock.advance(HEAD_TIME_MAX_MS + 1_000);

  expect(await connection.untilClosed()).not.toContain("grpc");
});

test("reports the progress of a response that is too large to be free", async () => {
  const body = message(FREE_RESPONSE_BYTES);
  const handler = vi.fn<HttpHandler>(() => ok(body));
  const session = (await listen(handler)).dial();

  await unary(session, "/unary");

  expect(handler.mock.lastCall?.[0]).toHaveProperty("output.bytesWritten", body.length);
});

test("times out a small response that the client gives no window for", async () => {
  const { dial, clock } = await listen(() => ok(message(1)));
  const { result } = await openStream(dial({ settings: { initialWindowSize: 0 } }));

  clock.advance(BODY_STEP_MS + 1_000);

  expect((await result()).status).toBe(DROPPED);
});

test("with TLS, only gRPC clients get HTTP/2, also after a certificate reload", async () => {
  const files = { cert: TEST_CERTIFICATE, key: TEST_KEY, ca: TEST_CERTIFICATE };
  const { dial, listener } = await listen(({ remote, isSecure }) => ok(`${remote.commonName} ${isSecure}`), {
    tls: { ...files, requestCert: true },
  });
  const negotiate = async (ALPNProtocols: string[]) => {
    const port = Number(new URL(listener.url).port);
    const socket = connectTls({ ...files, host: "127.0.0.1", port, ALPNProtocols });
    await once(socket, "secureConnect");
    const protocol = socket.alpnProtocol;
    socket.destroy();
    return protocol;
  };
  const session = dial(files);
  await roundTrip(session);

  listener.useCertificates(files);

  expect(await negotiate(["h2", "http/1.1"])).toBe("http/1.1");
  expect(await negotiate(["http/1.0"])).toBe("http/1.0");
  expect(await negotiate(["h2"])).toBe("h2");
  for (const client of [session, dial(files)])
    expect(String((await unary(client, "/unary")).body)).toBe("alice true");
});

test("the node engine logs that it cannot serve v3", async () => {
  const warn = vi.fn<typeof silentLogger.warn>();
  const options = { host: "127.0.0.1", port: 0, tls: null, logger: { ...silentLogger, warn } };
  await using listener = await listenNode(echo, { ...options, http2: grpcTransport(() => true) });

  await once(connect(listener.url), "error");

  expect(warn).toHaveBeenCalledWith("the v3 API needs --http-engine=kv", expect.anything());
});

test("if input is short, a client sends no faster than its handler reads", async () => {
  const sizes: number[] = [];
  const { dial } = await listen(async (request) => {
    for await (const chunk of request.chunks) {
      sizes.push(chunk.length);
      for (let i = 0; i < 10; i++) await roundTrip(session);
    }
    return ok(null);
  });
  const session = dial();
  using _ = fill(inputBudget, "other", WIDE_INPUT_BYTES);
  await narrow(session);

  const body = Buffer.concat(Array.from({ length: 2_000 }, () => message(1_000)));
  expect((await unary(session, "/stream", body)).status).toBe("0");

  expect(Math.max(...sizes)).toBeLessThanOrEqual(4 * 65_536);
});

test("keeps the connection of a client that cancels thousands of calls", async () => {
  const { listener } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);
  const cancelled = Array.from({ length: 30_000 }, (_, at) => 2 * at + 1).map(
    (id) => frame(HEADERS, END_HEADERS, id, CALL) + frame(RST_STREAM, 0, id, "\0\0\0\x08"),
  );

  connection.send(START + cancelled.join("") + frame(HEADERS, END_HEADERS, 60_001, CALL));
  connection.send(frame(DATA, END_STREAM, 60_001, "served"));

  expect(await connection.until("served")).toContain("served");
});

const largeCall = (id: number) => frame(HEADERS, END_HEADERS, id, CALL) + frame(DATA, 0, id, "\0\0\x10\0\0");
/** The start of a WINDOW_UPDATE of about 1 MiB. */
const wideWindow = (id: number) => frame(WINDOW_UPDATE, 0, id, "\0\x10\0\0").slice(0, -2);

test("opens a narrow window for a whole message only while the upload backlog is nearly empty", async () => {
  const { listener } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);

  inputBudget.add("other", WIDE_INPUT_BYTES);
  onTestFinished(() => inputBudget.add("other", -WIDE_INPUT_BYTES));
  await sendAll(connection, START + largeCall(1));
  expect(uploadBacklog.total).toBeGreaterThan(1_000_000);
  using _ = fill(uploadBacklog, "other", 5_000_000);
  await sendAll(connection, largeCall(3));
  await sendAll(connection, "");

  expect([1, 3].map((id) => connection.received.includes(wideWindow(id)))).toEqual([true, false]);
});

test("counts a whole message of medium size in the upload backlog until its response", async () => {
  const totals: number[] = [];
  const { listener } = await listen(async (request) => {
    await request.body(100_000);
    totals.push(uploadBacklog.total);
    return ok("done");
  });
  await using connection = await RawConnection.open(listener.url);

  connection.send(
    START + frame(HEADERS, END_HEADERS, 1, CALL) + frame(DATA, END_STREAM, 1, "x".repeat(16_000)),
  );
  await connection.until("done");

  expect(totals[0]).toBeGreaterThan(5_000);
  expect(uploadBacklog.total).toBe(0);
});

test("charges a connection for the most calls that it has had open, and for their metadata", async () => {
  const limit = ConnectionLimit.evicting(100, silentLogger);
  const charge = vi.spyOn(limit, "charge");
  const session = (await listen(echo, { limit })).dial();
  const chargedCalls = () =>
    (charge.mock.calls.reduce((sum, [, cost]) => sum + cost.heapBytes, 0) - SESSION_COST.heapBytes) /
    STREAM_COST.heapBytes;

  for (let i = 0; i < 5; i++) await unary(session, "/unary");
  expect(chargedCalls()).toBe(1);
  await openStream(session, "/stream", { token: "x".repeat(8_000) });
  expect(chargedCalls()).toBe(2);
  for (let i = 0; i < 10; i++) await openStream(session);
  expect(chargedCalls()).toBe(1 + FREE_STREAMS);
});

test("accepts only the right reply to its ping", async () => {
  const { listener, clock } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);
  await sendAll(connection, START);

  clock.advance(HEAD_TIME_MAX_MS + 1_000);
  await sendAll(connection, frame(PING, 1, 0, "\0".repeat(8)));
  clock.advance(HEAD_TIME_MAX_MS + 1_000);

  await expect(connection.untilClosed()).resolves.toBeDefined();
});

test("keeps a quiet connection open after the reply to its ping", async () => {
  const { listener, clock } = await listen(echo);
  await using connection = await RawConnection.open(listener.url);
  await sendAll(connection, START);
  const pingHead = frame(PING, 0, 0, "12345678").slice(0, -8);

  clock.advance(HEAD_TIME_MAX_MS + 1_000);
  await connection.until(pingHead);
  await sendAll(connection, frame(PING, 1, 0, connection.received.slice(-8)));
  for (let i = 0; i < 2; i++) clock.advance(HEAD_TIME_MAX_MS + 1_000);
  connection.send(frame(HEADERS, END_HEADERS, 1, CALL) + frame(DATA, END_STREAM, 1, "served"));

  expect(await connection.until("served")).toContain("served");
});
