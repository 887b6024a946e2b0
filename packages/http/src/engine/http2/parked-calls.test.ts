// Checks what a call releases when it parks, and what it keeps until it is over.

import type { HttpHandler } from "@kv/rafthttp/http";
import { expect, onTestFinished, test, vi } from "vitest";
import { call, listen, message, ok, unary, until } from "../../../test/support/grpc-listener.ts";
import { processPools } from "../../memory/allocation.ts";
import { processLimits } from "../../memory/process-limits.ts";
import { uploadBacklog, uploadBudget } from "../../memory/upload-budget.ts";
import { LARGE_BODY_BYTES } from "../upload.ts";
import { responseShareBytes } from "./call-queues.ts";
import { inputBudget } from "./input-budget.ts";
import { BUFFERED_RESPONSES_BYTES, FREE_STREAMS, STREAM_COST, streamBudget } from "./limits.ts";
import { isGrpcCall } from "./stream-request.ts";

/** Returns a function that counts the active calls, without those that other test files have left in this process. */
function callCounter(): () => number {
  const before = BUFFERED_RESPONSES_BYTES / responseShareBytes();
  return () => Math.round(BUFFERED_RESPONSES_BYTES / responseShareBytes() - before);
}

/** A listener whose calls read their message, add their `park` function to `parks`, and wait for `release`. */
async function waiting() {
  const released = Promise.withResolvers<void>();
  const parks: (() => void)[] = [];
  const handler: HttpHandler = async (request) => {
    await request.body(1_000_000);
    if (isGrpcCall(request)) parks.push(() => request.output.park?.());
    await released.promise;
    return ok(null);
  };
  return { session: (await listen(handler)).dial(), parks, release: released.resolve };
}

test.each([1, 20_000, 200_000])(
  "a parked call of %i bytes keeps only its stream's cost",
  async (sizeBytes) => {
    const activeCalls = callCounter();
    const { session, parks, release } = await waiting();
    using reserve = vi.spyOn(uploadBudget, "reserve");
    using releaseUpload = vi.spyOn(uploadBudget, "release");
    const count = FREE_STREAMS + 1;
    const results = Array.from({ length: count }, () => unary(session, "/lock", message(sizeBytes)));
    await until(() => expect(parks).toHaveLength(count));
    const streamBytes = streamBudget.total;
    expect(streamBytes).toBeGreaterThan(STREAM_COST.residentBytes);
    expect(activeCalls()).toBe(count);

    for (const park of [...parks, ...parks]) park();

    expect([activeCalls(), uploadBacklog.total, inputBudget.total]).toEqual([0, 0, 0]);
    const uploads = new Set(reserve.mock.calls.map(([upload]) => upload));
    expect(uploads.size).toBe(sizeBytes < LARGE_BODY_BYTES ? 0 : count);
    await until(() => expect(releaseUpload).toHaveBeenCalledTimes(uploads.size));
    expect(streamBudget.total).toBe(streamBytes);
    release();
    for (const { status } of await Promise.all(results)) expect(status).toBe("0");
    expect(activeCalls()).toBe(0);
  },
);

test("if memory is short, a call that parks starts the next call of its method", async () => {
  const activeCalls = callCounter();
  const { session, parks, release } = await waiting();
  const takenBytes = processPools(processLimits()).streams.limit - 300_000;
  streamBudget.add("other", takenBytes);
  onTestFinished(() => streamBudget.add("other", -takenBytes));
  const results = Array.from({ length: 10 }, () => unary(session, "/lock"));
  await until(() => expect(parks).toHaveLength(8));
  expect(activeCalls()).toBe(8);

  parks[0]!();
  parks[1]!();

  await until(() => expect(parks).toHaveLength(10));
  release();
  for (const { status } of await Promise.all(results)) expect(status).toBe("0");
});

test("a call parks when its response is a stream without a known end", async () => {
  const activeCalls = callCounter();
  const { dial } = await listen((request) => ok(request.chunks));
  const { stream, result } = call(dial(), "/watch");
  await new Promise((resolve) => stream.once("response", resolve));

  expect(activeCalls()).toBe(0);
  stream.end();
  expect((await result()).status).toBe("0");
});
