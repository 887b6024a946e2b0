import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { sampled } from "../../../../../../testing/support/sampled.mjs";
import { Flag, FrameType, Setting } from "./frames.ts";
import { encodeHeaders, HpackDecoder } from "./hpack.ts";
import * as limits from "./limits.ts";
import {
  chunkSizes,
  conversation,
  frame,
  headers,
  REQUEST,
  setting,
  split,
} from "../../../../test/support/http2-session.ts";
import { TestSession, windowUpdate, word } from "../../../../test/support/http2-session.ts";

const {
  Data,
  Headers,
  Priority,
  RstStream,
  Settings,
  PushPromise,
  Ping,
  GoAway,
  WindowUpdate,
  Continuation,
} = FrameType;
const { EndStream, EndHeaders, Padded, Ack } = Flag;
const OK = encodeHeaders([[":status", "200"]]);
const PING = frame(Ping, 0, 0, Buffer.from("12345678"));
const reset = (id: number) => frame(RstStream, 0, id, word(8));
const data = (id: number, size: number, flags = 0) => frame(Data, flags, id, Buffer.alloc(size));
const repeated = (bytes: Buffer, count: number) => Buffer.alloc(count * bytes.length, bytes);
const withField = (name: string, value: string, flags = 0) => headers(1, flags, [...REQUEST, [name, value]]);
const block = (...bytes: number[]) => frame(Headers, EndHeaders, 1, bytes);

