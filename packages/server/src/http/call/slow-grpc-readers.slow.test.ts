import { constants } from "node:http2";
import { setVerifiedUser } from "@kv/http/internal/runtime";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { expect, test } from "vitest";
import { OVERLOADED } from "../../../../http/src/engine/error-pages.ts";
import { FLUSH_MAX_MS } from "../../../../http/src/engine/http2/limits.ts";
import {
  echo,
  listen,
  message,
  ok,
  openStream,
  roundTrip,
  unary,
  until,
} from "../../../../http/test/support/grpc-listener.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { RawConnection } from "../../../../http/test/support/raw-connection.ts";
import {
  CALL,
  END_HEADERS,
  frame,
  HEADERS,
  PREFACE,
  SETTINGS,
  WINDOW_UPDATE,
} from "../../../../http/test/support/raw-frames.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { StreamMetrics } from "../../streams/metrics.ts";
import { ReaderBudget } from "./reader-budget.ts";
import { markRead, markRoute } from "./request-meter.ts";

const DROPPED = `reset ${constants.NGHTTP2_INTERNAL_ERROR}`;

function budgeted(handler: HttpHandler) {
  const clock = new ManualClock();
  const metrics = new StreamMetrics();
  const readers = new ReaderBudget({ limitBytes: 1_000_000, clock, metrics, logger: silentLogger });
  const tracked: HttpHandler = async (request) => {
    const response = await handler(request);
    return readers.track(request, response) ? response : OVERLOADED;
  };
  const pass = (delayMs: number) => {
    for (let ms = 0; ms < delayMs; ms += 100) clock.advance(100);
  };
  return { tracked, readers, metrics, pass };
}

test.each([
  ["exceeds the reader budget", 3, 2_000],
  ["is unread for a minute", 1, 61_000],
])("drops only the stream whose response %s", async (_name, count, delayMs) => {
  const { tracked, metrics, pass } = budgeted((request) =>
    request.path === "/large" ? ok(message(600_000)) : echo(request),
  );
  const session = (await listen(tracked)).dial();
  const watch = await openStream(session);
  const large = await Promise.all(Array.from({ length: count }, () => openStream(session, "/large")));
  await roundTrip(session);

  pass(delayMs);

  const statuses = await Promise.all(large.map(async ({ result }) => (await result()).status));
  expect(statuses.filter((status) => status === DROPPED)).toHaveLength(Math.max(1, count - 1));
  expect(metrics.readersDropped).toBe(Math.max(1, count - 1));
  watch.stream.end();
  expect((await watch.result()).status).toBe("0");
});

test("fails large responses as soon as a user has too many, and serves another user", async () => {
  const { tracked } = budgeted((request) => {
    setVerifiedUser(request, request.header("token") ?? "");
    markRoute(request, request.path);
    if (request.path === "/read") markRead(request);
    return ok(message(400_000));
  });
  const session = (await listen(tracked)).dial();
  for (let i = 0; i < 10; i++) expect((await unary(session, "/read")).status).toBe("0");
  for (let i = 0; i < 4; i++) await openStream(session, "/read");

  expect((await unary(session, "/read")).status).toBe("14");
  expect((await unary(session, "/write")).status).toBe(DROPPED);
  expect((await unary(session, "/write", message(1), { token: "other" })).status).toBe("0");
});

async function* oneLargeMessage() {
  yield message(400_000);
}

test("counts a large message of a streaming response as soon as it is produced", async () => {
  const { tracked, metrics } = budgeted(() => ok(oneLargeMessage()));
  const session = (await listen(tracked)).dial();
  for (let i = 0; i < 10; i++) expect((await unary(session, "/stream")).status).toBe("0");
  for (let i = 0; i < 4; i++) await openStream(session);

  expect(metrics.readerBytes).toBe(4 * 400_005);
  expect((await unary(session, "/stream")).status).toBe(DROPPED);
});

test("disconnects a client whose socket still holds the output of a dropped stream", async () => {
  const requests: HttpRequest[] = [];
  const { tracked, pass } = budgeted((request) => (requests.push(request), ok(message(32_000_000))));
  const { listener, clock } = await listen(tracked);
  await using connection = await RawConnection.open(listener.url);
  const windows = frame(SETTINGS, 0, 0, "\0\x04\x7f\0\0\0") + frame(WINDOW_UPDATE, 0, 0, "\x7f\0\0\0");
  connection.pause();
  connection.send(PREFACE + windows + frame(HEADERS, END_HEADERS, 1, CALL));
  await until(() => expect(requests).toMatchObject([{ socket: { writableNeedDrain: true } }]));

  pass(61_000);
  clock.advance(FLUSH_MAX_MS + 1_000);

  expect(requests).toMatchObject([{ socket: { destroyed: true } }]);
});

test("lets a stream's reservation grow up to the budget, and releases it with the stream", async () => {
  const requests: HttpRequest[] = [];
  const holder = { reservedBytes: 0 };
  const { tracked, readers, metrics, pass } = budgeted((request) => {
    requests.push(request);
    return ok(
      Object.assign(holder, { [Symbol.asyncIterator]: () => request.chunks[Symbol.asyncIterator]() }),
    );
  });
  const { stream } = await openStream((await listen(tracked)).dial());

  while (readers.mayReserve(requests[0]!, 100_000)) holder.reservedBytes += 100_000;

  expect(holder.reservedBytes).toBe(500_000);
  expect(metrics.readerBytes).toBeGreaterThan(490_000);
  stream.close(constants.NGHTTP2_CANCEL);
  await until(() => (pass(100), expect(metrics.readerBytes).toBe(0)));
});
