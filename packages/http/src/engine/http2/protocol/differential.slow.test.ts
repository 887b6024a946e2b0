// Compares the engine with node:http2, which is nghttp2, as a server and as its client.

import { connect, performServerHandshake } from "node:http2";
import { connect as connectTcp } from "node:net";
import { Duplex, PassThrough } from "node:stream";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../../../../testing/support/sampled.mjs";
import { PREFACE } from "../../kv/http2-preface.ts";
import { call, listen, message, ok } from "../../../../test/support/grpc-listener.ts";
import { FrameType } from "./frames.ts";
import {
  chunkSizes,
  conversation,
  frame,
  split,
  TestSession,
  type Received,
} from "../../../../test/support/http2-session.ts";

const LAST_PING = frame(FrameType.Ping, 0, 0, Buffer.from("the last"));

/** Returns the requests that node:http2 receives whole. */
async function receivedByNode(chunks: readonly Buffer[]): Promise<Map<number, Received>> {
  const requests = new Map<number, Received>();
  let output = "";
  const pipe = new Duplex({
    read() {},
    write: (chunk, _encoding, done) => ((output += chunk.toString("latin1")), done()),
  });
  const session = performServerHandshake(pipe).on("error", () => undefined);
  session.setLocalWindowSize(2 ** 30);
  session.on("stream", (stream, _headers, _flags, raw: string[]) => {
    const fields = raw.flatMap((name, at) => (at % 2 === 0 ? [[name, raw[at + 1]!] as const] : []));
    const request = { fields, body: "", isEnded: false };
    requests.set(stream.id!, request);
    stream.on("error", () => undefined).on("data", (chunk) => (request.body += chunk.toString("latin1")));
    stream.on("end", () => (request.isEnded = !stream.closed));
  });
  for (const chunk of [PREFACE, Buffer.concat(chunks), LAST_PING]) pipe.push(chunk);
  while (!output.includes("the last") && !session.destroyed) await setImmediate();
  for (let i = 0; i < 3; i++) await setImmediate();
  const whole = new Map([...requests].filter(([, { isEnded }]) => isEnded));
  session.destroy();
  return whole;
}

test("accepts the same requests as node:http2, with the same fields and bodies", async () => {
  let acceptedCount = 0;
  const property = fc.property(conversation, chunkSizes, async (bytes, sizes) => {
    const chunks = split(bytes, sizes);
    const { requests, isEnded } = new TestSession().send(...chunks);
    const whole = new Map([...requests].filter(([, request]) => request.isEnded));
    acceptedCount += whole.size;

    expect(isEnded).toBe(false);
    expect(whole).toEqual(await receivedByNode(chunks));
  });
  await fc.assert(property, { numRuns: sampled(400) });
  expect(acceptedCount).toBeGreaterThan(sampled(400));
});

test("serves node:http2's client with any settings and metadata, however its frames are split", async () => {
  const { listener } = await listen(async (request) => {
    const body = await request.body(1_000_000);
    return ok([JSON.stringify(request.headers.filter(([name]) => name.startsWith("x-"))), body]);
  });
  const settings = fc.record({
    headerTableSize: fc.constantFrom(0, 100, 4_096, 65_536),
    initialWindowSize: fc.constantFrom(1_000, 65_535, 2 ** 24),
  });
  // A run of a short code makes nghttp2 choose Huffman coding for every byte.
  const value = fc
    .stringMatching(/^[!-~\u0080-\u00ff]{0,12}$/)
    .map((text) => text + "e".repeat(8 * text.length));
  const metadata = fc.dictionary(fc.stringMatching(/^x-[a-c]{1,2}$/), value);
  const calls = fc.array(fc.tuple(metadata, fc.oneof(fc.nat(50), fc.nat(150_000))), {
    minLength: 1,
    maxLength: 12,
  });
  const property = fc.property(settings, calls, chunkSizes, async (chosen, requests, sizes) => {
    const socket = connectTcp({ host: "127.0.0.1", port: Number(new URL(listener.url).port), noDelay: true });
    const writable = new PassThrough();
    void (async () => {
      for await (const bytes of writable)
        for (const chunk of split(bytes, [...sizes, 3_000])) await setImmediate(socket.write(chunk));
    })().catch(() => socket.destroy());
    // @ts-expect-error The types lack the documented form with two Node.js streams.
    const createConnection = () => Duplex.from({ readable: socket, writable }).on("error", () => undefined);
    const session = connect(listener.url, { settings: chosen, createConnection });

    const results = await Promise.all(
      requests.map(([fields, size]) => {
        const { stream, result } = call(session, "/echo", fields);
        stream.end(message(size));
        return result();
      }),
    );
    session.destroy();
    socket.destroy();

    expect(results.map(({ status, body }) => [status, String(body)])).toEqual(
      requests.map(([fields, size]) => ["0", JSON.stringify(Object.entries(fields)) + String(message(size))]),
    );
  });
  await fc.assert(property, { numRuns: sampled(60) });
});
