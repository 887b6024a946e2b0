// Sends random frames to handlers of every kind, with and without free memory. No input may trip an assertion, and every
// budget must be empty afterwards.

import type { HttpHandler } from "@kv/rafthttp/http";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { listen, ok, until } from "../../../test/support/grpc-listener.ts";
import { frame, headers, setting, windowUpdate, word } from "../../../test/support/http2-session.ts";
import type { Fields } from "../../../test/support/http2-session.ts";
import { RawConnection } from "../../../test/support/raw-connection.ts";
import { processPools } from "../../memory/allocation.ts";
import { processLimits } from "../../memory/process-limits.ts";
import { uploadBacklog } from "../../memory/upload-budget.ts";
import { responseShareBytes } from "./call-queues.ts";
import { inputBudget } from "./input-budget.ts";
import { streamBudget } from "./limits.ts";
import { Flag, FrameType, PAYLOAD_MAX_BYTES, Setting } from "./protocol/frames.ts";
import { isGrpcCall } from "./stream-request.ts";

// The engine would report an assertion that fails inside a handler as an ordinary error of that call.
const violations = vi.hoisted((): string[] => []);
vi.mock(import("@kv/shared/assert"), () => ({
  assert: (condition: boolean, message: string): void => void (condition || violations.push(message)),
}));

const POOLS = processPools(processLimits());
const PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const PATHS = ["/unary", "/stream", "/park", "/late", "/unread", "/limited"];

function handlerWith(gate: { released: PromiseWithResolvers<void> }): HttpHandler {
  return async (request) => {
    if (request.path === "/stream") return ok(request.chunks);
    if (request.path === "/unread") return ok(Buffer.alloc(40_000));
    if (request.path === "/late") await gate.released.promise;
    const body = await request.body(request.path === "/limited" ? 10_000 : 1_000_000);
    if (request.path !== "/park") return ok(body);
    if (isGrpcCall(request)) request.output.park?.();
    await gate.released.promise;
    return ok(null);
  };
}

/** Sizes around the engine's thresholds: a prefix, a narrow window, a budgeted message and a large one. */
const size = fc.oneof(
  fc.nat(12),
  fc.constantFrom(512, 8_187, 8_192, 10_240, 65_531, 65_536),
  fc.nat(150_000),
);

/** A request may declare another length than it sends. */
const opening = fc.record({
  path: fc.constantFrom(...PATHS),
  isGrpc: fc.boolean(),
  declaredBytes: fc.option(fc.oneof(size, fc.constant(2 ** 32 - 1)), { freq: 3 }),
  hasTimeout: fc.boolean(),
  count: fc.constantFrom(1, 1, 1, 12),
});

const step = fc.oneof(
  { weight: 3, arbitrary: fc.record({ opening }) },
  {
    weight: 8,
    arbitrary: fc.record({ of: fc.nat(), size, padding: fc.option(fc.nat(255)), isLast: fc.boolean() }),
  },
  { weight: 1, arbitrary: fc.record({ of: fc.nat(), isReset: fc.constant(true) }) },
  { weight: 1, arbitrary: fc.record({ of: fc.nat(), windowBytes: size }) },
  { weight: 1, arbitrary: fc.record({ initialWindowBytes: size }) },
  { weight: 3, arbitrary: fc.record({ pauseMs: fc.constantFrom(0, 0, 0, 600, 2_000) }) },
);

/** The share of each budget that other clients hold. */
const shares = fc.tuple(
  fc.constantFrom(0, 0.999, 1),
  fc.constantFrom(0, 0.25, 0.5, 0.8, 1.5),
  fc.constantFrom(0, 0.5, 1.125),
);

type ValueOf<T> = T extends fc.Arbitrary<infer Value> ? Value : never;

function openingFrames(
  id: number,
  { path, isGrpc, declaredBytes, hasTimeout }: ValueOf<typeof opening>,
): Buffer[] {
  const fields: Fields = [
    [":method", "POST"],
    [":scheme", "http"],
    [":path", path],
    ["content-type", isGrpc ? "application/grpc" : "text/plain"],
    ...(hasTimeout ? ([["grpc-timeout", "1S"]] as const) : []),
    ...(isGrpc || declaredBytes === null ? [] : ([["content-length", `${declaredBytes}`]] as const)),
  ];
  if (!isGrpc || declaredBytes === null) return [headers(id, 0, fields)];
  return [headers(id, 0, fields), frame(FrameType.Data, 0, id, [0, ...word(declaredBytes)])];
}

