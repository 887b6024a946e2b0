// Drives a readers' budget with random requests, and checks its invariants after each step.

import { Socket } from "node:net";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../../testing/support/sampled.mjs";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../../http/test/support/silent-logger.ts";
import { ManualClock } from "../../../../http/test/support/manual-clock.ts";
import { StreamMetrics } from "../../streams/metrics.ts";
import { ReaderBudget } from "./reader-budget.ts";

const MB = 1_000_000;
const CONNECTION_COUNT = 24;

/** An HTTP/1.1 connection or an HTTP/2 stream, whose client reads only when the test says so. */
function newConnection(number: number) {
  const isStream = number % 2 === 1;
  const state = { pendingBytes: 0, writtenBytes: 0, isClosed: false };
  const close = (): void => {
    state.isClosed = true;
    if (isStream) output.onChange?.();
  };
  const output = Object.defineProperties(isStream ? {} : new Socket(), {
    writableLength: { get: () => state.pendingBytes },
    bytesWritten: { get: () => state.writtenBytes },
    destroyed: { get: () => state.isClosed },
    destroy: { value: close },
  }) as { onChange?: () => void };
  const request = (method: string, path: string) => ({
    ...fakeRequest(method, path),
    remote: { address: `10.0.0.${number % 3}` },
    [isStream ? "output" : "socket"]: output,
  });
  return { state, output, request, close, holder: { retainedBytes: 0, reservedBytes: 0 } };
}

const steps = fc.record({
  op: fc.constantFrom(
    "body",
    "stream",
    "scrapes",
    "wait",
    "release",
    "watch",
    "grow",
    "read",
    "close",
    "tick",
  ),
  at: fc.nat(CONNECTION_COUNT - 1),
  method: fc.constantFrom("GET", "PUT"),
  sizeBytes: fc.constantFrom(0, 10_000, 300_001, 3 * MB, 12 * MB),
  delayMs: fc.constantFrom(100, 300, 1_500),
});

test("the budget's counters equal a recount after each step, and are 0 once all connections have closed", async () => {
  const seen = { rejected: 0, dropped: 0 };
  const property = fc.property(fc.array(steps, { minLength: 40, maxLength: 80 }), (plan) => {
    const [clock, metrics] = [new ManualClock(), new StreamMetrics()];
    const budget = new ReaderBudget({ limitBytes: 10 * MB, clock, metrics, logger: silentLogger });
    const connections = Array.from({ length: CONNECTION_COUNT }, (_, number) => newConnection(number));
    const releases: (() => void)[] = [];
    const used = new Set<unknown>();
    /** A connection serves one request after the other, and a stream only one. */
    const nextRequestAt = (at: number) => {
      const { state, close } = connections[at]!;
      if (at % 2 === 1 && used.has(state) && !state.isClosed) close();
      if (state.isClosed) connections[at] = newConnection(at);
      used.add(connections[at]!.state);
      return connections[at]!;
    };
    const sendBody = (at: number, method: string, path: string, sizeBytes: number): void => {
      const { state, request } = nextRequestAt(at);
      if (budget.track(request(method, path), { status: 200, headers: [], body: "x".repeat(sizeBytes) }))
        state.pendingBytes = sizeBytes;
    };

    for (const { op, at, method, sizeBytes, delayMs } of plan) {
      const current = connections[at]!;
      if (op === "body") sendBody(at, method, "/", sizeBytes);
      else if (op === "scrapes")
        for (let each = 0; each <= at; each++) sendBody(each, "GET", "/metrics", 300_000);
      else if (op === "stream") {
        const connection = nextRequestAt(at);
        const body = { retainedBytes: 0, reservedBytes: sizeBytes / 8, async *[Symbol.asyncIterator]() {} };
        connection.holder = body;
        budget.track(connection.request(method, "/"), { status: 200, headers: [], body });
      } else if (op === "wait")
        releases.push(budget.reserve(nextRequestAt(at).request("GET", "/"), sizeBytes) ?? (() => {}));
      else if (op === "release") releases.shift()?.();
      else if (op === "watch") {
        if (budget.mayReserve(current.request("GET", "/"), sizeBytes))
          current.holder.reservedBytes += sizeBytes;
      } else if (op === "grow") current.holder.retainedBytes = sizeBytes;
      else if (op === "read") {
        current.state.writtenBytes += current.state.pendingBytes;
        current.state.pendingBytes = current.holder.retainedBytes = 0;
        current.output.onChange?.();
      } else if (op === "close") current.close();
      else clock.advance(delayMs);
      budget.checkInvariants();
    }

    for (const { close } of connections) close();
    clock.advance(100);
    budget.checkInvariants();
    expect(metrics.readerBytes).toBe(0);
    seen.rejected += metrics.readersRejected;
    seen.dropped += metrics.readersDropped;
  });
  await fc.assert(property, { seed: 1, numRuns: sampled(300) });
  expect(Math.min(seen.rejected, seen.dropped)).toBeGreaterThan(0);
});
