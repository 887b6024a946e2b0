import { once } from "node:events";
import { constants, type ClientHttp2Session } from "node:http2";
import { setImmediate } from "node:timers/promises";
import type { HttpHandler } from "@kv/rafthttp/http";
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { processPools } from "../../memory/allocation.ts";
import { processLimits } from "../../memory/process-limits.ts";
import { uploadBacklog } from "../../memory/upload-budget.ts";
import {
  call,
  echo,
  listen,
  message,
  ok,
  roundTrip,
  unary,
  until,
} from "../../../test/support/grpc-listener.ts";
import { responseShareBytes } from "./call-queues.ts";
import {
  BACKLOG,
  CONCURRENT_STREAMS,
  NARROW_STALL_MS,
  STREAM_COST,
  streamBudget,
  WIDE_INPUT_BYTES,
  WINDOWS,
} from "./limits.ts";
import { inputBudget } from "./input-budget.ts";
import { GrpcCode } from "./grpc-status.ts";
import type { StreamRequest } from "./stream-request.ts";

const POOLS = processPools(processLimits());
const MB = 1_000_000;

/** Charges `sizeBytes` to the test's own address, which gets no reserve after that, until the result is disposed. */
function take(budget: typeof streamBudget, sizeBytes: number): Disposable {
  budget.add("127.0.0.1", sizeBytes);
  return { [Symbol.dispose]: () => budget.add("127.0.0.1", -sizeBytes) };
}

function takeAll(streamBytes: number, backlogBytes: number, inputBytes: number): Disposable {
  const taken = [
    take(streamBudget, streamBytes),
    take(uploadBacklog, backlogBytes),
    take(inputBudget, inputBytes),
  ];
  return { [Symbol.dispose]: () => taken.forEach((one) => one[Symbol.dispose]()) };
}

/** A listener whose `/blocked` calls read their message and wait for `release`. It echoes other calls. */
async function blocking() {
  const released = Promise.withResolvers<void>();
  const state = { startedCount: 0, readCount: 0 };
  const server = await listen(async (request) => {
    if (request.path !== "/blocked") return echo(request);
    state.startedCount++;
    await request.body(4 * MB);
    state.readCount++;
    await released.promise;
    return ok(null);
  });
  const session = server.dial({ maxSessionMemory: 1_000 });
  await roundTrip(session);
  return { ...server, session, state, release: released.resolve };
}

const burst = (session: ClientHttp2Session, count: number, path: string, body?: Buffer) =>
  Array.from({ length: count }, () => unary(session, path, body));

const statusesOf = async (results: Promise<{ status: unknown }>[]) =>
  new Set((await Promise.all(results)).map(({ status }) => status));

test.each([
  ["grpc-go", {}],
  ["grpc-java", { enablePush: false, maxConcurrentStreams: 0, initialWindowSize: 2 ** 20 }],
  ["gRPC's C core", { customSettings: { 0xfe03: 1 } }],
  ["HAProxy", { enablePush: false, maxConcurrentStreams: 100 }],
])("announces the same windows and the same high limit on streams to %s", async (_name, settings) => {
  const [{ maxConcurrentStreams, initialWindowSize }] = await once(
    (await listen(echo)).dial({ settings }),
    "remoteSettings",
  );

  expect(maxConcurrentStreams).toBe(Math.min(65_536, CONCURRENT_STREAMS));
  expect(maxConcurrentStreams).toBeGreaterThan(1_900);
  expect(initialWindowSize).toBe(WINDOWS.streamBytes);
});

test.each([1, 20_000, 200_000])(
  "serves other calls and streams while 500 calls of %i bytes wait for their results or for memory",
  async (sizeBytes) => {
    const { session, state, release } = await blocking();
    using _ = takeAll(POOLS.streams.limit - 3 * MB, BACKLOG.stepwiseBytes, WIDE_INPUT_BYTES);
    const blocked = burst(session, 500, "/blocked", message(sizeBytes));
    await until(() => expect(state.readCount).toBeGreaterThan(0));

    expect((await unary(session, "/unary", message(7_000))).body).toHaveLength(7_005);
    expect((await unary(session, "/stream", message(300_000))).body).toHaveLength(300_005);
    expect(session.remoteSettings.initialWindowSize).toBe(WINDOWS.narrowBytes);
    expect(state.startedCount * STREAM_COST.residentBytes).toBeLessThan(1.5 * MB);
    release();
    expect(await statusesOf(blocked)).toEqual(new Set(["0"]));
  },
);

test("starts every call of a burst immediately while there is memory", async () => {
  const { session, state, release } = await blocking();

  const blocked = burst(session, 400, "/blocked", message(9_000));

  await until(() => expect(state.readCount).toBe(400));
  expect(session.remoteSettings.initialWindowSize).toBe(WINDOWS.streamBytes);
  release();
  expect(await statusesOf(blocked)).toEqual(new Set(["0"]));
});

