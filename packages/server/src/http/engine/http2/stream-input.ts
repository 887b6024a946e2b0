// Reads the gRPC messages of a request, and bounds the memory and time that an incomplete one may take. Hot path.
//
// HTTP/2's flow control limits the unread bytes of a stream, but neither the number of streams that have some nor the
// number of buffers that hold them. So each chunk counts in the upload backlog until its message is complete.

import type { ServerHttp2Stream } from "node:http2";
import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { uploadBacklog } from "../../../memory/upload-budget.ts";
import { clientIdentity } from "../../../runtime/client-identity.ts";
import type { Deadlines, Expiring } from "../kv/deadlines.ts";
import { BODY_STEP_BYTES, BODY_STEP_MS } from "../limits.ts";
import { INPUT_SLICE_BYTES } from "./limits.ts";
import type { StreamOwner } from "./stream-exchange.ts";

/** A flag byte and a 32-bit length precede each message. */
const PREFIX_BYTES = 5;

/** The heap that a buffer takes in addition to its bytes. */
const CHUNK_OVERHEAD_BYTES = 256;

/** `STREAM_BYTES` covers this much, so a small request is never rejected. */
const FREE_INPUT_BYTES = INPUT_SLICE_BYTES + 8 * CHUNK_OVERHEAD_BYTES;

/** The request body of one stream. */
export class StreamInput implements Expiring {
  readonly #stream: ServerHttp2Stream;
  readonly #request: HttpRequest;
  readonly #owner: StreamOwner;
  readonly #deadlines: Deadlines;
  readonly #reject: () => void;
  #wake: (() => void) | null = null;
  #isEnded = false;
  /** The unread input that arrived together with the headers. For most unary calls, that is all of it. */
  #early: Buffer | null = null;
  #isClosed = false;
  #stepBytes = 0;
  /** The position in the current message: the bytes of its prefix so far, and the payload that is still missing. */
  #prefixBytes = 0;
  #missingBytes = 0;
  /** The cost of the chunks that have not been read, and of all chunks that are still needed. */
  #unreadBytes = 0;
  #heldBytes = 0;
  #lastBuffer: ArrayBufferLike | null = null;
  #caller = "";

  /** `reject` must close the stream. It is called if the input stalls or does not fit into the backlog. */
  constructor(stream: ServerHttp2Stream, request: HttpRequest, owner: StreamOwner, reject: () => void) {
    this.#stream = stream;
    this.#request = request;
    this.#owner = owner;
    this.#deadlines = owner.context.deadlines;
    this.#reject = reject;
    this.#early = this.#takeBuffered();
    if (this.#early !== null) this.#count(this.#early);
    // No event reports a chunk that is only buffered.
    const push = stream.push.bind(stream);
    stream.push = (chunk: Buffer | null): boolean => {
      if (chunk === null) this.#end();
      else if (!this.#isClosed) this.#count(chunk);
      return push(chunk);
    };
    stream.on("end", () => this.#end());
  }

  /** The length that the message of a unary call declares, once its prefix has been read. */
  get declaredBytes(): number {
    return this.#missingBytes;
  }

  /** Returns the whole input if it has arrived and is shorter than `limitBytes`, or else null. */
  takeWhole(limitBytes: number): Buffer | null {
    const sizeBytes = (this.#early?.length ?? 0) + this.#stream.readableLength;
    if (!this.#isEnded || this.#isClosed || sizeBytes >= limitBytes) return null;
    this.#hold(this.#heldBytes - sizeBytes);
    return this.#takeBuffered();
  }

  /**
   * Yields the input as it arrives. If `isUnary`, the client must not pause before the end, and the caller accounts
   * for the bytes that it has received.
   *
   * @throws {HttpBodyError} with code `aborted` if the stream closes first.
   */
  async *chunks(isUnary: boolean): AsyncGenerator<Uint8Array> {
    for (;;) {
      if (this.#isClosed) throw new HttpBodyError("aborted", "the stream has closed");
      const chunk = this.#takeBuffered();
      if (chunk !== null) {
        const readBytes = this.#unreadBytes;
        this.#unreadBytes = 0;
        this.#stepBytes += chunk.length;
        if (isUnary) {
          this.#readPrefix(chunk, 0);
          this.#hold(this.#heldBytes - chunk.length);
        } else if (this.#endsMessage(chunk)) this.#hold(this.#prefixBytes === 0 ? 0 : readBytes);
        yield chunk;
      } else if (this.#isEnded) {
        this.#deadlines.clear(this);
        return;
      } else await this.#untilInput(isUnary || this.#prefixBytes > 0);
    }
  }

  /** Rejects a message that arrives too slowly, unless the delay is the handler's. */
  expire(): void {
    if (this.#wake !== null && this.#stepBytes < BODY_STEP_BYTES) this.#reject();
    else if (this.#wake !== null) this.#awaitStep();
  }

  /** Fails a pending read and releases the input. It is idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#early = null;
    this.#hold(0);
    this.#deadlines.clear(this);
    this.#wake?.();
  }

  #end(): void {
    this.#isEnded = true;
    this.#wake?.();
  }

  async #untilInput(isDue: boolean): Promise<void> {
    if (!isDue) this.#deadlines.clear(this);
    else if (!this.#deadlines.has(this)) this.#awaitStep();
    await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#wake = null;
    await new Promise<void>((resolve) => this.#owner.admit(resolve));
  }

  #awaitStep(): void {
    this.#stepBytes = 0;
    this.#deadlines.set(this, BODY_STEP_MS);
  }

  /** `read(size)` would raise the high-water mark to that size, and the buffer could then double with each call. */
  #takeBuffered(): Buffer | null {
    const chunks: Buffer[] = this.#early === null ? [] : [this.#early];
    this.#early = null;
    do {
      const chunk: unknown = this.#stream.read();
      if (!Buffer.isBuffer(chunk)) break;
      chunks.push(chunk);
    } while (this.#stream.readableLength > 0);
    return chunks.length > 1 ? Buffer.concat(chunks) : (chunks[0] ?? null);
  }

  /** Counts the whole buffer that a chunk is a view of. */
  #count({ buffer }: Buffer): void {
    const costBytes = CHUNK_OVERHEAD_BYTES + (buffer === this.#lastBuffer ? 0 : buffer.byteLength);
    this.#lastBuffer = buffer;
    this.#unreadBytes += costBytes;
    this.#hold(this.#heldBytes + costBytes);
    this.#wake?.();
  }

  #hold(sizeBytes: number): void {
    const countedBytes = Math.max(0, this.#heldBytes - FREE_INPUT_BYTES);
    const addedBytes = Math.max(0, sizeBytes - FREE_INPUT_BYTES) - countedBytes;
    this.#heldBytes = sizeBytes;
    if (addedBytes === 0) return;
    if (countedBytes === 0) this.#caller = clientIdentity(this.#request);
    uploadBacklog.add(this.#caller, addedBytes);
    if (addedBytes > 0 && !uploadBacklog.allows(this.#caller, 0)) this.#reject();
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
    if (hasEnded) this.#deadlines.clear(this);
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
