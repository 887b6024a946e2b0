import { once } from "node:events";
import { constants } from "node:http2";
import type { HttpHandler, HttpRequest } from "@kv/rafthttp/http";
import { expect, test, vi } from "vitest";
import { silentLogger } from "../../../test/support/silent-logger.ts";
import { call, echo, listen, message, ok, roundTrip, unary } from "../../../test/support/grpc-listener.ts";
import { parseTimeout } from "./grpc-timeout.ts";

const TIMED_OUT = { "grpc-status": "4", "grpc-message": "context deadline exceeded" };

test("parses each unit", () => {
  const texts = ["2H", "2M", "2S", "2m", "2000u", "2000000n", "", "S", "2", "2s", "-2S", "2.5S"];

  expect(texts.map(parseTimeout)).toEqual([
    7_200_000,
    120_000,
    2_000,
    2,
    2,
    2,
    ...Array.from({ length: 6 }, () => null),
  ]);
});

test.each(["/unary", "/stream"])("ends the call %s at its timeout, and aborts its handler", async (path) => {
  const requests: HttpRequest[] = [];
  const { dial, clock } = await listen((request) => (requests.push(request), echo(request)));
  const session = dial();
  const { result } = call(session, path, { "grpc-timeout": "30S" });
  await roundTrip(session);

  clock.advance(29_000);
  expect(requests[0]?.signal.aborted).toBe(false);
  clock.advance(2_000);

  expect((await result()).fields).toMatchObject(TIMED_OUT);
  expect(requests[0]?.signal.aborted).toBe(true);
});

test("does not start a call whose timeout has passed", async () => {
  const handler = vi.fn<HttpHandler>(echo);
  const session = (await listen(handler)).dial();

  expect((await unary(session, "/a", message(1), { "grpc-timeout": "0n" })).fields).toMatchObject(TIMED_OUT);
  expect(handler).not.toHaveBeenCalled();
});

test("cancels a response that is still being sent at its timeout", async () => {
  const { dial, clock } = await listen(() => ok(message(1_000_000)));
  const { stream, result } = call(dial(), "/a", { "grpc-timeout": "30S" });
  await once(stream, "response");

  clock.advance(31_000);

  expect((await result()).status).toBe(`reset ${constants.NGHTTP2_CANCEL}`);
});

test("serves a call with a malformed timeout, and warns", async () => {
  const warn = vi.fn<typeof silentLogger.warn>();
  const session = (await listen(echo, { logger: { ...silentLogger, warn } })).dial();

  expect((await unary(session, "/a", message(1), { "grpc-timeout": "soon" })).status).toBe("0");
  expect(warn.mock.calls).toMatchObject([[expect.any(String), { code: "grpc-timeout-invalid" }]]);
});
