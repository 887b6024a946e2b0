// Reads the gRPC messages of a request, and bounds the memory and time that an incomplete one may take. A plain body
// is read like the message of a unary call, with Content-Length in place of the prefix. Hot path.
//
// HTTP/2's flow control limits the unread bytes of a stream, but neither the number of streams that have some nor the
// number of buffers that hold them. So each chunk counts until its message is complete: its bytes in the input budget, and
// its object in the upload backlog. The handler gets a unary message of 8 KiB or more only once the backlog has space for
// it. If the input budget is short, the connection narrows, and the rest of a burst waits in its client.

import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { OverloadedError } from "../../runtime/rejection.ts";
import { uploadBacklog } from "../../memory/upload-budget.ts";
import { clientIdentity } from "../../runtime/client-identity.ts";
import type { Expiring } from "../kv/deadlines.ts";
import type { ConnectionContext } from "../kv/kv-connection.ts";
import { BODY_STEP_BYTES, BODY_STEP_MS, BUDGETED_BODY_BYTES } from "../limits.ts";
import { LARGE_BODY_BYTES } from "../upload.ts";
import { inputBudget, isInputShort } from "./input-budget.ts";
import { BACKLOG, WINDOWS } from "./limits.ts";
import type { MemoryQueue, Waiter } from "./memory-queue.ts";
import { Http2Code } from "./protocol/frames.ts";
import { encodeHeaders } from "./protocol/hpack.ts";
import type { Stream } from "./protocol/stream.ts";

/** A flag byte and a 32-bit length precede each message. */
const PREFIX_BYTES = 5;

/** The heap that a buffer takes in addition to its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;

/** `STREAM_COST` covers this much, so a small request is never rejected. */
const FREE_INPUT_BYTES = BUDGETED_BODY_BYTES + 8 * CHUNK_OVERHEAD_BYTES;

/** `WAITING_CALL_BYTES` covers this much. */
const WAITING_INPUT_BYTES = WINDOWS.narrowBytes + CHUNK_OVERHEAD_BYTES;

/** A running message yields this many chunks at a time. The others stay counted while its reader waits. */
const STEP_CHUNKS = 4;

const CONTINUE = encodeHeaders([[":status", "100"]]);

/** The connection of a request. */
export interface InputOwner {
  readonly context: ConnectionContext;
  /** The unary messages of 8 KiB or more, until their calls have a response. */
  readonly uploads: MemoryQueue;
  /** Keeps streams from sending more than a narrow window until their handler reads. */
  narrow(): void;
  /** Asks for a call of `settle` after the current slice of input. */
  onInput(input: StreamInput): void;
}

/**
 * The request body of one stream. The stream is reset if the input stalls. If the input does not fit into memory,
 * the handler gets an error, so that it responds with a status.
 */
export class StreamInput implements Expiring, Waiter {
  readonly #stream: Stream;
  readonly #request: HttpRequest;
  readonly #owner: InputOwner;
  readonly #isGrpc: boolean;
  #failure: Error | null = null;
  /** The unread input. The last `#freshCount` chunks are not counted yet. Invariant: a reader takes none of those. */
  #chunks: Buffer[] = [];
  #freshCount = 0;
  #isSettled = true;
  #wake: (() => void) | null = null;
  #isClosed = false;
  #hasDeadline = false;
  #stepBytes = 0;
  /** The position in the current message: the bytes of its prefix so far, and the payload that is still missing. */
  #prefixBytes = 0;
  #missingBytes = 0;
  /** The cost of the chunks of a streaming call that have not been read. Invariant: it is at least their size. */
  #unreadBytes = 0;
  /** The cost of all chunks that are still needed. Invariant: it includes `#messageBytes`, and is 0 after `close`. */
  #heldBytes = 0;
  /** The number of chunks in `#heldBytes`. */
  #heldCount = 0;
  /** Invariant: the call's cost covers `#freeBytes` of `#heldBytes`, and `#backlogBytes` plus `#inputBytes` is the rest. */
  #freeBytes: number = FREE_INPUT_BYTES;
  #backlogBytes = 0;
  #inputBytes = 0;
  #caller = "";
  /** The state of a unary message in `uploads`. A small one stays `unqueued`. */
  #upload: "unqueued" | "waiting" | "running" = "unqueued";
  /** The bytes of a unary message that have arrived, and that the handler has read. Invariant: it reads no more. */
  #receivedBytes = 0;
  #takenBytes = 0;
  /** What a unary message holds apart from its unread chunks: `#takenBytes`, or its reservation once it runs. */
  #messageBytes = 0;
  /** Whether the handler has the whole of a unary message. */
  #isRead = false;

