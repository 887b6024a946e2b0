import { once } from "node:events";
import { constants } from "node:http2";
import { setImmediate } from "node:timers/promises";
import { ListenerClosingError, type HttpRequest } from "@kv/rafthttp/http";
import { expect, onTestFinished, test } from "vitest";
import { call, echo, listen, message, ok, roundTrip, unary } from "../../../test/support/grpc-listener.ts";
import { RawConnection } from "../../../test/support/raw-connection.ts";
import { GOAWAY_GRACE_MS } from "../limits.ts";
import { grpcTransport } from "./http2-connection.ts";
import { inputBudget } from "./input-budget.ts";
import { WIDE_INPUT_BYTES, WINDOWS } from "./limits.ts";
import { isGrpcCall } from "./stream-request.ts";

test.each([0, 10, 70_000, 2_000_000])("serves a unary call of %i bytes with trailers", async (size) => {
  const { dial } = await listen(echo);

  const { status, body } = await unary(dial(), "/unary", message(size));

  expect(status).toBe("0");
  expect(body.equals(message(size))).toBe(true);
});

test("serves HTTP/1.1 on the same port, and treats only a POST of gRPC's type as a call", async () => {
  const { dial, listener } = await listen((request) => ({
    status: 201,
    headers: [],
    body: `${isGrpcCall(request)}`,
  }));
  const session = dial();

  expect(await (await fetch(listener.url)).text()).toBe("false");
  for (const headers of [{ ":method": "PUT" }, { "content-type": "application/json" }])
    expect(await unary(session, "/v2/keys/a", message(1), headers)).toMatchObject({
      fields: { ":status": 201 },
      body: Buffer.from("false"),
    });
  expect((await unary(session, "/unary")).fields).toMatchObject({ ":status": 200, "grpc-message": "true" });
});

test("reads the request while the response streams", async () => {
  const { dial } = await listen(echo);
  const { stream, result } = call(dial(), "/stream");
  const finished = result();

  for (const size of [1, 2, 3]) {
    stream.write(message(size));
    expect(await once(stream, "data")).toEqual([message(size)]);
  }
  stream.end();

  expect((await finished).status).toBe("0");
});

test("sends a response without body and trailers as one frame, and frees its stream", async () => {
  const { dial } = await listen(() => ({ status: 200, headers: [["grpc-status", "5"]], body: null }));
  const { stream, result } = call(dial(), "/unary");

  const [, flags] = await once(stream, "response");

  expect(flags & constants.NGHTTP2_FLAG_END_STREAM).not.toBe(0);
  expect((await result()).status).toBe("5");
});

async function* failing() {
  yield message(1);
  throw new Error("failed");
}

test("resets the stream if its source fails, so that the response does not look complete", async () => {
  const { dial } = await listen(() => ok(failing()));

  expect((await unary(dial(), "/stream")).status).toBe(`reset ${constants.NGHTTP2_INTERNAL_ERROR}`);
});

/** A response that never has a message. */
function idleStream() {
  const stopped = Promise.withResolvers<void>();
  const next = async () => (await stopped.promise, { done: true as const, value: undefined });
  const body = { [Symbol.asyncIterator]: () => ({ next, return: () => (stopped.resolve(), next()) }) };
  return { body, stopped: stopped.promise };
}

test.each(["cancel", "reset without an error", "disconnect"])("aborts a call after a %s", async (how) => {
  const { body, stopped } = idleStream();
  const requests: HttpRequest[] = [];
  const { dial } = await listen((request) => (requests.push(request), ok(body)));
  const session = dial();
  const { stream } = call(session, "/stream");
  await once(stream, "response");

  if (how === "disconnect") session.destroy();
  else stream.close(how === "cancel" ? constants.NGHTTP2_CANCEL : constants.NGHTTP2_NO_ERROR);

  await stopped;
  expect(requests[0]?.signal.aborted).toBe(true);
});

test("pulls a response no faster than the client reads it", async () => {
  let pulledCount = 0;
  async function* large() {
    while (++pulledCount <= 100) yield message(40_000);
  }
  const { dial } = await listen(() => ok(large()));
  const session = dial();
  const { stream, result } = call(session, "/stream");
  await once(stream, "response");
  for (let i = 0; i < 10; i++) await roundTrip(session);

  expect(pulledCount).toBeLessThan(8);
  expect((await result()).body.length).toBe(100 * 40_005);
});