function dataFrames(id: number, sizeBytes: number, padding: number | null, isLast: boolean): Buffer[] {
  const frames = [];
  for (let rest = sizeBytes; rest > 0; rest -= PAYLOAD_MAX_BYTES)
    frames.push(frame(FrameType.Data, 0, id, Buffer.alloc(Math.min(rest, PAYLOAD_MAX_BYTES))));
  if (padding !== null)
    frames.push(frame(FrameType.Data, Flag.Padded, id, [padding, ...Buffer.alloc(padding)]));
  return isLast ? [...frames, frame(FrameType.Data, Flag.EndStream, id)] : frames;
}

/** Returns the frames of a step, and adds the streams that it opens to `ids`. */
function framesOf(one: Exclude<ValueOf<typeof step>, { pauseMs: number }>, ids: number[]): Buffer[] {
  if ("initialWindowBytes" in one) return [setting(Setting.InitialWindowSize, one.initialWindowBytes)];
  if ("opening" in one) {
    const added = Array.from({ length: one.opening.count }, (_, i) => 2 * (ids.length + i) + 1);
    ids.push(...added);
    return added.flatMap((id) => openingFrames(id, one.opening));
  }
  const id = ids[one.of % ids.length];
  if (id === undefined) return [];
  if ("isReset" in one) return [frame(FrameType.RstStream, 0, id, word(8))];
  if ("windowBytes" in one) return [windowUpdate(id, one.windowBytes), windowUpdate(0, 1 + one.windowBytes)];
  return dataFrames(id, one.size, one.padding, one.isLast);
}

test("no sequence of frames violates an invariant or leaks from a budget", { timeout: 120_000 }, async () => {
  const gate = { released: Promise.withResolvers<void>() };
  const { listener, clock } = await listen(handlerWith(gate));
  const steps = fc.array(step, { minLength: 10, maxLength: 60, size: "max" });
  const counts = { served: 0, disconnected: 0 };

  await fc.assert(
    fc.property(steps, shares, async (conversation, [streams, backlog, input]) => {
      const hold = (sign: number): void => {
        streamBudget.add("other", sign * Math.floor(streams * POOLS.streams.limit));
        uploadBacklog.add("other", sign * Math.floor(backlog * POOLS.backlog.limit));
        inputBudget.add("other", sign * Math.floor(input * POOLS.input.limit));
      };
      const connection = await RawConnection.open(listener.url);
      const send = (frames: Buffer[]): void => connection.send(Buffer.concat(frames).toString("latin1"));
      let pingCount = 0;
      // Returns false if the engine has disconnected the client, as it may after a pause.
      const roundTrip = async (): Promise<boolean> => {
        const payload = `ping${String(++pingCount).padStart(4, "0")}`;
        send([frame(FrameType.Ping, 0, 0, Buffer.from(payload))]);
        return (await connection.until(payload)).includes(payload);
      };
      const ids: number[] = [];
      gate.released = Promise.withResolvers();
      hold(1);
      try {
        connection.send(PREFACE);
        send([frame(FrameType.Settings, 0, 0)]);
        for (const one of conversation) {
          if ("pauseMs" in one) await roundTrip().then(() => clock.advance(one.pauseMs));
          else send(framesOf(one, ids));
        }
        await roundTrip();
        gate.released.resolve();
        counts[(await roundTrip()) ? "served" : "disconnected"]++;
      } finally {
        gate.released.resolve();
        await connection[Symbol.asyncDispose]();
        hold(-1);
      }

      await until(() => {
        expect([streamBudget.total, uploadBacklog.total, inputBudget.total]).toEqual([0, 0, 0]);
        expect(responseShareBytes(), "no call is active").toBe(Infinity);
      });
      expect(violations.splice(0)).toEqual([]);
    }),
  );
  expect(counts.served).toBeGreaterThan(counts.disconnected);
});
