// Builds a client's frames, and runs a session without a socket.

import * as fc from "fast-check";
import { FrameReader } from "../../src/engine/http2/protocol/frame-reader.ts";
import { Flag, FrameType } from "../../src/engine/http2/protocol/frames.ts";
import { encodeHeaders } from "../../src/engine/http2/protocol/hpack.ts";
import { Session } from "../../src/engine/http2/protocol/session.ts";
import { WINDOWS } from "../../src/engine/http2/limits.ts";
import type { Stream } from "../../src/engine/http2/protocol/stream.ts";

type Bytes = Uint8Array | readonly number[];
export type Fields = readonly (readonly [string, string])[];

export const REQUEST: Fields = [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", "/a"],
  [":authority", "h"],
];

export function frame(type: number, flags: number, id: number, payload: Bytes = []): Buffer {
  const head = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt32BE(id, 5);
  return Buffer.concat([head, Uint8Array.from(payload)]);
}

export function word(value: number): number[] {
  return [value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff];
}

export function headers(id: number, flags = 0, fields: Fields = REQUEST): Buffer {
  return frame(FrameType.Headers, Flag.EndHeaders | flags, id, encodeHeaders(fields));
}

export function setting(key: number, value: number): Buffer {
  return frame(FrameType.Settings, 0, 0, [0, key, ...word(value)]);
}

export function windowUpdate(id: number, sizeBytes: number): Buffer {
  return frame(FrameType.WindowUpdate, 0, id, word(sizeBytes));
}

/** Cuts `bytes` into chunks whose sizes repeat `sizes`. */
export function split(bytes: Buffer, sizes: readonly number[]): Buffer[] {
  const chunks = [];
  for (let at = 0; at < bytes.length;)
    chunks.push(bytes.subarray(at, (at += sizes[chunks.length % sizes.length]!)));
  return chunks;
}

export const chunkSizes: fc.Arbitrary<number[]> = fc.array(
  fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 40_000 })),
  { minLength: 1, maxLength: 6 },
);

/** What a server has seen of a request. */
export interface Received {
  readonly fields: Fields;
  body: string;
  isEnded: boolean;
}

export interface Sent {
  readonly type: number;
  readonly flags: number;
  readonly id: number;
  readonly payload: Buffer;
}

/** A session whose requests are recorded, and whose output is parsed into frames. */
export class TestSession {
  readonly session: Session;
  readonly streams: Map<number, Stream> = new Map();
  readonly requests: Map<number, Received> = new Map();
  readonly sent: Sent[] = [];
  /** The IDs of the streams whose blocked write has completed. */
  readonly written: number[] = [];
  /** While it is set, the socket completes no write. */
  isStalled = false;
  isEnded = false;
  readonly #socket = {
    writable: true,
    writableLength: 0,
    write: (bytes: Buffer, done: () => void): boolean => {
      this.#output.append(bytes);
      for (let next; (next = this.#output.next()) !== null;) {
        const { type, flags, streamId: id, start, end } = next;
        this.sent.push({ type, flags, id, payload: bytes.subarray(start, end) });
      }
      this.#socket.writableLength += bytes.length;
      this.#completions.push(() => ((this.#socket.writableLength -= bytes.length), done()));
      return true;
    },
  };
  readonly #output = new FrameReader();
  readonly #completions: (() => void)[] = [];
  readonly #flushes: (() => void)[] = [];

  constructor() {
    const batcher = {
      add: (output: { flushBatch(): void }) => void this.#flushes.push(() => output.flushBatch()),
    };
    this.session = new Session(
      this.#socket as never,
      batcher,
      {
        onStream: (stream) => {
          const fields = stream.headers.fields.map(({ name, value }) => [name, value] as const);
          const request = { fields, body: "", isEnded: stream.isInputEnded };
          this.streams.set(stream.id, stream);
          this.requests.set(stream.id, request);
          stream.listener = {
            onInput: (chunk) =>
              void (chunk ? (request.body += chunk.toString("latin1")) : (request.isEnded = true)),
            onWritten: () => void this.written.push(stream.id),
            onClosed: () => undefined,
          };
        },
        onPingReply: () => undefined,
        onWritten: () => undefined,
        onEnd: () => void (this.isEnded = true),
      },
      WINDOWS,
    );
    this.send().sent.length = 0;
  }