test.each([
  [BACKLOG.eagerBytes, BACKLOG.stepwiseCount],
  [BACKLOG.stepwiseBytes, 1],
])("with %i bytes in the backlog, a connection uploads %i messages at a time", async (takenBytes, count) => {
  const { session, dial, state, release } = await blocking();
  const blocked = [];
  {
    using _ = takeAll(0, takenBytes, WIDE_INPUT_BYTES);
    blocked.push(...burst(session, 30, "/blocked", message(100_000)));
    await until(() => expect(state.readCount).toBe(count));
    expect((await unary(dial(), "/unary", message(MB))).body).toHaveLength(MB + 5);
    await roundTrip(session);
    expect(state.readCount).toBe(count);
    expect(session.remoteSettings.initialWindowSize).toBe(WINDOWS.narrowBytes);
  }

  release();

  expect(await statusesOf(blocked)).toEqual(new Set(["0"]));
  await until(() => expect(session.remoteSettings.initialWindowSize).toBe(WINDOWS.streamBytes));
});

test.each([1, 20_000])(
  "parked calls of %i bytes do not delay a later call of their method",
  async (sizeBytes) => {
    const released = Promise.withResolvers<void>();
    const { dial } = await listen(async (request) => {
      await request.body(MB);
      if (request.header("token") === "last") released.resolve();
      (request as StreamRequest).output.park?.();
      await released.promise;
      return ok(null);
    });
    const session = dial();
    using _ = takeAll(POOLS.streams.limit - 3 * MB, BACKLOG.stepwiseBytes, WIDE_INPUT_BYTES);

    const waiters = burst(session, 140, "/lock", message(sizeBytes));
    const last = unary(session, "/lock", message(sizeBytes), { token: "last" });

    expect(await statusesOf([...waiters, last])).toEqual(new Set(["0"]));
  },
);

test("never starts a waiting call that was cancelled or has timed out", async () => {
  const { session, state, clock, release } = await blocking();
  using _ = take(streamBudget, POOLS.streams.limit - 300_000);
  const running = burst(session, 8, "/blocked");
  const cancelled = call(session, "/blocked");
  const late = unary(session, "/blocked", message(1), { "grpc-timeout": "1S" });
  cancelled.stream.end(message(1));
  await roundTrip(session);

  cancelled.stream.close(constants.NGHTTP2_CANCEL);
  await roundTrip(session);
  clock.advance(3_000);
  expect((await late).status).not.toBe("0");
  release();

  expect(await statusesOf([...running, unary(session, "/blocked")])).toEqual(new Set(["0"]));
  expect(state.startedCount).toBe(9);
});

test("rejects a waiting call if others have taken its memory when its turn comes", async () => {
  const { session, state, release } = await blocking();
  using _ = take(streamBudget, POOLS.streams.limit - 300_000);
  const [running, waiting] = [burst(session, 8, "/blocked"), burst(session, 5, "/blocked")];
  await until(() => expect(state.readCount).toBe(8));
  await roundTrip(session);
  streamBudget.add("127.0.0.1", MB);
  onTestFinished(() => streamBudget.add("127.0.0.1", -MB));

  release();

  expect(await statusesOf(running)).toEqual(new Set(["0"]));
  expect(await statusesOf(waiting)).toEqual(new Set([String(GrpcCode.ResourceExhausted)]));
});

test.each([
  ["its start", streamBudget, POOLS.streams.limit - 300_000, 8],
  ["its upload", uploadBacklog, BACKLOG.stepwiseBytes, 1],
])(
  "at shutdown, refuses a call that waits for %s, so that its client may repeat it",
  async (_name, budget, takenBytes, count) => {
    const { session, listener, state, release } = await blocking();
    using _ = take(budget, takenBytes);
    const results = burst(session, 12, "/blocked", message(100_000));
    await until(() => expect(state.readCount).toBe(count));
    await roundTrip(session);

    const closed = listener.close();

    expect(await statusesOf(results.slice(count))).toEqual(
      new Set([`reset ${constants.NGHTTP2_REFUSED_STREAM}`]),
    );
    release();
    expect(await statusesOf(results.slice(0, count))).toEqual(new Set(["0"]));
    expect(state.readCount).toBe(count);
    await closed;
  },
);

test("reads the requests of waiting calls while the input budget has space", async () => {
  const { session, state, release } = await blocking();
  using _ = takeAll(POOLS.streams.limit - 300_000, BACKLOG.stepwiseBytes, 0);

  const blocked = burst(session, 12, "/blocked", message(MB));

  await until(() => expect(inputBudget.total).toBeGreaterThan(10.9 * MB));
  expect(state.readCount).toBeLessThanOrEqual(1);
  release();
  expect(await statusesOf(blocked)).toEqual(new Set(["0"]));
});

