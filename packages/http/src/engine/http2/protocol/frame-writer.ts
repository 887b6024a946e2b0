// Joins a connection's frames into one write per event-loop iteration. Hot path.
//
// Payloads are copied, so the socket never keeps the response of a closed stream alive. At most one write is in
// progress, and later frames collect in one buffer meanwhile.

import type { Writable } from "node:stream";
import { assert } from "@kv/shared/assert";
import type { Batched, WriteBatcher } from "../../kv/write-batcher.ts";
import { isBandwidthPing } from "../known-clients.ts";
import { Flag, FrameType, HEAD_BYTES, NO_BYTES, PAYLOAD_MAX_BYTES } from "./frames.ts";
import { OUTPUT_CHUNK_BYTES, UNREAD_OUTPUT_MAX_BYTES } from "./limits.ts";

/** The client widens its windows if it receives 42 KiB before the reply. After less, the delay cannot cause that. */
const REPLY_DELAY_MAX = { ms: 50, bytes: 16_384 };

/** HPACK's instruction to empty the dynamic table. */
const EMPTY_TABLE = Uint8Array.of(0x20);

const WORD = Buffer.alloc(4);

export type OutputSocket = Pick<Writable, "write" | "writable" | "writableLength">;

export class FrameWriter implements Batched {
  /** The writers that may have a delayed reply. They share one timer. */
  static #delaying: FrameWriter[] = [];
  /** Set if the client has changed the size of its HPACK table, which the next header block must confirm. */
  isTableResized = false;
  readonly #socket: OutputSocket;
  readonly #batcher: Pick<WriteBatcher, "add">;
  readonly #onWritten: () => void;
  #buffer: Buffer = NO_BYTES;
  #length = 0;
  /** The size of the previous write, as an estimate for the next. */
  #lastLength = 0;
  #isFlushDue = false;
  #delayedReply: Uint8Array | null = null;
  /** The output since the ping of the delayed reply. */
  #delayedBytes = 0;
  #isDelaying = false;

  /** `onWritten` is called after each write, when there may be capacity again. */
  constructor(socket: OutputSocket, batcher: Pick<WriteBatcher, "add">, onWritten: () => void) {
    this.#socket = socket;
    this.#batcher = batcher;
    this.#onWritten = () => {
      if (!this.#isFlushDue) this.flush();
      onWritten();
    };
  }

  /** Whether another DATA frame may be written. */
  get hasCapacity(): boolean {
    return this.#length < OUTPUT_CHUNK_BYTES;
  }

  /** Whether so many other frames are waiting that the connection must stop reading. */
  get isStuck(): boolean {
    return this.#length >= UNREAD_OUTPUT_MAX_BYTES;
  }

  frame(type: number, flags: number, streamId: number, payload: Uint8Array): void {
    assert(payload.length <= PAYLOAD_MAX_BYTES, "a frame has at most 16 KiB");
    const at = this.#length;
    const end = at + HEAD_BYTES + payload.length;
    if (end > this.#buffer.length) this.#grow(end);
    const buffer = this.#buffer;
    buffer[at] = 0;
    buffer[at + 1] = payload.length >> 8;
    buffer[at + 2] = payload.length;
    buffer[at + 3] = type;
    buffer[at + 4] = flags;
    buffer[at + 5] = streamId >> 24;
    buffer[at + 6] = streamId >> 16;
    buffer[at + 7] = streamId >> 8;
    buffer[at + 8] = streamId;
    buffer.set(payload, at + HEAD_BYTES);
    this.#length = end;
    if (end >= OUTPUT_CHUNK_BYTES && type === FrameType.Data) this.flush();
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      this.#batcher.add(this);
    }
  }

  /** Writes a frame whose payload is one number. */
  word(type: number, streamId: number, value: number): void {
    WORD.writeUInt32BE(value);
    this.frame(type, 0, streamId, WORD);
  }

  /** Writes a header block, with CONTINUATION frames if it is long. */
  headers(streamId: number, block: Uint8Array, isLast: boolean): void {
    let rest = this.isTableResized ? Buffer.concat([EMPTY_TABLE, block]) : block;
    let type: number = FrameType.Headers;
    let flags = isLast ? Flag.EndStream : 0;
    this.isTableResized = false;
    for (; rest.length > PAYLOAD_MAX_BYTES; type = FrameType.Continuation, flags = 0) {
      this.frame(type, flags, streamId, rest.subarray(0, PAYLOAD_MAX_BYTES));
      rest = rest.subarray(PAYLOAD_MAX_BYTES);
    }
    this.frame(type, flags | Flag.EndHeaders, streamId, rest);
  }

  /** Nothing waits for the reply to a bandwidth ping, so delaying it saves a small call half of its system calls. */
  replyToPing(payload: Buffer): void {
    this.#writeDelayedReply();
    if (!isBandwidthPing(payload)) return this.frame(FrameType.Ping, Flag.Ack, 0, payload);
    this.#delayedReply = new Uint8Array(payload);
    this.#delayedBytes = 0;
    if (this.#isDelaying) return;
    this.#isDelaying = true;
    if (FrameWriter.#delaying.push(this) === 1)
      setTimeout(FrameWriter.#endDelays, REPLY_DELAY_MAX.ms).unref();
  }

  /** Announces that the caller will `flush` after its next frames, which saves scheduling that. */
  expectFlush(): void {
    this.#isFlushDue = true;
  }

  /** Writes the waiting frames. If the previous write is still in progress, they follow it, unless `isLast`. */
  flush(isLast = false): void {
    if (this.#length > 0 && (isLast || this.#socket.writableLength === 0)) {
      this.#isFlushDue = true;
      if (this.#delayedReply !== null && (this.#delayedBytes += this.#length) >= REPLY_DELAY_MAX.bytes)
        this.#writeDelayedReply();
      const bytes = this.#buffer.subarray(0, this.#length);
      this.#lastLength = Math.min(this.#length, OUTPUT_CHUNK_BYTES + PAYLOAD_MAX_BYTES);
      this.#buffer = NO_BYTES;
      this.#length = 0;
      if (this.#socket.writable) this.#socket.write(bytes, this.#onWritten);
    }
    this.#isFlushDue = false;
  }

  flushBatch(): void {
    this.flush();
  }

  #writeDelayedReply(): void {
    const payload = this.#delayedReply;
    this.#delayedReply = null;
    if (payload !== null) this.frame(FrameType.Ping, Flag.Ack, 0, payload);
  }

  static #endDelays(this: void): void {
    for (const writer of FrameWriter.#delaying.splice(0)) {
      writer.#isDelaying = false;
      writer.#writeDelayedReply();
    }
  }

  #grow(sizeBytes: number): void {
    const larger = Buffer.allocUnsafe(Math.max(sizeBytes + this.#length, this.#lastLength) + 128);
    if (this.#length > 0) this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }
}