test.each<[string, Buffer[], string]>([
  ["an oversized frame", [headers(1), data(1, 16_385)], "GOAWAY 6"],
  ["DATA on stream 0", [data(0, 1)], "GOAWAY 1"],
  ["DATA on an idle stream", [data(1, 1)], "GOAWAY 1"],
  ["DATA after the request", [headers(1, EndStream), data(1, 1)], "RST 1: 5"],
  ["DATA after the client's reset", [headers(1), reset(1), data(1, 1)], "RST 1: 5"],
  ["DATA beyond the window", [headers(1), repeated(data(1, 16_384), 1_025)], "RST 1: 3"],
  [
    "padding beyond the window",
    [headers(1), repeated(data(1, 16_384), 1_023), data(1, 16_381), frame(Data, Padded, 1, [2, 0, 0, 0])],
    "RST 1: 3",
  ],
  ["padding beyond the frame", [headers(1), frame(Data, Padded, 1, [1])], "GOAWAY 1"],
  ["padding without a length", [headers(1), frame(Data, Padded, 1)], "GOAWAY 6"],
  ["an even stream ID", [headers(2)], "GOAWAY 1"],
  ["a falling stream ID", [headers(3), headers(1)], "GOAWAY 1"],
  ["HEADERS after the request", [headers(1, EndStream), headers(1, EndStream, [])], "RST 1: 5"],
  ["trailers that do not end the request", [headers(1), headers(1, 0, [])], "RST 1: 1"],
  ["a pseudo-header in trailers", [headers(1), headers(1, EndStream)], "RST 1: 1"],
  ["a missing path", [headers(1, 0, REQUEST.slice(0, 2))], "RST 1: 1"],
  ["an empty path", [headers(1, 0, [...REQUEST.slice(0, 2), [":path", ""]])], "RST 1: 1"],
  ["a late pseudo-header", [headers(1, 0, [["a", "b"], ...REQUEST])], "RST 1: 1"],
  ["a line break in a value", [withField("a", "b\nc")], "RST 1: 1"],
  ["a space in a name", [withField("a b", "c")], "RST 1: 1"],
  ["a body beyond its length", [withField("content-length", "1"), data(1, 2)], "RST 1: 1"],
  ["a body short of its length", [withField("content-length", "3"), data(1, 2, EndStream)], "RST 1: 1"],
  ["a frame inside a header block", [frame(Headers, 0, 1), PING], "GOAWAY 1"],
  ["CONTINUATION of another stream", [frame(Headers, 0, 1), frame(Continuation, EndHeaders, 3)], "GOAWAY 1"],
  ["CONTINUATION without HEADERS", [frame(Continuation, EndHeaders, 1)], "GOAWAY 1"],
  [
    "too many CONTINUATION frames",
    [frame(Headers, 0, 1), repeated(frame(Continuation, 0, 1), 128)],
    "GOAWAY 11",
  ],
  [
    "a long header block",
    [frame(Headers, 0, 1, [0]), repeated(frame(Continuation, 0, 1, Buffer.alloc(16_384)), 64)],
    "GOAWAY 11",
  ],
  ["a truncated priority", [frame(Headers, EndHeaders | Flag.Priority, 1, [0, 0])], "GOAWAY 6"],
  ["a stream that depends on itself", [frame(Priority, 0, 1, [...word(1), 0])], "GOAWAY 1"],
  ["a reset of an idle stream", [reset(1)], "GOAWAY 1"],
  ["a short reset", [headers(1), frame(RstStream, 0, 1, [0])], "GOAWAY 6"],
  ["a push", [headers(1), frame(PushPromise, EndHeaders, 1, word(2))], "GOAWAY 1"],
  ["a short PING", [frame(Ping, 0, 0, [1])], "GOAWAY 6"],
  ["PING on a stream", [frame(Ping, 0, 1, Buffer.alloc(8))], "GOAWAY 1"],
  ["a short GOAWAY", [frame(GoAway, 0, 0, [0])], "GOAWAY 6"],
  ["a partial setting", [frame(Settings, 0, 0, [0])], "GOAWAY 6"],
  ["an acknowledgement with settings", [frame(Settings, Ack, 0, Buffer.alloc(6))], "GOAWAY 6"],
  ["a small frame size", [setting(Setting.MaxFrameSize, 16_383)], "GOAWAY 1"],
  ["a huge initial window", [setting(Setting.InitialWindowSize, 2 ** 31)], "GOAWAY 3"],
  ["a short window update", [frame(WindowUpdate, 0, 0, [1])], "GOAWAY 6"],
  ["a window update of 0", [windowUpdate(0, 0)], "GOAWAY 1"],
  ["a huge connection window", [windowUpdate(0, 2 ** 31 - 65_535)], "GOAWAY 3"],
  ["a huge stream window", [headers(1), windowUpdate(1, 2 ** 31 - 65_535)], "RST 1: 3"],
  ["header index 0", [block(0x80)], "GOAWAY 9"],
  ["a header index beyond the table", [block(0x80 + 62)], "GOAWAY 9"],
  ["an evicted header", [block(0x3f, 2, 0x40, 1, 97, 1, 98, 0x80 + 62)], "GOAWAY 9"],
  ["a table beyond its limit", [block(0x3f, 0xe2, 0x1f)], "GOAWAY 9"],
  ["a late table size", [block(0x83, 0x20)], "GOAWAY 9"],
  ["an endless integer", [block(0xff, 0x80, 0x80, 0x80, 0x80, 0x80, 0)], "GOAWAY 9"],
  ["a truncated string", [block(0x01, 2, 97), PING], "GOAWAY 9"],
  ["Huffman padding of zeros", [block(0x01, 0x81, 0x18)], "GOAWAY 9"],
  ["Huffman padding of a whole byte", [block(0x01, 0x81, 0xff)], "GOAWAY 9"],
  ["Huffman's end marker", [block(0x01, 0x84, 0xff, 0xff, 0xff, 0xff)], "GOAWAY 9"],
])("rejects %s", (_name, frames, error) => {
  const client = new TestSession().send(Buffer.concat(frames));

  expect(client.errors).toEqual([error]);
  expect(client.isEnded).toBe(error.startsWith("GOAWAY"));
});

const outcomeOf = ({ requests, sent, isEnded }: TestSession) => ({
  requests: [...requests],
  sent: sent.map(({ payload, ...head }) => ({ ...head, payload: payload.toString("hex") })),
  isEnded,
});

test("gives the same results however valid or corrupt input is split", async () => {
  const edits = fc.array(fc.tuple(fc.oneof(fc.nat(200), fc.nat()), fc.nat(255)), { maxLength: 3 });
  const property = fc.property(conversation, edits, chunkSizes, (valid, changes, sizes) => {
    const bytes = Buffer.from(valid);
    for (const [at, byte] of changes) bytes[at % bytes.length] = byte;

    const [whole, parts] = [new TestSession().send(bytes), new TestSession().send(...split(bytes, sizes))];

    expect(outcomeOf(parts)).toEqual(outcomeOf(whole));
  });
  await fc.assert(property, { numRuns: sampled(500) });
});