  /** Passes the chunks to the session, and runs it until it waits for the client. */
  send(...chunks: Buffer[]): this {
    for (const chunk of chunks) {
      this.session.append(chunk);
      while (this.session.canParse) this.session.parse();
    }
    for (let next; (next = this.#flushes.shift() ?? (this.isStalled ? null : this.#completions.shift()));) {
      next();
      while (this.session.canParse) this.session.parse();
    }
    return this;
  }

  /** The errors that the session has sent, such as `GOAWAY 1` or `RST 3: 5`. */
  get errors(): string[] {
    return this.sent.flatMap(({ type, id, payload }) => {
      if (type === FrameType.GoAway) return `GOAWAY ${payload.readUInt32BE(4)}`;
      return type === FrameType.RstStream ? `RST ${id}: ${payload.readUInt32BE(0)}` : [];
    });
  }

  /** The bytes of the DATA frames that a stream has sent. */
  bodyOf(id: number): Buffer {
    return Buffer.concat(
      this.sent.filter((one) => one.type === FrameType.Data && one.id === id).map((one) => one.payload),
    );
  }
}

const field = fc.tuple(
  fc.constantFrom("token", "grpc-timeout", "user-agent", "x-a", "accept"),
  fc.oneof(fc.constantFrom("", "1S", "abc"), fc.stringMatching(/^[!-~]{1,200}$/)),
);

/** Each makes a request malformed. */
const badField = fc.constantFrom<readonly [string, string]>(
  ["Upper", "a"],
  ["connection", "close"],
  ["te", "gzip"],
  [":path", "/b"],
  [":status", "200"],
  ["content-length", "x"],
  ["content-length", "99999"],
);

const call = fc.record({
  fields: fc.array(fc.oneof({ arbitrary: field, weight: 12 }, { arbitrary: badField, weight: 1 }), {
    maxLength: 5,
  }),
  isIndexed: fc.boolean(),
  tableBytes: fc.option(fc.constantFrom(0, 100, 400, 4_096), { freq: 2 }),
  cuts: fc.array(fc.nat(40), { maxLength: 3 }),
  padding: fc.option(fc.nat(255), { freq: 2 }),
  hasPriority: fc.boolean(),
  parts: fc.array(fc.oneof(fc.nat(20), fc.nat(16_000)), { maxLength: 3 }),
  ending: fc.constantFrom("flag", "flag", "trailers", "reset", "none"),
});

const OTHER_FRAMES = [
  frame(FrameType.Ping, 0, 0, [1, 2, 3, 4, 5, 6, 7, 8]),
  frame(FrameType.Priority, 0, 99, [0, 0, 0, 0, 9]),
  frame(0x7f, 0xff, 5, [1, 2, 3]),
  setting(0x63, 1),
  windowUpdate(0, 5),
];

/** The frames of concurrent requests in every permitted encoding. Some of the requests are malformed. */
export const conversation: fc.Arbitrary<Buffer> = fc
  .tuple(fc.array(call, { minLength: 1, maxLength: 8 }), fc.array(fc.nat(), { minLength: 80, maxLength: 80 }))
  .map(([calls, choices]) => {
    const table = new ClientTable();
    const output = [frame(FrameType.Settings, 0, 0)];
    const queues: Buffer[][] = [];
    const choose = (count: number): number => (choices.pop() ?? 0) % count;
    for (const [
      at,
      { fields, isIndexed, tableBytes, cuts, padding, hasPriority, parts, ending },
    ] of calls.entries()) {
      const id = 1 + 4 * at;
      const padded = (type: number, flags: number, payload: Bytes): Buffer =>
        padding === null
          ? frame(type, flags, id, payload)
          : frame(type, flags | Flag.Padded, id, [padding, ...payload, ...Buffer.alloc(padding)]);
      const block = table.encode([...REQUEST, ...fields], isIndexed, tableBytes);
      const [first, ...others] = [...cuts.map((cut) => block.splice(0, cut)), block];
      const endFlag = (isLast: boolean): number => (isLast && ending === "flag" ? Flag.EndStream : 0);
      const flags =
        endFlag(parts.length === 0) |
        (hasPriority ? Flag.Priority : 0) |
        (cuts.length > 0 ? 0 : Flag.EndHeaders);
      output.push(padded(FrameType.Headers, flags, [...(hasPriority ? [0, 0, 0, 0, 7] : []), ...first]));
      for (const part of others)
        output.push(frame(FrameType.Continuation, part === block ? Flag.EndHeaders : 0, id, part));
      const queue = parts.map((size, n) =>
        padded(FrameType.Data, endFlag(n === parts.length - 1), Buffer.alloc(size, `${id}.${n} `)),
      );
      if (ending === "trailers") queue.push(headers(id, Flag.EndStream, [["x-end", "1"]]));
      if (ending === "reset") queue.push(frame(FrameType.RstStream, 0, id, word(8)));
      queues.push(queue);
      for (let left = choose(4); left > 0; left--)
        output.push(queues[choose(queues.length)]!.shift() ?? OTHER_FRAMES[choose(OTHER_FRAMES.length)]!);
    }
    return Buffer.concat([...output, ...queues.flat()]);
  });

/** An HPACK encoder with a dynamic table, which keeps the case of names. */
class ClientTable {
  readonly #entries: (readonly [string, string])[] = [];
  #limitBytes = 4_096;

  encode(fields: Fields, isIndexed: boolean, limitBytes: number | null): number[] {
    const bytes = limitBytes === null ? [] : integer(0x20, 0x1f, (this.#limitBytes = limitBytes));
    const text = (value: string): number[] => [
      ...integer(0, 0x7f, value.length),
      ...Buffer.from(value, "latin1"),
    ];
    for (const [name, value] of fields) {
      this.#evict();
      const same = this.#entries.findIndex((entry) => entry[0] === name && entry[1] === value);
      const named = this.#entries.findIndex((entry) => entry[0] === name);
      const index = named < 0 ? 0 : 62 + named;
      if (same >= 0) bytes.push(...integer(0x80, 0x7f, 62 + same));
      else {
        bytes.push(...(isIndexed ? integer(0x40, 0x3f, index) : integer(0x10, 0x0f, index)));
        bytes.push(...(index === 0 ? text(name) : []), ...text(value));
        if (isIndexed) this.#entries.unshift([name, value]);
      }
    }
    this.#evict();
    return bytes;
  }

  #evict(): void {
    const size = (): number => this.#entries.reduce((sum, entry) => sum + entry.join("").length + 32, 0);
    while (size() > this.#limitBytes) this.#entries.pop();
  }
}

function integer(bits: number, mask: number, value: number): number[] {
  if (value < mask) return [bits | value];
  const bytes = [bits | mask];
  let rest = value - mask;
  for (; rest >= 128; rest >>= 7) bytes.push(128 + (rest % 128));
  return [...bytes, rest];
}
