// Tests when views read and when the tab is live, against a mocked stream.

import { ClientError } from "@kv/client";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { followPermissions, liveness, startLive } from "./live.ts";
import type { FromStream, ToStream } from "./messages.ts";
import { clearViews, View } from "./view.ts";

const stream = vi.hoisted((): { send: (message: FromStream) => void; received: ToStream[] } => ({
  send: () => undefined,
  received: [],
}));
vi.mock("./connection.ts", () => ({
  connect(receive: (message: FromStream) => void) {
    stream.send = receive;
    stream.received = [];
    return (message: ToStream) => void stream.received.push(message);
  },
}));

beforeEach(() => {
  vi.useFakeTimers();
  vi.stubGlobal("document", { hidden: false });
  startLive();
  start(10);
  return () => vi.useRealTimers();
});

function start(index: number): void {
  stream.send({ type: "start", index, directories: [""] });
  stream.send({ type: "state", state: "live" });
}

function sendEvents(...indexes: readonly number[]): void {
  const nodes = indexes.map((index) => ({ key: "/a", modifiedIndex: index, createdIndex: index }));
  stream.send({ type: "events", events: nodes.map((node) => ({ action: "set", node })) });
}

/** Opens a view whose data is the index of its read, followed by those of the events that it has applied. */
function openView() {
  const reads: PromiseWithResolvers<readonly number[]>[] = [];
  const view = new View<readonly number[]>({
    read() {
      const read = Promise.withResolvers<readonly number[]>();
      reads.push(read);
      return read.promise;
    },
    follow: {
      indexOf: ([index = 0]) => index,
      apply: (data, events) => [...data, ...events.map(({ node }) => node.modifiedIndex)],
    },
    isPolled: () => false,
  });
  onTestFinished(() => view.close());
  const respond = async (index: number): Promise<void> => {
    reads.at(-1)?.resolve([index]);
    await vi.advanceTimersByTimeAsync(0);
  };
  return { reads, respond, data: () => view.state.value.data };
}

test("applies exactly the events after a read, also those that arrive before its response", async () => {
  const { respond, data } = openView();
  sendEvents(11, 12);
  await vi.advanceTimersByTimeAsync(200);
  await respond(11);
  sendEvents(13);
  await vi.advanceTimersByTimeAsync(200);

  expect([data(), liveness.value]).toEqual([[11, 12, 13], "live"]);
});

test("is not live until a view has read a state that is as new as the stream's start", async () => {
  const { respond, data } = openView();
  await respond(10);

  start(20);
  expect(liveness.value).toBe("updating");
  await respond(19);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(liveness.value).toBe("updating");
  await respond(20);

  expect([data(), liveness.value]).toEqual([[20], "live"]);
});

test("keeps the data after a failed read, and is not live until a retry succeeds", async () => {
  const { reads, respond, data } = openView();
  await respond(10);
  start(20);
  reads.at(-1)?.reject(new ClientError("E_CONNECTION", "reset"));
  await vi.advanceTimersByTimeAsync(3_000);
  expect([data(), liveness.value]).toEqual([[10], "updating"]);

  await respond(20);
  expect([data(), liveness.value]).toEqual([[20], "live"]);
});

test("shows the next user neither the previous user's data nor a late response", async () => {
  const { reads, respond, data } = openView();
  await respond(10);
  start(10);
  const late = reads.at(-1);

  clearViews();
  late?.resolve([10]);
  await vi.advanceTimersByTimeAsync(0);

  expect(data()).toBe(null);
});

test("stays live between progress reports, but not for ten seconds of silence", async () => {
  await vi.advanceTimersByTimeAsync(6_000);
  expect(liveness.value).toBe("live");
  await vi.advanceTimersByTimeAsync(3_000);
  expect(liveness.value).toBe("broken");

  stream.send({ type: "state", state: "live" });
  expect(liveness.value).toBe("live");
});

test("reads again after a change of permissions, but restarts the shared stream only for other directories", async () => {
  const { respond } = openView();
  await respond(10);

  followPermissions(["/*"]);
  expect([stream.received, liveness.value]).toEqual([[], "updating"]);
  await respond(10);
  followPermissions(["/a/*"]);
  expect([stream.received, liveness.value]).toEqual([[{ type: "restart" }], "connecting"]);

  // The stream may be about to start with the permissions in between.
  followPermissions(["/*"]);
  expect(stream.received).toHaveLength(2);
});