test("sends every response whole, within the client's windows, and never withholds what they allow", async () => {
  const size = fc.oneof(fc.integer({ min: 1, max: 30 }), fc.integer({ min: 1, max: 200_000 }));
  const step = fc.tuple(
    fc.constantFrom("stream", "connection", "initial", "stall", "resume"),
    fc.nat(3),
    size,
  );
  const property = fc.property(
    fc.array(size, { minLength: 4, maxLength: 4 }),
    fc.array(step, { size: "medium" }),
    (sizes, steps) => {
      const client = new TestSession().send(...sizes.map((_, at) => headers(2 * at + 1, EndStream)));
      const bodies = sizes.map((length, at) => Buffer.alloc(length, `${at} abcdef`));
      const granted = {
        connection: 65_535,
        initial: 65_535,
        streams: [0, 0, 0, 0],
        most: sizes.map(() => 65_535),
      };
      for (const [at, body] of bodies.entries()) {
        client.streams.get(2 * at + 1)!.write(body);
        client.streams.get(2 * at + 1)!.end(OK);
      }
      for (const [kind, at, amount] of steps) {
        if (kind === "stream") granted.streams[at]! += amount;
        if (kind === "connection") granted.connection += amount;
        if (kind === "stream" || kind === "connection")
          client.send(windowUpdate(kind === "stream" ? 2 * at + 1 : 0, amount));
        else if (kind === "initial")
          client.send(setting(Setting.InitialWindowSize, (granted.initial = amount)));
        else client.isStalled = kind === "stall";
        client.send();
        const sent = sizes.map((_, n) => client.bodyOf(2 * n + 1).length);
        const total = sent.reduce((sum, count) => sum + count);
        const allowed = granted.streams.map((added) => granted.initial + added);
        granted.most = granted.most.map((most, n) => Math.max(most, allowed[n]!));
        const isStarved = sent.some((count, n) => count < Math.min(allowed[n]!, sizes[n]!));

        expect(total).toBeLessThanOrEqual(granted.connection);
        expect(sent.filter((count, n) => count > granted.most[n]!)).toEqual([]);
        expect(isStarved && total < granted.connection && !client.isStalled).toBe(false);
      }
      client.isStalled = false;
      client.send(setting(Setting.InitialWindowSize, 200_000), windowUpdate(0, 800_000));

      expect(bodies.every((body, at) => body.equals(client.bodyOf(2 * at + 1)))).toBe(true);
      expect(
        client.sent.filter(({ type, flags }) => type === Headers && flags === EndStream + EndHeaders),
      ).toHaveLength(4);
      expect(client.session.streams.size).toBe(0);
    },
  );
  await fc.assert(property, { numRuns: sampled(200) });
});

test("lets a small response overtake a large one", () => {
  const client = new TestSession().send(setting(Setting.InitialWindowSize, 2 ** 30), headers(1), headers(3));
  client.streams.get(1)!.write(Buffer.alloc(1_000_000));
  client.streams.get(3)!.write(Buffer.alloc(10));

  client.send(windowUpdate(0, 20_000));

  expect(client.written).toEqual([3]);
});

test("returns received bytes to the connection's window, also those of closed streams and of padding", () => {
  const client = new TestSession().send(headers(1), headers(3));
  client.streams.get(1)!.close(8);

  client.send(repeated(data(1, 16_384), 64), frame(Data, Padded, 3, [2, 0, 0]));

  const updates = client.sent.filter(({ type }) => type === WindowUpdate);
  expect(updates.map(({ id, payload }) => [id, payload.readUInt32BE(0)])).toEqual([
    [0, 1_048_576],
    [3, 3],
  ]);
  expect(client.errors).toEqual(["RST 1: 8"]);
});

/** The sum of the WINDOW_UPDATE frames for a stream, or for the connection if `id` is 0. */
const grantedTo = ({ sent }: TestSession, id: number) =>
  sent
    .filter((one) => one.type === WindowUpdate && one.id === id)
    .reduce((sum, { payload }) => sum + payload.readUInt32BE(0), 0);

test.each([
  ["ends", (id: number) => data(id, 1, EndStream)],
  ["is reset", reset],
])("lends a large message its part of the connection's window until it %s", (_name, end) => {
  const client = new TestSession().send(headers(1), headers(3));
  client.streams.get(3)!.close(8);
  client.session.setNarrow(true);
  client.streams.get(1)!.openWhole(2_000_000);
  expect(grantedTo(client.send(), 1)).toBeGreaterThanOrEqual(2_000_000);
  expect(grantedTo(client, 0)).toBe(2_000_000);

  // The client's next 2 MB repay the loan.
  client.send(end(1), repeated(data(3, 16_000), 125));
  expect(grantedTo(client, 0)).toBe(2_000_000);
  client.send(repeated(data(3, 16_000), 70));
  expect(grantedTo(client, 0)).toBeGreaterThan(2_000_000);
});

