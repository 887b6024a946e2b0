import { Message, MessageType } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import type { TransportContext } from "./context.ts";
import { createDispatcher } from "./dispatcher.ts";
import { isLinkHeartbeat } from "./frames.ts";
import { MessageDecoder, MessageEncoder } from "./frames-message.ts";
import {
  CLUSTER,
  EventLog,
  ManualClock,
  RecordingReceiver,
  recordingLogger,
} from "../test/support/member.ts";
import { LINK_HEARTBEAT_MS, STREAM_QUEUE_LIMIT, StreamWriter } from "./stream-writer.ts";

const PEER = parseNodeId("b");

test("batches messages that are sent synchronously into one chunk", async () => {
  const { writer } = setUp();
  const first = writer.next();

  writer.send(append(1));
  writer.send(append(2));
  writer.send(append(3));
  const chunk = (await first).value;
  const second = writer.next();
  writer.send(append(4));

  expect(indexesOf(chunk)).toEqual([1, 2, 3]);
  expect(indexesOf((await second).value)).toEqual([4]);
});

test.each([
  { output: { isSent: true }, isReused: true },
  { output: { isSent: false }, isReused: false },
  { output: null, isReused: false },
])("reuses a chunk's buffer only once it is sent: $output", async ({ output, isReused }) => {
  const { writer } = setUp();
  writer.output = output;

  writer.send(append(1));
  const first = (await writer.next()).value;
  writer.send(append(2));
  const second = (await writer.next()).value;

  expect(indexesOf(second)).toEqual([2]);
  expect(indexesOf(first)).toEqual(isReused ? [2] : [1]);
});

test("does not encode more until the previous chunk is written", async () => {
  const { writer, events } = setUp();
  writer.send(append(1));
  await writer.next();

  for (let i = 2; i < 100; i++) writer.send(append(i));
  await Promise.resolve();
  expect(events.count(/^sent append/)).toBe(1);

  expect(indexesOf((await writer.next()).value)).toEqual(Array.from({ length: 98 }, (_, i) => i + 2));
});

test("reports a chunk's write time as the latency of its appends", async () => {
  const { writer, clock, events } = setUp();
  writer.send(append(1));
  writer.send(new Message(MessageType.HeartbeatResp, PEER, parseNodeId("a"), 1));
  await writer.next();

  clock.advance(7);
  const waiting = writer.next();

  expect(events.list.map(({ what }) => what).filter((what) => what.startsWith("succeeded"))).toEqual([
    "succeeded b 7",
  ]);
  writer.end(null);
  await waiting;
});

test("queues 4096 messages and reports them as lost when the stream ends", async () => {
  const { writer, ends } = setUp();
  for (let i = 0; i < STREAM_QUEUE_LIMIT; i++) expect(writer.send(append(i))).toBe(true);
  expect(writer.send(append(5000))).toBe(false);

  writer.end("the test is over");

  expect(ends.map(({ reason, lost }) => ({ reason, lostCount: lost.length }))).toEqual([
    { reason: "the test is over", lostCount: STREAM_QUEUE_LIMIT },
  ]);
  expect(writer.send(append(1))).toBe(false);
  expect(await writer.next()).toEqual({ done: true, value: undefined });
});

test("encodes a long queue in chunks of about 1 MiB and writes them in 64 KiB slices", async () => {
  const { writer, events } = setUp();
  for (let i = 0; i < 40; i++) writer.send(append(i, 100_000));

  const [decoder, sizes, encodedCounts] = [new MessageDecoder(), [] as number[], new Set<number>()];
  for (let seen = 0; seen < 40;) {
    const slice = (await writer.next()).value;
    if (slice === undefined) throw new Error("the stream has ended");
    sizes.push(slice.length);
    encodedCounts.add(events.count(/^sent append/));
    decoder.push(slice);
    for (let message = decoder.next(); message !== null; message = decoder.next()) {
      expect(message.index).toBe(seen++);
    }
  }

  expect([...encodedCounts]).toEqual([11, 22, 33, 40]);
  expect(Math.max(...sizes)).toBe(64 * 1024);
});

