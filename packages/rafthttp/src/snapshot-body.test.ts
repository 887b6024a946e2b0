import { Message, MessageType } from "@kv/raft";
import { encodeMessage, parseNodeId } from "@kv/raft/codec";
import { messageSize } from "@kv/raft/internal";
import { expect, test } from "vitest";
import { messageSlices } from "./snapshot-body.ts";

test.each([0, 1, 1000, 256 * 1024 - 1, 256 * 1024, 1_000_000])(
  "slices of a %i-byte snapshot add up to the encoded message",
  async (sizeBytes) => {
    const message = snapshot(new Uint8Array(sizeBytes).map((_, i) => i));

    const sent = Buffer.concat(await slicesOf(message));

    expect(sent.equals(encodeMessage(message))).toBe(true);
    expect(sent.length).toBe(messageSize(message));
  },
);

test("encodes a file-backed snapshot like an in-memory one, repeatedly", async () => {
  const state = new Uint8Array(1_000_000).map((_, i) => i);
  const message = snapshot(state);
  const inMemory = encodeMessage(message);
  const source = {
    sizeBytes: state.length,
    read: async function* () {
      yield await Promise.resolve(state.subarray(0, 700_000));
      yield state.subarray(700_000);
    },
  };
  message.snapshot = { meta: message.snapshot.meta, data: null, source };

  for (const _ of [1, 2]) {
    const sent = Buffer.concat(await slicesOf(message));
    expect(sent.equals(inMemory)).toBe(true);
  }
  expect(messageSize(message)).toBe(inMemory.length);
  expect(() => encodeMessage(message)).toThrow(expect.objectContaining({ code: "E_CODEC" }));
});

test("sends large snapshot data in slices without copying it", async () => {
  const data = new Uint8Array(1_000_000);

  const slices = await slicesOf(snapshot(data));

  const ofData = slices.filter((slice) => slice.buffer === data.buffer);
  expect(ofData.reduce((sum, slice) => sum + slice.length, 0)).toBe(data.length);
  expect(Math.max(...slices.map((slice) => slice.length))).toBe(256 * 1024);
});

async function slicesOf(message: Message): Promise<Uint8Array[]> {
  const slices: Uint8Array[] = [];
  for await (const slice of messageSlices(message)) slices.push(slice);
  return slices;
}

function snapshot(data: Uint8Array): Message {
  const message = new Message(MessageType.Snap, parseNodeId("2"), parseNodeId("1"), 3);
  const confState = {
    voters: [parseNodeId("1"), parseNodeId("2")],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  message.snapshot = { meta: { index: 9, term: 3, confState }, data };
  return message;
}