test("narrowing spares the streams that are being read, and accepts data that was on its way", () => {
  const client = new TestSession().send(headers(1), headers(3), headers(5));
  const { streamBytes, narrowBytes } = client.session.windows;
  client.streams.get(1)!.refillWindow();

  for (const isNarrow of [true, true, false, true]) client.session.setNarrow(isNarrow);
  client.streams.get(3)!.refillWindow();
  client.send(repeated(data(5, 16_000), 4));

  const announced = client.sent.filter(({ type }) => type === Settings);
  expect(announced.map(({ payload }) => payload.readUInt32BE(2))).toEqual([
    narrowBytes,
    streamBytes,
    narrowBytes,
  ]);
  expect([1, 3, 5].map((id) => narrowBytes + grantedTo(client, id))).toEqual([65_535, 65_535, narrowBytes]);
  expect(client.errors).toEqual([]);
});

test("widens the connection's window once, ahead of the first large response", () => {
  const client = new TestSession().send(headers(1), headers(3));
  for (const id of [1, 3]) client.streams.get(id)!.write(Buffer.alloc(limits.SMALL_RESPONSE_BYTES));

  for (const id of [1, 3]) client.streams.get(id)!.write(Buffer.alloc(1));

  expect(client.send().sent.map(({ type }) => type)).toEqual([Data, Data, WindowUpdate, Data, Data]);
  expect(grantedTo(client, 0)).toBe(client.session.windows.duplexBytes);
});

const frozenTime = () => vi.spyOn(performance, "now").mockReturnValue(0);

test.each<[string, Buffer]>([
  ["PING", PING],
  ["SETTINGS", frame(Settings, 0, 0)],
  ["empty DATA", data(1, 0)],
  ["tiny DATA of a closed stream", data(3, 1)],
  ["RST_STREAM", reset(3)],
  ["PRIORITY", frame(Priority, 0, 1, [0, 0, 0, 0, 1])],
  ["WINDOW_UPDATE", windowUpdate(0, 1)],
  ["unknown frames", frame(0x42, 0, 0)],
])("closes the connection after a flood of %s", (_name, bytes) => {
  using now = frozenTime();
  const { burst, perSecond } = limits.OVERHEAD_FRAMES;
  const client = new TestSession().send(headers(1), headers(3), reset(3), repeated(bytes, burst));
  now.mockReturnValue(1_000);
  expect(client.send(repeated(bytes, perSecond)).isEnded).toBe(false);

  expect(client.send(repeated(bytes, 100)).errors.at(-1)).toBe("GOAWAY 11");
});

test("counts each setting of a frame", () => {
  using _ = frozenTime();

  expect(new TestSession().send(repeated(frame(Settings, 0, 0, Buffer.alloc(12_000)), 6)).errors).toEqual([
    "GOAWAY 11",
  ]);
});

test("keeps a client that cancels all its calls, or that waits for the reply to each ping", () => {
  using _ = frozenTime();
  const ids = Array.from({ length: limits.STREAMS_MAX }, (_unused, at) => 2 * at + 1);
  const request = headers(1);
  const open = (id: number) =>
    Buffer.concat([request.subarray(0, 5), Buffer.from(word(id)), request.subarray(9)]);
  const client = new TestSession();
  for (let i = 0; i < 2 * limits.OVERHEAD_FRAMES.burst; i++) client.send(PING);

  client.send(Buffer.concat(ids.map(open)), open(2 * ids.length + 1), Buffer.concat(ids.map(reset)));

  expect(client.errors).toEqual([`RST ${2 * ids.length + 1}: 7`]);
  expect(client.session.streams.size).toBe(0);
});

test("keeps only the first fields of a block that expands beyond the limit", () => {
  const large = [0x40, 1, 97, 0x7f, 0xa1, 0x1e, ...Buffer.alloc(4_000, "x")];
  const client = new TestSession().send(
    block(...encodeHeaders(REQUEST), ...large, ...Buffer.alloc(12_000, 0x80 + 62)),
  );

  expect(client.streams.get(1)?.headers.sizeBytes).toBeGreaterThan(48_000_000);
  expect(client.requests.get(1)?.fields).toHaveLength(REQUEST.length + 259);
});

