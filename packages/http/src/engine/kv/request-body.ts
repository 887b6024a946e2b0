// Buffers a request body between the connection and the handler, which may read it whole, stream it or ignore
// it. Unread data is queued up to a limit and discarded after the response.
//
//   waiting ─body(), latin1()→ collecting   input goes to the handler
//      │ └───chunks→ streaming
//      └────── drop() ──→ dropping          input is discarded

import { HttpBodyError } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { joinLatin1 } from "./body-text.ts";
import { ChunkedDecoder, MALFORMED } from "./chunked-decoder.ts";
import { BODY_DROP_MAX_BYTES, BODY_QUEUE_MAX_BYTES, bodyTooLarge, USUAL_PAUSE_MS } from "../limits.ts";
import { CHUNKED } from "./request-head.ts";

/** Callbacks from a body to its connection. */
export interface BodyOwner {
  /** Called when the handler requests the body, so that 100 Continue can be sent. */
  onWanted(): void;
  /** Called when `isFull` may have changed. */
  onCapacity(): void;
}

/** The request's view of its body. */
export interface BodyReader {
  /** Whether the body has kept its socket paused for unusually long. */
  readonly isHeld: boolean;
  read(limit: number): Uint8Array | Promise<Uint8Array>;
  readLatin1(limit: number): string | Promise<string>;
  chunks(): AsyncIterable<Uint8Array>;
}

type Purpose = "waiting" | "collecting" | "streaming" | "dropping";
type Reader = PromiseWithResolvers<IteratorResult<Uint8Array>>;

const NO_BYTES = new Uint8Array(0);
const END: IteratorResult<Uint8Array> = { done: true, value: undefined };

/** The body of a request without one. */
export const NO_BODY: BodyReader = {
  isHeld: false,
  read: () => NO_BYTES,
  readLatin1: () => "",
  chunks: () => ({ [Symbol.asyncIterator]: () => ({ next: () => Promise.resolve(END) }) }),
};

/** Receives the complete body. Exactly one method is called, once. */
interface Collector {
  complete(chunks: readonly Buffer[]): void;
  fail(error: HttpBodyError): void;
}

/** A request body. Only one of its read methods may be called, and only once. */
export class RequestBody implements AsyncIterableIterator<Uint8Array>, BodyReader {
  readonly #owner: BodyOwner;
  readonly #announced: number;
  readonly #decoder: ChunkedDecoder | null;
  /** Bytes remaining of a body with a Content-Length. */
  #leftCount: number;
  #purpose: Purpose = "waiting";
  #chunks: Buffer[] = [];
  #queuedCount = 0;
  #fullSinceMs: number | null = null;
  #droppedCount = 0;
  #limit = 0;
  #collector: Collector | null = null;
  #reader: Reader | null = null;
  #failure: HttpBodyError | null = null;

  /** `length` is `RequestHead.bodyLength`. */
  constructor(length: number, owner: BodyOwner) {
    this.#owner = owner;
    this.#announced = length;
    this.#decoder = length === CHUNKED ? new ChunkedDecoder() : null;
    this.#leftCount = length === CHUNKED ? 0 : length;
  }

  /** Whether the whole body has arrived. */
  get isComplete(): boolean {
    return this.#decoder === null ? this.#leftCount === 0 : this.#decoder.isDone;
  }

  /** Whether the queue is full, so that the socket should be paused. */
  get isFull(): boolean {
    const isQueue = this.#purpose === "waiting" || this.#purpose === "streaming";
    return isQueue && this.#queuedCount >= BODY_QUEUE_MAX_BYTES;
  }

  get isHeld(): boolean {
    return this.#fullSinceMs !== null && performance.now() - this.#fullSinceMs > USUAL_PAUSE_MS;
  }

  /** Whether discarding the rest of the body would exceed `BODY_DROP_MAX_BYTES`. */
  get isTooLong(): boolean {
    return this.#droppedCount + this.#leftCount > BODY_DROP_MAX_BYTES;
  }

  /** Whether more than `BODY_DROP_MAX_BYTES` have been discarded. */
  get isWasted(): boolean {
    return this.#droppedCount > BODY_DROP_MAX_BYTES;
  }

