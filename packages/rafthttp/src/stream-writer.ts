// The sending end of a stream: the unbounded response body of the peer's stream request. Hot path.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import { Writer } from "@kv/raft/internal";
import type { TransportContext } from "./context.ts";
import { TransportError } from "./errors.ts";
import type { FrameEncoder } from "./frames.ts";
import type { SendingType } from "./stats.ts";

/** The maximum number of queued messages. */
export const STREAM_QUEUE_LIMIT: number = 4096;
/** The link heartbeat interval: a third of the peer's 5 s read timeout. */
export const LINK_HEARTBEAT_MS: number = 5_000 / 3;
/** The stream is aborted if the peer reads nothing for this long, as with etcd's write timeout. */
const WRITE_TIMEOUT_MS = 5_000;
/** The target size of a chunk, so that a long queue is not encoded in one go. */
const CHUNK_BYTES = 1024 * 1024;
/** The size of each write. On a slow link, a whole chunk or one huge entry could exceed the write timeout. */
const SLICE_BYTES = 64 * 1024;

/** The end reason of a stream that the peer has closed. */
export const PEER_LEFT = "the peer closed the stream";

/** Called once when a stream ends. `reason` is null if this member closed it deliberately. */
export type StreamEnded = (writer: StreamWriter, reason: string | null, lost: readonly Message[]) => void;

/**
 * The response body of one stream, with its send queue.
 *
 * Messages that are queued synchronously share a chunk. The next chunk is encoded only after the previous one
 * is written, so the queue limit of 4096 messages bounds memory.
 */
export class StreamWriter implements AsyncIterableIterator<Uint8Array> {
  /** Lets the HTTP engine write each chunk immediately, instead of waiting for more. */
  readonly isBatched = true;
  /**
   * Set by an HTTP engine that knows when a chunk has reached the kernel. The next chunk then reuses its buffer, because
   * V8 starts a full garbage collection for every 64 MiB of new buffers.
   */
  output: { readonly isSent: boolean } | null = null;
  readonly #context: TransportContext;
  readonly #peer: NodeId;
  readonly #encoder: FrameEncoder;
  readonly #onEnded: StreamEnded;
  #queue: Message[] = [];
  #headOffset = 0;
  /** Invariant: it is empty, unless the latest chunk is a view of it. */
  #writer = new Writer();
  #waiting: ((result: IteratorResult<Uint8Array, undefined>) => void) | null = null;
  #isFlushScheduled = false;
  #isHeartbeatDue = false;
  #isEnded = false;
  #abortedBy: TransportError | null = null;
  // The chunk that is being written, and the part of it that has not been yielded yet.
  #chunkIsOut = false;
  #chunkAt = 0;
  #chunkRest: Uint8Array | null = null;
  #sliceAt = 0;
  #chunkAppendCount = 0;
  #cancelHeartbeat: () => void;

  constructor(context: TransportContext, peer: NodeId, encoder: FrameEncoder, onEnded: StreamEnded) {
    this.#context = context;
    this.#peer = peer;
    this.#encoder = encoder;
    this.#onEnded = onEnded;
    this.#cancelHeartbeat = context.clock.after(LINK_HEARTBEAT_MS, this.#onHeartbeat);
  }

