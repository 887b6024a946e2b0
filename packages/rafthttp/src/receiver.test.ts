import { MessageType, type Message } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { expect, test, vi } from "vitest";
import { deliver, reportLost } from "./receiver.ts";

const [SELF, PEER] = [parseNodeId("1"), parseNodeId("2")];

test("the stats count each delivered or lost message exactly once, whatever its type is", () => {
  for (const [name, type] of Object.entries(MessageType)) {
    const [received, failed] = [vi.fn<() => void>(), vi.fn<() => void>()];
    const local = {
      id: SELF,
      receiver: { isRemoved: () => false, process() {}, reportUnreachable() {}, reportSnapshot() {} },
      stats: {
        receivedAppend: received,
        receivedOther: received,
        followerFailed: failed,
        failedOther: failed,
      },
    } as unknown as Parameters<typeof deliver>[0];

    const isDelivered = deliver(local, { type, from: PEER, to: SELF } as Message, 7) === null;
    reportLost(local, PEER, { type, from: SELF, to: PEER } as Message, "pipeline");

    expect(received.mock.calls, name).toEqual(isDelivered ? [[PEER, 7]] : []);
    expect(failed, name).toHaveBeenCalledOnce();
  }
});