  constructor(stream: Stream, request: HttpRequest, owner: InputOwner, isGrpc: boolean) {
    this.#stream = stream;
    this.#request = request;
    this.#owner = owner;
    this.#isGrpc = isGrpc;
  }

  /** The length that the message of a unary call declares, once its prefix has been read. */
  get declaredBytes(): number {
    return this.#missingBytes;
  }

  /** Whether the message waits for memory, so that the handler has not got it. */
  get isWaiting(): boolean {
    return this.#upload === "waiting";
  }

  /** Whether the handler waits for the rest of a message. */
  get isDue(): boolean {
    return this.#hasDeadline && this.#wake !== null;
  }

  /** Notes whether the call has started. Until then, its cost covers less input. */
  setStarted(isStarted: boolean): void {
    this.#freeBytes = isStarted ? FREE_INPUT_BYTES : WAITING_INPUT_BYTES;
    this.#hold(this.#heldBytes);
  }

  /** Adds a view of the connection's input, or notes the end of the request if `chunk` is null. */
  push(chunk: Buffer | null): void {
    if (this.#isClosed) return;
    if (chunk !== null) {
      this.#chunks.push(chunk);
      this.#freshCount++;
      this.#receivedBytes += chunk.length;
    }
    if (this.#isSettled) this.#owner.onInput(this);
    this.#isSettled = false;
  }

  /** Counts the new chunks that the handler has not taken, and wakes it. A view keeps its whole buffer alive. */
  settle(): void {
    this.#isSettled = true;
    if (this.#freshCount > 0) {
      let fresh = this.#chunks.splice(-this.#freshCount);
      this.#freshCount = 0;
      let costBytes = costOf(fresh);
      const sizeBytes = sizeOf(fresh);
      if (costBytes > 2 * sizeBytes && this.#heldBytes + costBytes > this.#freeBytes) {
        fresh = [copyOf(fresh, sizeBytes)];
        costBytes = CHUNK_OVERHEAD_BYTES + sizeBytes;
      }
      for (const chunk of fresh) this.#chunks.push(chunk);
      this.#unreadBytes += costBytes;
      this.#heldCount += fresh.length;
      this.#hold(this.#heldBytes + costBytes);
    }
    this.#wake?.();
  }

  /** Returns the whole input if it has arrived, has at most `limitBytes` and needs no upload budget, or else null. */
  takeWhole(limitBytes: number): Buffer | null {
    if (!this.#stream.isInputEnded || this.#isClosed) return null;
    const sizeBytes = sizeOf(this.#chunks);
    if (sizeBytes > limitBytes || sizeBytes >= LARGE_BODY_BYTES) return null;
    if (sizeBytes > FREE_INPUT_BYTES && uploadBacklog.total + sizeBytes > BACKLOG.eagerBytes) return null;
    this.#heldCount = 0;
    this.#hold((this.#messageBytes = sizeBytes));
    this.#freshCount = 0;
    this.#isRead = true;
    return joined(this.#chunks.splice(0));
  }

  /**
   * Yields the input as it arrives. If `isUnary`, the client must not pause before the end, and the caller accounts
   * for the bytes that it has received.
   *
   * @throws {HttpBodyError} with code `aborted` if the stream closes first.
   */
  async *chunks(isUnary: boolean): AsyncGenerator<Uint8Array> {
    if (!this.#isGrpc && !this.#isClosed && this.#request.header("expect") !== undefined)
      this.#stream.respond(CONTINUE);
    for (;;) {
      if (!this.#isSettled) this.settle();
      if (this.#isClosed) throw this.#failure ?? new HttpBodyError("aborted", "the stream has closed");
      if (this.#upload === "waiting") await this.#untilInput(false);
      else if (this.#chunks.length > 0) {
        if (!isUnary) yield this.#takeMessages();
        else if (this.#upload === "unqueued" && this.#peekSize() >= BUDGETED_BODY_BYTES) this.#queueUpload();
        else yield* this.#takeUnary();
      } else if (this.#stream.isInputEnded) return this.#onRead(isUnary);
      else {
        // The narrow window is enough for the start of a unary message, which decides whether it must wait.
        if (!isUnary || this.#upload === "running" || this.#hasLength) this.#stream.refillWindow();
        await this.#untilInput(isUnary || this.#prefixBytes > 0);
      }
    }
  }

  fits(runningCount: number): boolean {
    if (runningCount === 0 || this.#fitsWhole) return true;
    // With a wide window, the message arrives while it waits. A reader that starts early would only hold memory longer.
    if (!this.#stream.isInputEnded && !this.#stream.isNarrow) return false;
    return runningCount < BACKLOG.stepwiseCount && uploadBacklog.total <= BACKLOG.stepwiseBytes;
  }

  /** Reserves the whole message if it fits, which saves a narrow stream a round trip per 64 KiB, or else its start. */
  start(): void {
    const isWhole = this.#fitsWhole;
    const sizeBytes = isWhole ? this.#expectedBytes : Math.min(this.#expectedBytes, LARGE_BODY_BYTES);
    const missingBytes = Math.max(0, sizeBytes - this.#messageBytes);
    this.#upload = "running";
    this.#messageBytes += missingBytes;
    this.#hold(this.#heldBytes + missingBytes);
    if (isWhole && !this.#isClosed) this.#stream.openWhole(sizeBytes - this.#receivedBytes);
    this.#wake?.();
  }

  /** Releases a unary message that the handler has read, because a call that waits indefinitely has decoded it. */
  park(): void {
    if (this.#isRead) this.close();
  }

  /** Rejects a message that arrives too slowly, unless the delay is the handler's. */
  expire(): void {
    this.#hasDeadline = false;
    if (this.#wake === null) return;
    if (this.#stepBytes < BODY_STEP_BYTES) this.#stream.close(Http2Code.EnhanceYourCalm);
    else this.#awaitStep();
  }

  /** Fails a pending read and releases the input. It is idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#chunks.length = this.#freshCount = this.#heldCount = 0;
    this.#hold(0);
    this.#clearDeadline();
    if (this.#upload !== "unqueued") this.#owner.uploads.leave(this);
    this.#upload = "unqueued";
    this.#wake?.();
  }

  /** The size of a unary message. One of unknown length counts as large once it has filled a narrow window. */
  get #expectedBytes(): number {
    const sizeBytes = this.#receivedBytes;
    if (this.#stream.isInputEnded) return sizeBytes;
    if (this.#isGrpc) return Math.max(sizeBytes, this.#hasLength ? PREFIX_BYTES + this.#missingBytes : 0);
    const unknownBytes = sizeBytes < WINDOWS.narrowBytes ? 0 : LARGE_BODY_BYTES;
    return Math.max(sizeBytes, Number(this.#request.header("content-length") ?? unknownBytes));
  }

  /** Whether the start of a unary message has been read, and has a length. */
  get #hasLength(): boolean {
    if (this.#isGrpc) return this.#prefixBytes === PREFIX_BYTES;
    return this.#messageBytes > 0 && this.#request.header("content-length") !== undefined;
  }

  get #fitsWhole(): boolean {
    return uploadBacklog.total + Math.max(0, this.#expectedBytes - this.#messageBytes) <= BACKLOG.eagerBytes;
  }

  /** Returns `#expectedBytes` without taking a chunk. Call it once for each chunk of an incomplete prefix. */
  #peekSize(): number {
    if (this.#isGrpc) for (const chunk of this.#chunks) this.#readPrefix(chunk, 0);
    return this.#expectedBytes;
  }

  #takeUnary(): Buffer[] {
    const chunks = this.#take(this.#upload === "running" ? STEP_CHUNKS : Infinity);
    const sizeBytes = sizeOf(chunks);
    this.#takenBytes += sizeBytes;
    assert(this.#takenBytes <= this.#receivedBytes, "a handler reads at most the bytes that have arrived");
    if (this.#upload === "running") {
      // A client may send more than it has declared. The upload budget counts a message from `LARGE_BODY_BYTES` on.
      const excessBytes = Math.max(0, Math.min(this.#takenBytes, LARGE_BODY_BYTES) - this.#messageBytes);
      this.#messageBytes += excessBytes;
      this.#hold(this.#heldBytes - sizeBytes + excessBytes);
    } else this.#messageBytes = this.#takenBytes;
    return chunks;
  }

  #queueUpload(): void {
    const { uploads } = this.#owner;
    if (this.fits(uploads.runningCount)) {
      uploads.run();
      return this.start();
    }
    this.#upload = "waiting";
    uploads.wait(this);
  }

  /** The reader copies the chunks of a unary message, so their buffers no longer count. */
  #onRead(isUnary: boolean): void {
    this.#clearDeadline();
    this.#isRead = isUnary;
    if (!isUnary) return;
    this.#heldCount = 0;
    this.#hold(this.#messageBytes);
  }

  #takeMessages(): Buffer {
    const readBytes = this.#unreadBytes;
    const chunk = joined(this.#take(Infinity));
    assert(chunk.length <= readBytes, "the cost of the unread chunks is at least their size");
    this.#unreadBytes = 0;
    this.#stream.refillWindow();
    if (!this.#endsMessage(chunk)) return chunk;
    this.#heldCount = 0;
    this.#hold(this.#prefixBytes === 0 ? 0 : readBytes);
    return chunk;
  }

  #take(count: number): Buffer[] {
    assert(this.#freshCount === 0, "a chunk is counted before it is read");
    const chunks = this.#chunks.splice(0, count);
    this.#stepBytes += sizeOf(chunks);
    return chunks;
  }

  async #untilInput(isDue: boolean): Promise<void> {
    if (!isDue) this.#clearDeadline();
    else if (!this.#hasDeadline) this.#awaitStep();
    await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#wake = null;
  }

  #awaitStep(): void {
    this.#stepBytes = 0;
    this.#hasDeadline = true;
    this.#owner.context.deadlines.set(this, BODY_STEP_MS);
  }

  #clearDeadline(): void {
    if (this.#hasDeadline) this.#owner.context.deadlines.clear(this);
    this.#hasDeadline = false;
  }

  #hold(sizeBytes: number): void {
    assert(
      this.#isClosed ? sizeBytes === 0 : sizeBytes >= this.#messageBytes,
      "an open input holds at least its message, and a closed one nothing",
    );
    const heapBytes = Math.min(sizeBytes, this.#messageBytes + this.#heldCount * CHUNK_OVERHEAD_BYTES);
    const backlogBytes = Math.max(0, heapBytes - this.#freeBytes);
    const addedBacklog = backlogBytes - this.#backlogBytes;
    const addedInput = Math.max(0, sizeBytes - this.#freeBytes) - backlogBytes - this.#inputBytes;
    this.#heldBytes = sizeBytes;
    if (addedBacklog === 0 && addedInput === 0) return;
    if (this.#backlogBytes + this.#inputBytes === 0) this.#caller = clientIdentity(this.#request);
    this.#backlogBytes += addedBacklog;
    this.#inputBytes += addedInput;
    uploadBacklog.add(this.#caller, addedBacklog);
    inputBudget.add(this.#caller, addedInput);
    assert(
      this.#backlogBytes + this.#inputBytes === Math.max(0, sizeBytes - this.#freeBytes),
      "the two budgets count what the call's cost does not cover",
    );
    assert(
      this.#inputBytes >= 0 && this.#inputBytes <= inputBudget.total,
      "the input budget includes each stream's part",
    );
    if (addedBacklog + addedInput <= 0) return;
    if (isInputShort(1)) this.#owner.narrow();
    const fitsBacklog = addedBacklog <= 0 || uploadBacklog.allows(this.#caller, 0);
    if (fitsBacklog && (addedInput <= 0 || inputBudget.allows(this.#caller, 0))) return;
    this.#failure = new OverloadedError("too many uploads are in progress; retry later");
    this.close();
  }

  /** Advances the position in the current message. Returns whether a message ends within `chunk`. */
  #endsMessage(chunk: Buffer): boolean {
    let hasEnded = false;
    for (let at = 0; at < chunk.length;) {
      if (this.#prefixBytes < PREFIX_BYTES) at = this.#readPrefix(chunk, at);
      else {
        const count = Math.min(this.#missingBytes, chunk.length - at);
        this.#missingBytes -= count;
        at += count;
      }
      if (this.#prefixBytes < PREFIX_BYTES || this.#missingBytes > 0) continue;
      this.#prefixBytes = 0;
      hasEnded = true;
    }
    if (hasEnded) this.#clearDeadline();
    return hasEnded;
  }

  /** Reads what is missing of the current prefix, and returns the position after it. */
  #readPrefix(chunk: Buffer, start: number): number {
    let at = start;
    for (; at < chunk.length && this.#prefixBytes < PREFIX_BYTES; at++)
      if (this.#prefixBytes++ > 0) this.#missingBytes = this.#missingBytes * 256 + chunk.readUInt8(at);
    return at;
  }
}

function sizeOf(chunks: readonly Buffer[]): number {
  let sizeBytes = 0;
  for (const { length } of chunks) sizeBytes += length;
  return sizeBytes;
}

/** Counts the whole buffers that the chunks are views of. */
function costOf(chunks: readonly Buffer[]): number {
  let costBytes = 0;
  let previous: ArrayBufferLike | null = null;
  for (const { buffer } of chunks) {
    costBytes += CHUNK_OVERHEAD_BYTES + (buffer === previous ? 0 : buffer.byteLength);
    previous = buffer;
  }
  return costBytes;
}

function joined(chunks: readonly Buffer[]): Buffer {
  return chunks.length === 1 ? chunks[0]! : copyOf(chunks, sizeOf(chunks));
}

/** Unlike `Buffer.concat`, it never returns a slice of the buffer pool, which would keep the whole pool alive. */
function copyOf(chunks: readonly Buffer[], sizeBytes: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(sizeBytes);
  let at = 0;
  for (const chunk of chunks) at += chunk.copy(copy, at);
  return copy;
}