test("keeps only the last of consecutive queued appends with the same index", async () => {
  const { writer } = setUp();
  writer.send(append(1));
  await writer.next();

  for (const size of [1, 2, 3]) writer.send(append(1, size));
  writer.send(append(2));
  const left = messagesOf((await writer.next()).value);

  expect(left.map(({ index, entries }) => [index, entries[0]?.data?.length])).toEqual([
    [1, 3],
    [2, 1],
  ]);
});

test("does not time out on a slow link while writes make progress", async () => {
  const { writer, clock, ends } = setUp();
  writer.send(append(1, 1_000_000));

  for (let slice = 0; slice < 15; slice++) {
    expect((await writer.next()).value).toHaveLength(64 * 1024);
    clock.advance(4_900);
  }

  expect(ends).toEqual([]);
});

test("sends a link heartbeat every 5/3 s and does not accumulate them", async () => {
  const { writer, clock } = setUp();
  const waiting = writer.next();

  clock.advance(LINK_HEARTBEAT_MS - 1);
  clock.advance(1);
  expect(heartbeatsOf((await waiting).value)).toBe(1);

  clock.advance(LINK_HEARTBEAT_MS);
  clock.advance(LINK_HEARTBEAT_MS);
  expect(heartbeatsOf((await writer.next()).value)).toBe(1);
});

test("aborts the stream if the peer reads nothing for 5 s", async () => {
  const { writer, clock, ends } = setUp();
  writer.send(append(1));
  await writer.next();
  writer.send(append(2));

  clock.advance(4_900);
  expect(ends).toEqual([]);
  clock.advance(2 * LINK_HEARTBEAT_MS);

  expect(ends.map(({ reason }) => reason)).toEqual(["stream write timed out after 5000 ms"]);
  await expect(writer.next()).rejects.toMatchObject({ code: "E_TIMEOUT" });
});

test("ends once and cancels its timer when the peer disconnects", async () => {
  const { writer, clock, ends } = setUp();
  const waiting = writer.next();

  await writer.return();
  await writer.return();

  expect(await waiting).toEqual({ done: true, value: undefined });
  expect(ends).toHaveLength(1);
  expect(clock.timerCount).toBe(0);
});

interface End {
  readonly reason: string | null;
  readonly lost: readonly Message[];
}

function setUp(): { writer: StreamWriter; clock: ManualClock; events: EventLog; ends: End[] } {
  const events = new EventLog();
  const clock = new ManualClock(events);
  const receiver = new RecordingReceiver(events);
  const ends: End[] = [];
  const context: TransportContext = {
    id: parseNodeId("a"),
    clusterId: CLUSTER,
    versions: { server: "2.3.8", minCluster: "2.2.0" },
    isAmongEtcd3: false,
    featureLevel: () => 0,
    receiver,
    stats: receiver,
    clock,
    logger: recordingLogger(events),
    dispatcher: createDispatcher({ dialTimeoutMs: 1, tls: null }),
    headers: {},
  };
  const writer = new StreamWriter(context, PEER, new MessageEncoder(), (_, reason, lost) =>
    ends.push({ reason, lost }),
  );
  return { writer, clock, events, ends };
}

function append(index: number, sizeBytes: number = 1): Message {
  const message = new Message(MessageType.App, PEER, parseNodeId("a"), 1);
  message.index = index;
  message.entries = [{ term: 1, index: index + 1, type: 0, data: new Uint8Array(sizeBytes) }];
  return message;
}

function messagesOf(chunk: Uint8Array | undefined): Message[] {
  if (chunk === undefined) throw new Error("the stream has ended");
  const decoder = new MessageDecoder();
  decoder.push(chunk);
  const messages: Message[] = [];
  for (let message = decoder.next(); message !== null; message = decoder.next()) messages.push(message);
  return messages;
}

function indexesOf(chunk: Uint8Array | undefined): number[] {
  return messagesOf(chunk).map((message) => message.index);
}

function heartbeatsOf(chunk: Uint8Array | undefined): number {
  return messagesOf(chunk).filter(isLinkHeartbeat).length;
}
