// Reads the gRPC messages of a request, and bounds the memory and time that an incomplete one may take. A plain body
// is read like the message of a unary call, with Content-Length in place of the prefix. Hot path.
//
// HTTP/2's flow control limits the unread bytes of a stream, but neither the number of streams that have some nor the
// number of buffers that hold them. So each chunk counts in the upload backlog until its message is complete.

import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { rejection } from "../../../errors/rejection.ts";
import { EAGER_BACKLOG_BYTES, uploadBacklog } from "../../../memory/upload-budget.ts";
import { clientIdentity } from "../../../runtime/client-identity.ts";
import type { Expiring } from "../kv/deadlines.ts";
import type { ConnectionContext } from "../kv/kv-connection.ts";
import { BODY_STEP_BYTES, BODY_STEP_MS, BUDGETED_BODY_BYTES } from "../limits.ts";
import { LARGE_BODY_BYTES } from "../upload.ts";
import { DEFAULT_WINDOW_BYTES, Http2Code } from "./protocol/frames.ts";
import { encodeHeaders } from "./protocol/hpack.ts";
import type { Stream } from "./protocol/stream.ts";

/** A flag byte and a 32-bit length precede each message. */
const PREFIX_BYTES = 5;

/** The heap that a buffer takes in addition to its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;

/** `STREAM_COST` covers this much, so a small request is never rejected. */
const FREE_INPUT_BYTES = BUDGETED_BODY_BYTES + 8 * CHUNK_OVERHEAD_BYTES;

const CONTINUE = encodeHeaders([[":status", "100"]]);

/** The connection of a request. */
export interface InputOwner {
  readonly context: ConnectionContext;
  /** Asks for a call of `settle` after the current slice of input. */
  onInput(input: StreamInput): void;
}

/**
 * The request body of one stream. The stream is reset if the input stalls. If the input does not fit into the backlog,
 * the handler gets an error, so that it responds with a status.
 */
export class StreamInput implements Expiring {
  readonly #stream: Stream;
  readonly #request: HttpRequest;
  readonly #owner: InputOwner;
  readonly #isGrpc: boolean;
  #failure: Error | null = null;
  /** The unread input. The last `#freshCount` chunks are not counted yet. */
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
  /** The cost of the chunks that have not been read, and of all chunks that are still needed. */
  #unreadBytes = 0;
  #heldBytes = 0;
  #caller = "";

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

  /** Adds a view of the connection's input, or notes the end of the request if `chunk` is null. */
  push(chunk: Buffer | null): void {
    if (this.#isClosed) return;
    if (chunk !== null) {
      this.#chunks.push(chunk);
      this.#freshCount++;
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
      if (costBytes > 2 * sizeBytes && this.#heldBytes + costBytes > FREE_INPUT_BYTES) {
        fresh = [copyOf(fresh, sizeBytes)];
        costBytes = CHUNK_OVERHEAD_BYTES + sizeBytes;
      }
      for (const chunk of fresh) this.#chunks.push(chunk);
      this.#unreadBytes += costBytes;
      this.#hold(this.#heldBytes + costBytes);
    }
    this.#wake?.();
  }

  /** Returns the whole input if it has arrived, has at most `limitBytes` and needs no upload budget, or else null. */
  takeWhole(limitBytes: number): Buffer | null {
    if (!this.#stream.isInputEnded || this.#isClosed) return null;
    const sizeBytes = sizeOf(this.#chunks);
    if (sizeBytes > limitBytes || sizeBytes >= LARGE_BODY_BYTES) return null;
    const addedBytes = sizeBytes > FREE_INPUT_BYTES ? sizeBytes - this.#heldBytes : 0;
    if (addedBytes > 0 && !uploadBacklog.allows(clientIdentity(this.#request), addedBytes)) return null;
    this.#hold(sizeBytes);
    this.#freshCount = 0;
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
      if (this.#chunks.length > 0) {
        if (isUnary) yield* this.#takeUnary();
        else yield this.#takeMessages();
      } else if (this.#stream.isInputEnded) return this.#clearDeadline();
      else await this.#untilInput(isUnary || this.#prefixBytes > 0);
    }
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
    this.#isClosed = true;
    this.#chunks.length = this.#freshCount = 0;
    this.#hold(0);
    this.#clearDeadline();
    this.#wake?.();
  }

  /** Opens the window for the whole message if the backlog can reserve that, which saves a round trip per 64 KiB. */
  #takeUnary(): Buffer[] {
    const hadPrefix = this.#prefixBytes === PREFIX_BYTES;
    const chunks = this.#take();
    if (this.#isGrpc) for (const chunk of chunks) this.#readPrefix(chunk, 0);
    else if (!hadPrefix) {
      this.#prefixBytes = PREFIX_BYTES;
      this.#missingBytes = Number(this.#request.header("content-length") ?? 0);
    }
    this.#hold(this.#heldBytes - sizeOf(chunks));
    const sizeBytes = hadPrefix || this.#prefixBytes < PREFIX_BYTES ? 0 : this.#missingBytes;
    if (sizeBytes > this.#stream.receiveWindow && uploadBacklog.total + sizeBytes <= EAGER_BACKLOG_BYTES) {
      this.#hold(this.#heldBytes + sizeBytes);
      this.#stream.openWindow(sizeBytes + DEFAULT_WINDOW_BYTES, sizeBytes);
    }
    return chunks;
  }

  #takeMessages(): Buffer {
    const readBytes = this.#unreadBytes;
    const chunk = joined(this.#take());
    if (this.#endsMessage(chunk)) this.#hold(this.#prefixBytes === 0 ? 0 : readBytes);
    return chunk;
  }

  #take(): Buffer[] {
    const chunks = this.#chunks.splice(0);
    this.#unreadBytes = 0;
    this.#stepBytes += sizeOf(chunks);
    this.#stream.refillWindow();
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
    const countedBytes = Math.max(0, this.#heldBytes - FREE_INPUT_BYTES);
    const addedBytes = Math.max(0, sizeBytes - FREE_INPUT_BYTES) - countedBytes;
    this.#heldBytes = sizeBytes;
    if (addedBytes === 0) return;
    if (countedBytes === 0) this.#caller = clientIdentity(this.#request);
    uploadBacklog.add(this.#caller, addedBytes);
    if (addedBytes < 0 || uploadBacklog.allows(this.#caller, 0)) return;
    this.#failure = rejection("overloaded", "too many uploads are in progress; retry later");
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