test("keeps reading while responses wait for the socket, but not while other frames pile up", () => {
  const client = new TestSession().send(
    setting(Setting.InitialWindowSize, 2 ** 30),
    windowUpdate(0, 2 ** 30),
    headers(1),
  );
  client.isStalled = true;
  client.streams.get(1)!.write(Buffer.alloc(5_000_000));
  expect(client.send(headers(3)).requests.size).toBe(2);
  expect(client.bodyOf(1).length).toBeLessThanOrEqual(limits.OUTPUT_CHUNK_BYTES);

  client.session.close();
  client.send(Buffer.concat(Array.from({ length: 30_000 }, (_, at) => headers(5 + 2 * at))));
  expect([client.session.hasInput, client.session.canParse]).toEqual([true, false]);

  client.isStalled = false;
  expect(client.send().errors).toHaveLength(1 + 30_000);
});

const lastIds = ({ sent }: TestSession) =>
  sent.filter(({ type }) => type === GoAway).map(({ payload }) => payload.readUInt32BE(0));
const replyTo = ({ sent }: TestSession) =>
  frame(Ping, Ack, 0, sent.findLast(({ type }) => type === Ping)!.payload);

test("a drain serves the streams that are on their way, and then sends the final GOAWAY", () => {
  const client = new TestSession().send(headers(1, EndStream));
  client.streams.get(1)!.end(OK);
  client.session.drain();
  client.session.drain();

  client.send(frame(Ping, Ack, 0, Buffer.alloc(8)));
  client.send(headers(3, EndStream));
  client.streams.get(3)!.end(OK);
  expect([client.isEnded, lastIds(client)]).toEqual([false, [2 ** 31 - 1]]);
  client.send(Buffer.concat([replyTo(client), headers(5, EndStream)]));
  client.streams.get(5)!.end(OK);

  expect([client.isEnded, lastIds(client)]).toEqual([true, [2 ** 31 - 1, 5]]);
  expect(client.errors).toEqual(["GOAWAY 0", "GOAWAY 0"]);
});

test("a drain closes an idle session after one round trip", () => {
  const client = new TestSession().send();
  client.session.drain();
  client.send();
  expect(client.isEnded).toBe(false);

  client.send(replyTo(client));

  expect([client.isEnded, lastIds(client)]).toEqual([true, [2 ** 31 - 1, 0]]);
});

test("after the final GOAWAY, refuses new streams, still decodes their headers, and ends with its last stream", () => {
  const client = new TestSession().send(headers(1));
  client.session.close();

  client.send(frame(Headers, EndHeaders, 3, [...encodeHeaders(REQUEST), 0x40, 1, 97, 1, 98]), data(3, 1));
  client.send(frame(Headers, EndHeaders | EndStream, 1, [0x80 + 62]));
  expect([client.isEnded, client.requests.get(1)?.isEnded]).toEqual([false, true]);
  client.streams.get(1)!.end(OK);

  expect(client.errors).toEqual(["GOAWAY 0", "RST 3: 7"]);
  expect(client.sent[0]?.payload.readUInt32BE(0)).toBe(1);
  expect([client.isEnded, client.sent.at(-1)?.type]).toEqual([true, Headers]);
});

test("splits a long header block, and confirms a new table size once", () => {
  const fields = [["grpc-message", "x".repeat(40_000)]] as const;
  const client = new TestSession().send(setting(Setting.HeaderTableSize, 0), headers(1, EndStream));
  client.streams.get(1)!.respond(OK);
  client.streams.get(1)!.end(encodeHeaders(fields));

  const [, first, ...rest] = client.send().sent;
  const joined = Buffer.concat(rest.map(({ payload }) => payload));
  expect([...first!.payload]).toEqual([0x20, 0x88]);
  expect(rest.map(({ type, flags }) => [type, flags])).toEqual([
    [Headers, EndStream],
    [Continuation, 0],
    [Continuation, EndHeaders],
  ]);
  expect(new HpackDecoder().decode(joined, 0, joined.length).sizeBytes).toBe(fields[0].join("").length + 32);
});

test("replies to grpc-go's bandwidth ping after a large response, or after a delay", async () => {
  const probe = frame(Ping, 0, 0, [2, 4, 16, 16, 9, 14, 7, 7]);
  const client = new TestSession().send(headers(1), probe);
  expect(client.sent).toEqual([]);

  client.streams.get(1)!.respond(OK);
  expect(client.send().sent.map(({ type }) => type)).toEqual([Headers]);
  client.streams.get(1)!.write(Buffer.alloc(16_384));
  expect(client.send().sent.map(({ type }) => type)).toEqual([Headers, WindowUpdate, Data, Ping]);

  client.send(probe);
  await vi.waitFor(() => expect(client.send().sent).toHaveLength(5), { timeout: 20_000 });
  expect(client.sent[4]).toEqual({ type: Ping, flags: Ack, id: 0, payload: probe.subarray(9) });
});
