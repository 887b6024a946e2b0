import { Duplex } from "node:stream";
import { Socket } from "node:net";
import { assert as assertProperty, property, string } from "fast-check";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { ManualClock } from "../../test/support/manual-clock.ts";
import { RawConnection } from "../../test/support/raw-connection.ts";
import { silentLogger } from "../../test/support/silent-logger.ts";
import { SMUGGLING_VECTORS } from "../../test/support/smuggling-vectors.ts";
import { RequestScheduler } from "./request-scheduler.ts";
import { WriteBatcher } from "./kv/write-batcher.ts";
import { Deadlines, SWEEP_INTERVAL_MS } from "./kv/deadlines.ts";
import type { Listener } from "./engine.ts";
import { KvConnection } from "./kv/kv-connection.ts";
import { kvEngineWith } from "./kv/kv.ts";
import {
  BODY_DROP_MAX_BYTES,
  BODY_QUEUE_MAX_BYTES,
  BODY_STEP_BYTES,
  BODY_STEP_MS,
  HEAD_TIME_MAX_MS,
  LINGER_MS,
  PIPELINE_MAX_BYTES,
} from "./limits.ts";
import { scheduler } from "../runtime/scheduler.ts";

const GET = "GET /a HTTP/1.1\r\nHost: localhost\r\n\r\n";
const SECOND_MS = 1_000;
const DAY_MS = 86_400_000;

let clock: ManualClock;
let listener: Listener;
let handler: HttpHandler;
let requestCount: number;

beforeEach(async () => {
  // The scheduler defers requests by real time, which would break the tests that count iterations.
  vi.spyOn(scheduler, "mayRun").mockReturnValue(true);
  clock = new ManualClock();
  requestCount = 0;
  handler = () => text("ok");
  const listen = kvEngineWith(clock);
  const options = { host: "127.0.0.1", port: 0, tls: null, logger: silentLogger };
  listener = await listen(countAndHandle, options);
});

afterEach(async () => {
  await listener.close();
});

function text(body: string): HttpResponse {
  return { status: 200, headers: [], body };
}

/** An in-memory socket. Pushed data is input, and writes stay pending until `release`. */
class FakeSocket extends Duplex {
  writtenCount = 0;
  #release: (() => void) | null = null;

  constructor() {
    super({ allowHalfOpen: true, decodeStrings: true });
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.writtenCount += chunk.length;
    this.#release = done;
  }

  override _writev(chunks: readonly { readonly chunk: Buffer }[], done: () => void): void {
    for (const { chunk } of chunks) this.writtenCount += chunk.length;
    this.#release = done;
  }

  /** Completes the last write, as if the client had read it. */
  release(): void {
    this.#release?.();
  }
}

function countAndHandle(request: HttpRequest): HttpResponse | Promise<HttpResponse> {
  requestCount++;
  return handler(request);
}

function connectionOn(socket: FakeSocket): KvConnection {
  const context = {
    handler: countAndHandle,
    logger: silentLogger,
    warnings: new WarningLimiter(silentLogger, clock),
    deadlines: new Deadlines(clock),
    batcher: new WriteBatcher(),
    requestScheduler: new RequestScheduler(),
    isLeaving: false,
    isClosing: false,
  };
  return new KvConnection(socket as unknown as Socket, context);
}