test("if input is short, reads only the connection's window ahead of the handler", async () => {
  const started = Promise.withResolvers<void>();
  const { dial } = await listen((request) => started.promise.then(() => echo(request)));
  inputBudget.add("other", WIDE_INPUT_BYTES);
  onTestFinished(() => inputBudget.add("other", -WIDE_INPUT_BYTES));
  const session = dial({ maxSessionMemory: 100 });
  const results = [1, 2, 3].map(() => unary(session, "/unary", message(3_000_000)));
  for (let i = 0; i < 20; i++) await roundTrip(session);

  expect(session.socket.bytesWritten).toBeLessThan(WINDOWS.connectionBytes + 200_000);
  started.resolve();
  for (const { body } of await Promise.all(results)) expect(body.length).toBe(3_000_005);
});

test("drain sends GOAWAY and lets a call finish", async () => {
  const { dial, listener } = await listen(echo);
  const session = dial();
  const { stream, result } = call(session, "/unary");
  await roundTrip(session);

  const drained = listener.drain(1_000);
  await once(session, "goaway");
  stream.end(message(1));

  expect((await result()).status).toBe("0");
  await drained;
});

test("a drain with a limit of 0 still serves a call that the client starts before it reads GOAWAY", async () => {
  const { dial, listener, clock } = await listen(echo);
  const session = dial();
  await roundTrip(session);
  const { stream, result } = call(session, "/unary");
  let isDrained = false;

  const drained = listener.drain(0).then(() => (isDrained = true));
  await once(session, "goaway");
  clock.advance(GOAWAY_GRACE_MS - 1);
  for (let i = 0; i < 20; i++) await setImmediate();
  expect(isDrained).toBe(false);
  stream.end(message(1));

  expect((await result()).status).toBe("0");
  await drained;
});

test("a drain does not wait for the end of a stream", async () => {
  const { dial, listener, clock } = await listen(echo);
  const session = dial();
  await once(call(session, "/stream").stream, "response");

  const drained = listener.drain(0);
  await once(session, "goaway");
  clock.advance(0);

  await expect(drained).resolves.toBeUndefined();
});

test("a drain waits only briefly for a client that does not reply", async () => {
  const { listener, clock } = await listen(echo);
  await using silent = await RawConnection.open(listener.url);
  silent.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
  await silent.until("\0\0\0\x04\x01");

  const drained = listener.drain(0);
  await silent.until("shutdown");
  clock.advance(GOAWAY_GRACE_MS);

  await expect(drained).resolves.toBeUndefined();
});

test("close ends streams with UNAVAILABLE, and still sends a pending response", async () => {
  const { body, stopped } = idleStream();
  const reasons: unknown[] = [];
  const { dial, listener } = await listen(async ({ path, signal }) => {
    if (path === "/stream") return ok(body);
    await once(signal, "abort");
    reasons.push(signal.reason);
    return ok(message(1));
  });
  const session = dial();
  const results = Promise.all([call(session, "/stream").result(), unary(session, "/unary")]);
  await roundTrip(session);

  await Promise.all([listener.close(), stopped]);

  expect((await results).map(({ status }) => status)).toEqual(["14", "0"]);
  expect(reasons).toEqual([expect.any(ListenerClosingError)]);
});

test("a gateway can connect only while v3 is served, and other clients always", async () => {
  let servesV3 = false;
  const { dial } = await listen(echo, { http2: grpcTransport(() => servesV3) });
  const gateway = { settings: { enablePush: false, initialWindowSize: 8 * 1024 * 1024 } };

  await expect(once(dial(gateway), "remoteSettings")).rejects.toThrow("Protocol error");
  expect((await unary(dial({ settings: { enablePush: false } }), "/unary")).status).toBe("0");
  servesV3 = true;
  expect((await unary(dial(gateway), "/unary")).status).toBe("0");
});

test("completes no handshake until the transport is ready, unless the client sends a request first", async () => {
  const ready = Promise.withResolvers<void>();
  const { dial, listener } = await listen(echo, {
    http2: { ...grpcTransport(() => true), ready: ready.promise },
  });
  const waiting = dial();
  let hasSettings = false;
  const handshake = once(waiting, "remoteSettings").then(() => (hasSettings = true));
  await once(waiting, "connect");
  waiting.ping(() => undefined);

  expect((await unary(dial(), "/unary")).status).toBe("0");
  expect(await (await fetch(listener.url, { method: "PUT", body: "plain" })).text()).toBe("plain");
  expect(hasSettings).toBe(false);
  ready.resolve();
  await handshake;
  expect((await unary(waiting, "/unary")).status).toBe("0");
  await once(dial(), "remoteSettings");
});
