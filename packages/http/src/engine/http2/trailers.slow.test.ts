import { expect, onTestFinished, test, vi } from "vitest";
import { echo, listen, message, roundTrip, unary } from "../../../test/support/grpc-listener.ts";
import { isGrpcCall } from "./stream-request.ts";

test("sends a small response and its trailers in one write", async () => {
  let countWrites: (() => number) | undefined;
  const { dial } = await listen((request) => {
    const write = isGrpcCall(request) ? vi.spyOn(request.socket, "write") : undefined;
    countWrites = () => write?.mock.calls.length ?? 0;
    return echo(request);
  });
  const session = dial();
  await roundTrip(session);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }); // a stalled machine must not end the wait
  onTestFinished(() => void vi.useRealTimers());

  expect(await unary(session, "/echo")).toMatchObject({ status: "0" });
  expect(countWrites?.()).toBe(1);
});

test("completes a response that exceeds the client's window", async () => {
  const { dial } = await listen(echo);
  const session = dial({ settings: { initialWindowSize: 16 } });
  await roundTrip(session);

  expect(await unary(session, "/echo", message(100))).toMatchObject({ status: "0", body: message(100) });
});
