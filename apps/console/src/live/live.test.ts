// Tests event retention against a mocked stream.

import { beforeEach, expect, test, vi } from "vitest";
import { readWithChanges, startLive } from "./live.ts";
import type { FromStream, KeyEvent } from "./messages.ts";

const stream = vi.hoisted((): { send: (message: FromStream) => void } => ({ send: () => undefined }));
vi.mock("./connection.ts", () => ({
  connect(receive: (message: FromStream) => void) {
    stream.send = receive;
    return () => undefined;
  },
}));

beforeEach(() => {
  vi.useFakeTimers();
  startLive();
  stream.send({ type: "start", index: 0, directories: [""] });
  return () => vi.useRealTimers();
});

function change(index: number, value: string): KeyEvent {
  return { action: "set", node: { key: "/a", value, modifiedIndex: index, createdIndex: index } };
}

test.each([
  ["many", 2_500, "1", 500],
  ["long", 3, "x".repeat(6_000_000), 1],
])("evicts the oldest of %s events and repeats reads that predate them", async (_, count, value, gone) => {
  const events = Array.from({ length: count }, (_event, at) => change(at + 1, value));
  stream.send({ type: "events", events });
  await vi.runAllTimersAsync();
  const responses = [gone - 1, gone].values();

  const reading = readWithChanges(
    async () => ({ index: responses.next().value ?? Number.NaN }),
    new AbortController().signal,
  );
  await vi.runAllTimersAsync();

  const { found, changes } = await reading;
  expect([found.index, changes.length]).toEqual([gone, count - gone]);
});