  /**
   * Consumes the part of `bytes` that belongs to the body.
   *
   * @returns the number of bytes consumed, or `MALFORMED`.
   */
  feed(bytes: Buffer): number {
    if (this.#decoder !== null) {
      const end = this.#decoder.decode(bytes, 0, this.#take.bind(this));
      if (end !== MALFORMED && this.#decoder.isDone) this.#finish();
      return end;
    }
    const count = Math.min(this.#leftCount, bytes.length);
    this.#leftCount -= count;
    if (count > 0) this.#take(count === bytes.length ? bytes : bytes.subarray(0, count));
    if (this.#leftCount === 0) this.#finish();
    return count;
  }

  /** Returns the whole body. See `HttpRequest.body`. */
  read(limit: number): Uint8Array | Promise<Uint8Array> {
    return this.#collect(limit, joinBytes);
  }

  /** Returns the whole body as a string. See `HttpRequest.latin1`. */
  readLatin1(limit: number): string | Promise<string> {
    return this.#collect(limit, joinLatin1);
  }

  #collect<T>(limit: number, join: (chunks: readonly Buffer[]) => T): T | Promise<T> {
    assert(this.#purpose === "waiting" || this.#purpose === "dropping", "a body is read once");
    if (this.#failure !== null) throw this.#failure;
    if (this.#announced > limit || this.#queuedCount > limit) {
      this.drop();
      throw bodyTooLarge(limit);
    }
    this.#purpose = "collecting";
    return this.isComplete ? join(this.#takeAll()) : this.#collectRest(limit, join);
  }

  #collectRest<T>(limit: number, join: (chunks: readonly Buffer[]) => T): Promise<T> {
    this.#limit = limit;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    this.#collector = { complete: (chunks) => resolve(join(chunks)), fail: reject };
    this.#owner.onWanted();
    // resumes a socket that was paused before the read, for example during a password check
    this.#owner.onCapacity();
    return promise;
  }

  /** Streams the body. See `HttpRequest.chunks`. */
  chunks(): AsyncIterable<Uint8Array> {
    assert(this.#purpose === "waiting" || this.#purpose === "dropping", "a body is read once");
    if (this.#purpose === "waiting") this.#purpose = "streaming";
    if (!this.isComplete) this.#owner.onWanted();
    return this;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Returns the next chunk. Calls must not overlap. */
  next(): Promise<IteratorResult<Uint8Array>> {
    const chunk = this.#chunks.shift();
    if (chunk !== undefined) {
      this.#queuedCount -= chunk.length;
      this.#owner.onCapacity();
      return Promise.resolve({ done: false, value: chunk });
    }
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.isComplete || this.#purpose === "dropping") return Promise.resolve(END);
    this.#reader = Promise.withResolvers();
    return this.#reader.promise;
  }

  return(): Promise<IteratorResult<Uint8Array>> {
    this.drop();
    return Promise.resolve(END);
  }

  /** Discards the rest of the body, unless the handler is already collecting it. */
  drop(): void {
    if (this.#purpose === "collecting" || this.#purpose === "dropping") return;
    this.#purpose = "dropping";
    this.#chunks = [];
    this.#queuedCount = 0;
    this.#reader?.resolve(END);
    this.#reader = null;
    this.#owner.onCapacity();
  }

  /** Fails an incomplete body because the client disconnected or sent malformed input. */
  fail(message: string): void {
    if (this.isComplete || this.#failure !== null) return;
    this.#failure = new HttpBodyError("aborted", message);
    this.#collector?.fail(this.#failure);
    this.#reader?.reject(this.#failure);
    this.#collector = null;
    this.#reader = null;
  }

  #take(chunk: Buffer): void {
    if (this.#purpose === "dropping") {
      this.#droppedCount += chunk.length;
    } else if (this.#reader !== null) {
      this.#reader.resolve({ done: false, value: chunk });
      this.#reader = null;
    } else {
      // Most bodies are one chunk, and the first `push` would reserve 17 slots.
      if (this.#chunks.length === 0) this.#chunks = [chunk];
      else this.#chunks.push(chunk);
      this.#queuedCount += chunk.length;
      if (this.isFull) this.#fullSinceMs ??= performance.now();
      if (this.#collector !== null && this.#queuedCount > this.#limit) this.#reject();
    }
  }

  #reject(): void {
    this.#collector?.fail(bodyTooLarge(this.#limit));
    this.#collector = null;
    this.#purpose = "dropping";
    this.#chunks = [];
    this.#queuedCount = 0;
  }

  #finish(): void {
    if (this.#collector !== null) this.#collector.complete(this.#takeAll());
    this.#reader?.resolve(END);
    this.#collector = null;
    this.#reader = null;
  }

  #takeAll(): readonly Buffer[] {
    const chunks = this.#chunks;
    this.#chunks = [];
    return chunks;
  }
}

function joinBytes(chunks: readonly Buffer[]): Uint8Array {
  const [first] = chunks;
  return chunks.length === 1 && first !== undefined ? first : Buffer.concat(chunks);
}
