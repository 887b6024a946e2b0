import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { EMPTY_CONF_STATE, Message, MessageType, type SnapshotSource } from "@kv/raft";
import { decodeMessage, encodeMessage, parseNodeId } from "@kv/raft/codec";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { BodyReader, type SpoolSnapshot } from "./body-reader.ts";
import { connectedPair, spoolInMemory } from "../test/support/member.ts";
import { messageSlices, withChecksum } from "./snapshot-body.ts";

const [A, B] = [parseNodeId("a"), parseNodeId("b")];
const META = { index: 9, term: 3, confState: { ...EMPTY_CONF_STATE, voters: [A, B] } };

function snapshot(state: Uint8Array | SnapshotSource): Message {
  const message = new Message(MessageType.Snap, B, A, 3);
  message.snapshot =
    state instanceof Uint8Array ? { meta: META, data: state } : { meta: META, data: null, source: state };
  return message;
}

function checked(message: Message): Promise<Buffer> {
  return buffer(withChecksum(messageSlices(message)));
}

/** Decodes a body that arrives in chunks, and returns the message with its state in memory. */
async function read(body: Uint8Array, hasChecksum: boolean, chunkBytes = 50): Promise<Message> {
  const chunks = Array.from({ length: Math.ceil(body.length / chunkBytes) }, (_, i) =>
    body.subarray(i * chunkBytes, (i + 1) * chunkBytes),
  );
  const message = await new BodyReader(Readable.from(chunks), hasChecksum).readMessage(null, spoolInMemory);
  const { meta, source } = message.snapshot;
  if (source !== undefined) message.snapshot = { meta, data: new Uint8Array(await buffer(source.read())) };
  return message;
}

test("decodes snapshots and other messages for any chunking, with and without a checksum", async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 400, size: "max" }),
      fc.integer({ min: 1, max: 200 }),
      async (data, chunkBytes) => {
        const proposal = new Message(MessageType.Prop, B, A);
        proposal.entries = [{ term: 0, index: 0, type: 0, data }];
        const plain = encodeMessage(snapshot(data));
        for (const body of [encodeMessage(proposal), plain])
          expect(await read(body, false, chunkBytes)).toEqual(decodeMessage(body));
        const body = new Uint8Array(await checked(snapshot(data)));
        expect(await read(body, true, chunkBytes)).toEqual(decodeMessage(plain));
        expect(decodeMessage(body)).toEqual(decodeMessage(plain)); // as an earlier release reads it
      },
    ),
  );
});

test("rejects a snapshot with a checksum after any bit flip or truncation", async () => {
  const original = snapshot(new Uint8Array(150).map((_, i) => i));
  const body = await checked(original);
  const flipped = Array.from({ length: body.length * 8 }, (_, bit) => {
    const bytes = Buffer.from(body);
    bytes[bit >> 3]! ^= 1 << (bit & 7);
    return bytes;
  });
  const cut = Array.from({ length: body.length }, (_, length) => body.subarray(0, length));

  for (const bytes of [...flipped, ...cut])
    await expect(read(bytes, true)).rejects.toMatchObject({ code: "E_FRAME" });
});

test("streams a state above 4 GiB in small chunks", { timeout: 60_000 }, async () => {
  const chunk = new Uint8Array(1024 * 1024);
  const sizeBytes = 4_097 * chunk.length;
  const source = { sizeBytes, read: () => Readable.from(Array.from({ length: 4_097 }, () => chunk)) };
  const counts = { totalBytes: 0, maxBytes: 0 };
  const count: SpoolSnapshot = async (state) => {
    for await (const { length } of state) {
      counts.totalBytes += length;
      counts.maxBytes = Math.max(counts.maxBytes, length);
    }
    return source;
  };

  const message = await new BodyReader(withChecksum(messageSlices(snapshot(source))), true).readMessage(
    null,
    count,
  );

  expect(message.snapshot.meta).toEqual(META);
  expect(counts).toEqual({ totalBytes: sizeBytes, maxBytes: chunk.length });
});

test("a transport delivers a spooled snapshot, and both sides log a rejected one", async () => {
  await using pair = await connectedPair();
  const { a, b } = pair;
  const state = new Uint8Array(3_000_000).map((_, i) => i % 251);
  Object.assign(b.receiver, { spoolSnapshot: spoolInMemory });
  a.transport.send([snapshot(state)]);
  const { source, data } = (await b.events.until(/^process 7/)).message!.snapshot;
  expect([data, (await buffer(source!.read())).equals(state)]).toEqual([null, true]);

  Object.assign(b.receiver, { spoolSnapshot: () => Promise.reject(new Error("the disk is full")) });
  a.transport.send([snapshot(new Uint8Array(10))]);

  await a.events.until(/^snapshot b lost/);
  expect(a.events.count(/^warn .*peer-send-failed.*the disk is full/)).toBe(1);
  expect(b.events.count(/^warn .*snapshot-rejected.*the disk is full/)).toBe(1);
  expect(b.events.count(/^process 7/)).toBe(1);
});