  get sendingType(): SendingType {
    return this.#encoder.sendingType;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Queues a message. Returns false if the queue is full or the stream has ended. */
  send(message: Message): boolean {
    if (this.#isEnded || this.#queue.length - this.#headOffset >= STREAM_QUEUE_LIMIT) return false;
    if (this.#isRepeated(message)) this.#queue[this.#queue.length - 1] = message;
    else if (this.#queue.length === 0) this.#queue = [message]; // `push` would reserve 17 slots
    else this.#queue.push(message);
    this.#scheduleFlush();
    return true;
  }

  /**
   * Whether the last queued message is an append with the same term and index. A leader that is probing a
   * follower sends one with every heartbeat. At up to 1 MiB each, they would block a slow link for minutes.
   */
  #isRepeated({ type, term, index }: Message): boolean {
    if (type !== MessageType.App || this.#headOffset === this.#queue.length) return false;
    const last = this.#queue[this.#queue.length - 1]!;
    return last.type === type && last.term === term && last.index === index;
  }

  /**
   * Returns the next chunk, or the next slice of a large one. The call signals that the previous one is
   * written.
   */
  next(): Promise<IteratorResult<Uint8Array, undefined>> {
    if (this.#chunkRest === null) this.#acknowledgeChunk();
    if (this.#abortedBy !== null) return Promise.reject(this.#abortedBy);
    if (this.#chunkRest !== null) {
      return Promise.resolve({ done: false, value: this.#nextSlice(this.#chunkRest) });
    }
    if (this.#isEnded) return Promise.resolve({ done: true, value: undefined });
    const chunk = this.#encodeChunk();
    if (chunk !== null) return Promise.resolve({ done: false, value: chunk });
    return new Promise((resolve) => {
      this.#waiting = resolve;
    });
  }

  /** Called by the engine when the peer disconnects. */
  return(): Promise<IteratorResult<Uint8Array, undefined>> {
    this.end(PEER_LEFT);
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Ends the body cleanly after the current chunk. Queued messages are lost. */
  end(reason: string | null): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#cancelHeartbeat();
    const lost = this.#queue.slice(this.#headOffset);
    this.#queue = [];
    this.#headOffset = 0;
    const waiting = this.#waiting;
    this.#waiting = null;
    waiting?.({ done: true, value: undefined });
    this.#onEnded(this, reason, lost);
  }

  // Flushes in a microtask, so that messages that are sent synchronously share a chunk.
  #scheduleFlush(): void {
    if (this.#waiting === null || this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    queueMicrotask(this.#flush);
  }

  readonly #flush = (): void => {
    this.#isFlushScheduled = false;
    const waiting = this.#waiting;
    if (waiting === null) return;
    const chunk = this.#encodeChunk();
    if (chunk === null) return;
    this.#waiting = null;
    waiting({ done: false, value: chunk });
  };

  #encodeChunk(): Uint8Array | null {
    if (!this.#isHeartbeatDue && this.#queue.length === 0) return null;
    const { stats, clock } = this.#context;
    if (this.#writer.length > 0 && this.output?.isSent !== true)
      this.#writer = new Writer(this.#writer.length);
    this.#writer.reset();
    if (this.#isHeartbeatDue) this.#encoder.writeLinkHeartbeat(this.#writer);
    this.#isHeartbeatDue = false;
    while (this.#headOffset < this.#queue.length && this.#writer.length < CHUNK_BYTES) {
      const message = this.#queue[this.#headOffset++]!;
      const before = this.#writer.length;
      this.#encoder.write(this.#writer, message);
      if (message.type === MessageType.App) {
        this.#chunkAppendCount++;
        stats.sentAppend(this.#peer, this.#writer.length - before);
      } else stats.sentOther?.(this.#peer, this.#writer.length - before);
    }
    if (this.#headOffset === this.#queue.length) {
      this.#queue = [];
      this.#headOffset = 0;
    }
    const chunk = this.output === null ? this.#writer.take() : this.#writer.view();
    // release a buffer that a huge entry has grown
    if (chunk.length > 2 * CHUNK_BYTES) this.#writer = new Writer();
    this.#chunkIsOut = true;
    this.#chunkAt = clock.now();
    return this.#nextSlice(chunk);
  }

  #nextSlice(rest: Uint8Array): Uint8Array {
    this.#sliceAt = this.#context.clock.now();
    this.#chunkRest = rest.length > SLICE_BYTES ? rest.subarray(SLICE_BYTES) : null;
    return this.#chunkRest === null ? rest : rest.subarray(0, SLICE_BYTES);
  }

  #acknowledgeChunk(): void {
    if (!this.#chunkIsOut) return;
    this.#chunkIsOut = false;
    const { stats, clock } = this.#context;
    const latencyMs = clock.now() - this.#chunkAt;
    for (; this.#chunkAppendCount > 0; this.#chunkAppendCount--)
      stats.followerSucceeded(this.#peer, latencyMs, this.sendingType);
  }

  readonly #onHeartbeat = (): void => {
    const { clock } = this.#context;
    if (this.#chunkIsOut && clock.now() - this.#sliceAt >= WRITE_TIMEOUT_MS) {
      this.#abortedBy = new TransportError(
        "E_TIMEOUT",
        `stream write timed out after ${WRITE_TIMEOUT_MS} ms`,
      );
      this.end(this.#abortedBy.message);
      return;
    }
    this.#cancelHeartbeat = clock.after(LINK_HEARTBEAT_MS, this.#onHeartbeat);
    this.#isHeartbeatDue = true;
    this.#scheduleFlush();
  };
}