async function iteration(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

test("delivers the response before a stream that is aborted in the same iteration", async () => {
  handler = (request) => ({
    status: 200,
    headers: [],
    body: request.query === "wait" ? (async function* () {})() : "done",
  });
  const socket = new FakeSocket();
  connectionOn(socket);

  socket.push("GET /a HTTP/1.1\r\nHost: localhost\r\n\r\nGET /a?wait HTTP/1.1\r\nHost: localhost\r\n\r\n");
  socket.push(null);
  await iteration();

  expect(socket.writtenCount).toBeGreaterThan("HTTP/1.1 200 OK".length);
});

describe("request smuggling", () => {
  test.each(SMUGGLING_VECTORS)("%s returns %i and later input is not parsed", async (_name, status, head) => {
    await using connection = await RawConnection.open(listener.url);

    connection.send(`${head}\r\nGET /hidden HTTP/1.1\r\nHost: localhost\r\n\r\n`);

    // An empty line before a request is allowed, so this request is valid.
    const isGood = head.startsWith("\r\n");
    if (isGood) {
      expect(await connection.until("ok")).toContain("200 OK");
      return;
    }
    const response = await connection.untilClosed();
    expect(response).toMatch(new RegExp(`^HTTP/1\\.1 ${status} [^\\r]+\\r\\n`));
    expect(response.split("HTTP/1.1 ")).toHaveLength(2);
    expect(requestCount).toBe(0);
  });

  test.each([
    ["a size that is no number", "zz\r\n"],
    ["a bare LF", "1\na\r\n0\r\n\r\n"],
    ["data longer than its size", "1\r\nab\r\n0\r\n\r\n"],
  ])("returns 400 for chunks with %s", async (_name, body) => {
    handler = async (request) => text(String((await request.body(100)).length));
    await using connection = await RawConnection.open(listener.url);
    const head = "PUT /a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";

    connection.send(`${head}${body}${GET}`);

    expect(await connection.untilClosed()).toMatch(/^HTTP\/1\.1 400 .*400 Bad Request$/s);
  });
});

/** Sends one byte per simulated second, each in its own iteration, for `durationMs`. */
async function trickle(socket: FakeSocket, bytes: string, durationMs: number): Promise<void> {
  for (let at = 0; at * SECOND_MS < durationMs && !socket.destroyed; at++) {
    if (!socket.readableEnded) socket.push(bytes.charAt(at % bytes.length));
    clock.advance(SECOND_MS);
    socket.release();
    await iteration();
  }
}

describe("slow clients", () => {
  test("times out a head that arrives byte by byte", async () => {
    const socket = new FakeSocket();
    connectionOn(socket);

    await trickle(socket, "GET /aaaaaaaaaa", HEAD_TIME_MAX_MS - SECOND_MS);
    expect(socket.writtenCount).toBe(0);
    await trickle(socket, "a", LINGER_MS + 3 * SECOND_MS);

    expect(socket.writtenCount).toBeGreaterThan(0);
    expect(socket.destroyed).toBe(true);
    expect(requestCount).toBe(0);
  });

  test("aborts a body that arrives byte by byte and notifies the handler", async () => {
    const { promise: failed, resolve } = Promise.withResolvers<unknown>();
    handler = async (request) => {
      await Promise.resolve(request.body(10_000)).catch(resolve);
      return text("");
    };
    const socket = new FakeSocket();
    connectionOn(socket);
    socket.push("PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999\r\n\r\n");
    await iteration();

    await trickle(socket, "x", BODY_STEP_MS + SECOND_MS);

    expect(socket.destroyed).toBe(true);
    expect(await failed).toMatchObject({ code: "aborted" });
  });

  test("accepts a body of any duration if it keeps the minimum rate", async () => {
    handler = async (request) => text(String((await request.body(1_000_000)).length));
    const socket = new FakeSocket();
    connectionOn(socket);
    const size = 100 * BODY_STEP_BYTES;
    socket.push(`PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${size}\r\n\r\n`);
    for (let sent = 0; sent < size; sent += BODY_STEP_BYTES) {
      await iteration();
      clock.advance(BODY_STEP_MS - SECOND_MS);
      socket.push("x".repeat(BODY_STEP_BYTES));
    }
    await iteration();

    expect(socket.destroyed).toBe(false);
    expect(socket.writtenCount).toBeGreaterThan(0);
  });

  test("does not time out a client that is idle or waits for 100 Continue or a response", async () => {
    const response = Promise.withResolvers<HttpResponse>();
    handler = () => response.promise;
    const expecting = new FakeSocket();
    const idle = new FakeSocket();
    connectionOn(expecting);
    connectionOn(idle);
    expecting.push("PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n");
    await iteration();

    clock.advance(DAY_MS);
    expect([expecting.destroyed, idle.destroyed]).toEqual([false, false]);
    response.resolve(text("late"));
    await iteration();

    expect(expecting.writtenCount).toBeGreaterThan(0);
  });

  test("does not time out a body that the handler is not reading", async () => {
    handler = () => Promise.withResolvers<HttpResponse>().promise;
    const socket = new FakeSocket();
    connectionOn(socket);
    socket.push("PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9999999\r\n\r\n");
    socket.push("x".repeat(BODY_QUEUE_MAX_BYTES));
    await iteration();
    expect(socket.isPaused()).toBe(true);

    clock.advance(DAY_MS);

    expect(socket.destroyed).toBe(false);
  });

  test("destroys the socket of a rejected client that does not close", async () => {
    const socket = new FakeSocket();
    connectionOn(socket);
    socket.push("GARBAGE\r\n\r\n");
    await iteration();
    socket.release();
    await iteration();

    expect(socket.destroyed).toBe(false);
    clock.advance(LINGER_MS + SWEEP_INTERVAL_MS);

    expect(socket.destroyed).toBe(true);
  });
});

describe("clients that do not read", () => {
  test("get no further responses until they read", async () => {
    const socket = new FakeSocket();
    handler = () => text("x".repeat(10_000));
    connectionOn(socket);

    socket.push(GET.repeat(1_000));
    await iteration();

    expect(requestCount).toBeLessThan(10);
    expect(socket.isPaused()).toBe(true);
    const before = requestCount;
    socket.release();
    await iteration();
    socket.release();
    await iteration();
    expect(requestCount).toBeGreaterThan(before);
  });

  test("are paused when pipelined input piles up during a slow response", async () => {
    handler = () => Promise.withResolvers<HttpResponse>().promise;
    const socket = new FakeSocket();
    connectionOn(socket);
    socket.push(GET);
    await iteration();

    socket.push(GET.repeat(Math.ceil(PIPELINE_MAX_BYTES / GET.length)));
    await iteration();

    expect(socket.isPaused()).toBe(true);
    expect(requestCount).toBe(1);
  });

  test("apply backpressure to a stream's source", async () => {
    let chunkCount = 0;
    handler = () => ({
      status: 200,
      headers: [],
      body: (async function* () {
        for (;;) {
          chunkCount++;
          yield Buffer.alloc(10_000);
        }
      })(),
    });
    const socket = new FakeSocket();
    const connection = connectionOn(socket);
    socket.push(GET);
    for (let count = 0; count < 100; count++) await iteration();

    expect(chunkCount).toBeLessThan(20);
    const before = chunkCount;
    for (let count = 0; count < 20; count++) {
      socket.release();
      await iteration();
    }

    expect(chunkCount).toBeGreaterThan(before);
    connection.destroy();
  });

  test("are disconnected if an unread body exceeds the discard limit", async () => {
    handler = () => text("no");
    await using connection = await RawConnection.open(listener.url);
    const size = 2 * BODY_DROP_MAX_BYTES;

    connection.send(`PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${size}\r\n\r\n`);
    connection.send("x".repeat(size));

    // Without Connection: close, a well-behaved client would reuse the connection.
    expect(await connection.untilClosed()).toMatch(/200 OK.*\r\nConnection: close\r\n.*no$/s);
  });
});

test("responds to a thousand pipelined requests in order", async () => {
  handler = (request) =>
    request.path.endsWith("0") ? Promise.resolve(text(request.path)) : text(request.path);
  await using connection = await RawConnection.open(listener.url);
  const paths = Array.from({ length: 1_000 }, (_, number) => `/${number}`);

  connection.send(paths.map((path) => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`).join(""));
  connection.send("GET /last HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");

  const responses = await connection.untilClosed();
  expect([...responses.matchAll(/\r\n\r\n(\/(?:\d+|last))/g)].map((match) => match[1])).toEqual([
    ...paths,
    "/last",
  ]);
});

describe("Connection: close", () => {
  const LAST = "GET /a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";

  test.each([
    { name: "closes immediately after a complete request", rest: "\r\n", lingers: false },
    { name: "lingers if more input follows", rest: `\r\n${GET}`, lingers: true },
    { name: "lingers if a body is outstanding", rest: "Content-Length: 5\r\n\r\n", lingers: true },
  ])("$name", async ({ rest, lingers }) => {
    using end = vi.spyOn(Socket.prototype, "end");
    await using connection = await RawConnection.open(listener.url);

    connection.send(LAST + rest);

    expect(await connection.untilClosed()).toMatch(/200 OK.*ok$/s);
    // Only the server's sockets allow a half-open connection.
    expect(end.mock.contexts.some((socket) => socket instanceof Socket && socket.allowHalfOpen)).toBe(
      lingers,
    );
  });

  test("does not truncate output that the kernel has not accepted yet", async () => {
    const large = "x".repeat(16_000_000);
    handler = () => ({ status: 200, headers: [["X-Large", large]], body: "end" });
    await using connection = await RawConnection.open(listener.url);

    connection.send(`${LAST}\r\n`);

    expect((await connection.untilClosed()).slice(-3)).toBe("end");
  });
});

test("a pipelined read sees the preceding write", async () => {
  let value = "old";
  const write = Promise.withResolvers<HttpResponse>();
  handler = (request) => (request.method === "PUT" ? write.promise : text(`<${value}>`));
  await using connection = await RawConnection.open(listener.url);

  connection.send(`PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n${GET}`);
  await iteration();
  value = "new";
  write.resolve(text("written"));

  expect(await connection.until(">")).toMatch(/written.*<new>$/s);
});

test("five hundred idle connections stay usable and need no timer", async () => {
  const connections: RawConnection[] = [];
  for (let count = 0; count < 500; count++) connections.push(await RawConnection.open(listener.url));
  clock.advance(DAY_MS);

  for (const connection of connections) connection.send(GET);
  const responses = await Promise.all(connections.map((connection) => connection.until("ok")));

  expect(responses.every((response) => response.endsWith("ok"))).toBe(true);
  expect(clock.timerCount).toBe(0);
  for (const connection of connections) await connection[Symbol.asyncDispose]();
});

describe("a client that half-closes", () => {
  test("still receives the responses to its requests", async () => {
    const { promise, resolve } = Promise.withResolvers<HttpResponse>();
    handler = (request) => (request.path === "/slow" ? promise : text("fast"));
    await using connection = await RawConnection.open(listener.url);

    connection.send(`GET /slow HTTP/1.1\r\nHost: localhost\r\n\r\n${GET}`);
    connection.endHalf();
    await iteration();
    resolve(text("slow"));

    expect(await connection.untilClosed()).toMatch(/slow.*fast$/s);
  });

  test("inside a head gets 400", async () => {
    await using connection = await RawConnection.open(listener.url);

    connection.send("GET /a HT");
    connection.endHalf();

    expect(await connection.untilClosed()).toMatch(/^HTTP\/1\.1 400 /);
  });

  test("inside a body gets 400, and the handler's read is aborted", async () => {
    const { promise: failed, resolve } = Promise.withResolvers<unknown>();
    handler = async (request) => {
      await Promise.resolve(request.body(100)).catch(resolve);
      return text("");
    };
    await using connection = await RawConnection.open(listener.url);

    connection.send("PUT /a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nabc");
    connection.endHalf();

    expect(await connection.untilClosed()).toMatch(/^HTTP\/1\.1 400 /);
    expect(await failed).toMatchObject({ code: "aborted" });
  });

  test("during a watch stops the stream", async () => {
    const { promise: stopped, resolve } = Promise.withResolvers<void>();
    handler = () => ({
      status: 200,
      headers: [],
      body: {
        [Symbol.asyncIterator]: () => ({
          next: () => Promise.withResolvers<IteratorResult<string>>().promise,
          return: () => {
            resolve();
            return Promise.resolve({ done: true, value: undefined });
          },
        }),
      },
    });
    await using connection = await RawConnection.open(listener.url);
    connection.send(GET);
    await connection.until("\r\n\r\n");

    connection.endHalf();

    await stopped;
    await connection.untilClosed();
  });
});

test("a connection reset aborts the request", async () => {
  const { promise: aborted, resolve } = Promise.withResolvers<void>();
  const requested = Promise.withResolvers<void>();
  handler = (request) => {
    request.signal.addEventListener("abort", () => resolve());
    requested.resolve();
    return Promise.withResolvers<HttpResponse>().promise;
  };
  await using connection = await RawConnection.open(listener.url);
  connection.send(GET);
  await requested.promise;

  connection.reset();

  await aborted;
});

test("releases a response that arrives after the client disconnected", async () => {
  const { promise: stopped, resolve } = Promise.withResolvers<void>();
  const requested = Promise.withResolvers<void>();
  const gone = Promise.withResolvers<void>();
  const response = Promise.withResolvers<HttpResponse>();
  handler = (request) => {
    request.signal.addEventListener("abort", () => gone.resolve());
    requested.resolve();
    return response.promise;
  };
  const connection = await RawConnection.open(listener.url);
  connection.send(GET);
  await requested.promise;
  connection.reset();
  await gone.promise;
  await iteration();

  const end = { done: true as const, value: undefined };
  const source = {
    next: () => Promise.resolve(end),
    return: () => {
      resolve();
      return Promise.resolve(end);
    },
  };
  response.resolve({ status: 200, headers: [], body: { [Symbol.asyncIterator]: () => source } });

  await stopped;
});

test("rejects header injection by a handler with a 500", async () => {
  const unit = string({ unit: "binary", maxLength: 12 });
  await assertProperty(
    property(unit, unit, async (before, behind) => {
      handler = () => ({
        status: 301,
        headers: [["Location", `/${before}\r\nX-Evil: 1\r\n\r\nHTTP/1.1 200 OK${behind}`]],
        body: "x",
      });
      await using connection = await RawConnection.open(listener.url);

      connection.send("GET / HTTP/1.0\r\n\r\n");

      const response = await connection.untilClosed();
      expect(response.startsWith("HTTP/1.1 500 ")).toBe(true);
      expect(response).not.toContain("Evil");
    }),
    { numRuns: 50 },
  );
});