test("widens all connections if a running call stalls, but not while calls wait for their results", async () => {
  const { session, dial, clock, state, release } = await blocking();
  const other = dial();
  using _ = takeAll(0, BACKLOG.stepwiseBytes, WIDE_INPUT_BYTES);
  const windowsLater = async () => {
    for (let i = 0; i < 4; i++) {
      clock.advance(NARROW_STALL_MS);
      await Promise.all([session, other].map(roundTrip));
    }
    return [session, other].map(({ remoteSettings }) => remoteSettings.initialWindowSize);
  };
  const blocked = burst(session, 3, "/blocked", message(MB));
  await unary(other, "/unary", message(100_000));
  await until(() => expect(state.readCount).toBe(1));
  await roundTrip(session);
  expect(await windowsLater()).toEqual([WINDOWS.narrowBytes, WINDOWS.narrowBytes]);

  const stalled = call(other, "/unary");
  stalled.stream.write(message(MB).subarray(0, 100));
  await roundTrip(other);

  expect(await windowsLater()).toEqual([WINDOWS.streamBytes, WINDOWS.streamBytes]);
  stalled.stream.destroy();
  release();
  expect(await statusesOf(blocked)).toEqual(new Set(["0"]));
});

const clientSettings = fc.record(
  {
    enablePush: fc.boolean(),
    maxConcurrentStreams: fc.constantFrom(0, 1, 100, 2 ** 31 - 1),
    initialWindowSize: fc.constantFrom(100, 65_535, 65_536, 2 ** 24),
  },
  { requiredKeys: [] },
);

test("with any client settings, a burst that exceeds the free memory waits and succeeds", async () => {
  let released = Promise.withResolvers<void>();
  const { dial } = await listen(async (request) => {
    await request.body(2 * MB);
    await released.promise;
    return ok(null);
  });
  const clients = fc.array(clientSettings, { minLength: 1, maxLength: 2 });
  const sizes = fc.integer({ min: 30_000, max: 1.5 * MB });

  const property = fc.property(clients, sizes, async (all, sizeBytes) => {
    const sessions = all.map((settings) => dial({ settings, maxSessionMemory: 1_000 }));
    await Promise.all(sessions.map(roundTrip));
    // A client can use its connection's window before it learns that its streams are narrow.
    const freeBytes = all.length * (2 * WINDOWS.connectionBytes + 4 * MB);
    using _ = takeAll(0, BACKLOG.stepwiseBytes, POOLS.input.limit - freeBytes);
    const body = message(sizeBytes);

    const results = sessions.flatMap((one) =>
      burst(one, Math.ceil((2 * freeBytes) / all.length / sizeBytes), "/unary", body),
    );

    // No call finishes until the clients have sent all that their windows allow.
    for (const session of sessions)
      for (let sentBytes = -Infinity; session.socket.bytesWritten - sentBytes > 1_000;) {
        sentBytes = session.socket.bytesWritten;
        await roundTrip(session);
      }
    released.resolve();

    expect(await statusesOf(results)).toEqual(new Set(["0"]));
    released = Promise.withResolvers();
    for (const session of sessions) session.destroy();
  });
  await fc.assert(property, { numRuns: sampled(10) });
});

const group = fc.record({
  connection: fc.nat(2),
  count: fc.integer({ min: 1, max: 40 }),
  sizeBytes: fc.oneof(fc.nat(1_000), fc.integer({ min: 8_150, max: 8_200 }), fc.nat(300_000)),
  kind: fc.constantFrom("grpc", "grpc", "plain", "plain without a length"),
  isCancelled: fc.boolean(),
});

test("any mix of bursts and cancellations arrives whole, stays within the backlog, and releases everything", async () => {
  let peakBytes = 0;
  const handler: HttpHandler = async (request) => {
    const { length } = await request.body(MB);
    peakBytes = Math.max(peakBytes, uploadBacklog.total);
    await setImmediate();
    return ok(String(length));
  };
  const { dial } = await listen(handler);
  const sessions = [0, 1, 2].map(() => dial({ maxSessionMemory: 1_000 }));
  const freeStreamBytes = fc.constantFrom(2 * MB, POOLS.streams.limit);
  const backlogBytes = fc.constantFrom(0, BACKLOG.eagerBytes - 200_000, BACKLOG.stepwiseBytes - 200_000);

  const property = fc.property(
    fc.array(group, { maxLength: 8 }),
    freeStreamBytes,
    backlogBytes,
    fc.constantFrom(0, WIDE_INPUT_BYTES - 200_000),
    async (groups, freeBytes, takenBytes, inputBytes) => {
      {
        using _ = takeAll(POOLS.streams.limit - freeBytes, takenBytes, inputBytes);
        const checks = groups.flatMap(({ connection, count, sizeBytes, kind, isCancelled }) =>
          Array.from({ length: count }, async (_item, at) => {
            const body = message(sizeBytes);
            const { stream, result } = call(sessions[connection]!, "/unary", {
              ...(kind !== "grpc" && { "content-type": "text/plain" }),
              ...(kind === "plain" && { "content-length": body.length }),
            });
            stream.end(body);
            if (!isCancelled || at % 2 === 0)
              return expect(String((await result()).body)).toBe(String(body.length));
            for (let turn = 0; turn < at; turn++) await setImmediate();
            stream.destroy();
          }),
        );
        await Promise.all(checks);
      }
      await until(() =>
        expect([streamBudget.total, uploadBacklog.total, inputBudget.total, responseShareBytes()]).toEqual([
          0,
          0,
          0,
          Infinity,
        ]),
      );
    },
  );
  await fc.assert(property, { numRuns: sampled(40) });

  expect(peakBytes).toBeLessThan(POOLS.backlog.limit);
});
