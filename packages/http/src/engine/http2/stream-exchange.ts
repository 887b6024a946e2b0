// Serves one HTTP/2 stream: calls the handler, and writes its response with flow control. Hot path.

import type { Socket } from "node:net";
import { HttpBodyError, ListenerClosingError, type HttpHeaders, type HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { clientIdentity } from "../../runtime/client-identity.ts";
import { chunkBytesOf } from "../../runtime/split-chunk.ts";
import { INTERNAL_ERROR } from "../error-pages.ts";
import type { Expiring } from "../kv/deadlines.ts";
import { areSafe } from "../kv/response-writer.ts";
import { BODY_STEP_MS, CHUNK_SIZE_BYTES } from "../limits.ts";
import { chunksOf, discard, isStream, stopSource, type StreamBody } from "../response-body.ts";
import type { Target } from "../target.ts";
import type { CallCounter, CallMetrics } from "./call-metrics.ts";
import {
  codeIn,
  fromHttpError,
  GRPC_TYPE,
  GrpcCode,
  headerBlockOf,
  statusFields,
  trailerBlockOf,
} from "./grpc-status.ts";
import { parseTimeout } from "./grpc-timeout.ts";
import { QueuedCall, type CallQueues } from "./call-queues.ts";
import { FREE_RESPONSE_BYTES, STREAM_COST, streamBudget, WAITING_CALL_BYTES } from "./limits.ts";
import { isBodiless, plainBlockOf } from "./plain-response.ts";
import type { FrameWriter } from "./protocol/frame-writer.ts";
import { Http2Code, NO_BYTES } from "./protocol/frames.ts";
import { OUTPUT_CHUNK_BYTES } from "./protocol/limits.ts";
import type { Stream, StreamListener } from "./protocol/stream.ts";
import { StreamInput, type InputOwner } from "./stream-input.ts";
import { StreamRequest } from "./stream-request.ts";

const STOPPING = trailerBlockOf(statusFields(GrpcCode.Unavailable, "etcdserver: server stopped"));

const TIMEOUT_FIELDS = statusFields(GrpcCode.DeadlineExceeded, "context deadline exceeded");
const TIMEOUT_TRAILERS = trailerBlockOf(TIMEOUT_FIELDS);
const TIMEOUT_RESPONSE = headerBlockOf([["content-type", GRPC_TYPE], ...TIMEOUT_FIELDS]);

/** A client resets a call at its own deadline. With jitter, the reset arrives up to this long before the member's. */
const DEADLINE_JITTER_MS = 25;

/** The number of streams that wait to send a part of each buffer. The watchers of an event share its bytes. */
const sharerCounts = new WeakMap<ArrayBufferLike, number>();

/** The latest long text of a plain response. The next watcher of the same event reuses its bytes. */
let lastText: { readonly text: string; readonly bytes: Buffer } = { text: "", bytes: NO_BYTES };

/** The connection of a stream. */
export interface StreamOwner extends InputOwner {
  readonly socket: Socket;
  readonly writer: FrameWriter;
  readonly metrics: CallMetrics;
  readonly calls: CallQueues;
  /** The number of calls that wait for their handler's response. */
  pendingCount: number;
  /** Runs `task` when the scheduler has time for this connection. */
  schedule(task: () => void): void;
  /** Logs that a call exceeds the stream budget, and returns its response. */
  overloaded(stream: Stream, isGrpc: boolean): HttpResponse;
  /** Called if a stream is dropped because the client does not read it. */
  onDropped(): void;
  /** Called once, when the stream has closed and the handler has returned. */
  onFinished(stream: Stream, isFree: boolean): void;
}

/** How a call begins. */
export interface CallStart {
  readonly isGrpc: boolean;
  /** The queue of the call, and whether it waits there. If it does not, the connection calls `serve`. */
  readonly method: string;
  readonly isWaiting: boolean;
  /** What counts in `streamBudget` until the call is over. It grows when a waiting call starts. */
  readonly costBytes: number;
}

/** One gRPC call or plain request, and its response. */
export class StreamExchange implements StreamListener, Expiring {
  readonly isGrpc: boolean;
  timeoutMs: number = Infinity;
  readonly input: StreamInput;
  onChange: (() => void) | null = null;
  readonly #stream: Stream;
  readonly #owner: StreamOwner;
  readonly #request: StreamRequest;
  readonly #queued: QueuedCall;
  /** Invariant: `streamBudget` includes it until the call is over. */
  #costBytes: number;
  readonly #counts: CallCounter | undefined;
  readonly #startMs: number;
  /** The status code in the trailers, once they are decided. */
  #code: number | null = null;
  #caller = "";
  /** The `performance.now()` at which the call's `grpc-timeout` ends, or null if it has none. */
  #timeoutAtMs: number | null = null;
  #hasDeadline = false;
  #controller: AbortController | null = null;
  #abortReason: HttpBodyError | null = null;
  #source: AsyncIterator<Uint8Array | string> | null = null;
  #onWritten: (() => void) | null = null;
  /** The size of the body so far. Invariant: it is the stream's `responseBytes` plus what its `output` has not sent. */
  #bodyBytes = 0;
  /** `ended` means that the trailers are decided. They may still wait behind the body. */
  #phase: "handling" | "responding" | "ended" = "handling";
  /** The stream and the handler. A call that is reset keeps its cost while the handler still works on it. */
  #openCount = 2;

  constructor(stream: Stream, target: Target, start: CallStart, owner: StreamOwner) {
    const { isGrpc, method, isWaiting, costBytes } = start;
    this.isGrpc = isGrpc;
    this.#stream = stream;
    this.#owner = owner;
    this.#costBytes = costBytes;
    this.#counts = isGrpc ? owner.metrics.byMethod.get(target.path) : undefined;
    this.#startMs = this.#counts?.start() ?? 0;
    if (costBytes > 0) streamBudget.add((this.#caller = clientIdentity(owner.socket)), costBytes);
    this.#request = new StreamRequest(stream, target, owner.socket, this);
    this.input = new StreamInput(stream, this.#request, owner, isGrpc);
    stream.listener = this;
    owner.pendingCount++;
    this.#queued = new QueuedCall(owner.calls, method, isWaiting ? () => this.#start() : null);
    if (isWaiting) this.input.setStarted(false);
    const timeout = isGrpc ? stream.headers.get("grpc-timeout") : undefined;
    if (timeout !== undefined) this.#setTimeout(timeout);
  }

  /** Whether the response is a stream, such as a watch. */
  get isStreaming(): boolean {
    return this.#source !== null;
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#abortReason !== null) this.#controller.abort(this.#abortReason);
    }
    return this.#controller.signal;
  }

  get remoteAddress(): string {
    return this.#request.remote.address;
  }

  /** The size of the part of the body that is being sent. All of it is alive until its last byte is sent. */
  get writableLength(): number {
    return this.#stream.output?.length ?? 0;
  }

  get unsharedBytes(): number {
    const { output } = this.#stream;
    const count = output === null ? 0 : (sharerCounts.get(output.buffer) ?? 0);
    return output === null || count < 2
      ? this.writableLength
      : Math.min(output.length, output.buffer.byteLength / count);
  }

  /** Advances in large steps, so that a client cannot keep a response alive by reading a few bytes at a time. */
  get bytesWritten(): number {
    const unsentBytes = this.#stream.output === null ? 0 : this.writableLength - this.#stream.sentBytes;
    return this.#bodyBytes - unsentBytes + (unsentBytes % OUTPUT_CHUNK_BYTES);
  }

  get destroyed(): boolean {
    return this.#stream.isClosed;
  }

  scheduled(): Promise<void> {
    return new Promise((resolve) => this.#owner.schedule(resolve));
  }

  park(): void {
    this.input.park();
    this.#request.releaseBody();
    this.#queued.leave();
  }

  /** Drops a client that does not read. With this code, etcd's clients resume a watch but do not repeat a write. */
  destroy(): void {
    this.#stream.close(Http2Code.Internal);
    this.#owner.onDropped();
  }

  /** Ends a call at its `grpc-timeout`, or a stream whose client neither takes a small response nor ends its request. */
  expire(): void {
    if (this.#phase === "ended" && this.writableLength <= FREE_RESPONSE_BYTES) return this.destroy();
    if (this.#stream.output !== null) return this.#stream.close(Http2Code.Cancel);
    this.#abort(new HttpBodyError("aborted", "the call has timed out"));
    this.#end(this.#phase === "handling" ? TIMEOUT_RESPONSE : TIMEOUT_TRAILERS, GrpcCode.DeadlineExceeded);
  }

  /** Signals that the listener is closing. A pending response is still sent, but a stream ends. */
  close(): void {
    // Nothing has acted on a call that waits for memory, so its client may repeat it on another member.
    if (this.#queued.isWaiting || this.input.isWaiting) return this.#stream.close(Http2Code.RefusedStream);
    if (this.#phase === "ended" && this.#stream.output === null) this.#stream.close(Http2Code.NoError);
    if (this.#phase === "ended") return;
    this.#abort(new ListenerClosingError());
    if (this.#source === null) return;
    if (this.isGrpc) this.#end(STOPPING, GrpcCode.Unavailable);
    else this.#stream.close(Http2Code.Internal); // the body must not look complete
  }

  /** Runs the handler and sends its response. */
  serve(): void {
    if (this.#timeoutAtMs !== null && this.#timeoutAtMs <= performance.now() && !this.destroyed)
      this.expire();
    if (this.destroyed) return this.#onReturned();
    let response;
    try {
      response = this.#owner.context.handler(this.#request);
    } catch (error) {
      return this.#onFailure(error);
    }
    if (response instanceof Promise) void response.then(this.#respond.bind(this), this.#onFailure.bind(this));
    else this.#respond(response);
  }

  onInput(chunk: Buffer | null): void {
    if (chunk !== null && this.isGrpc) this.#owner.metrics.receivedBytes += chunk.length;
    this.input.push(chunk);
  }

  onWritten(): void {
    this.#onWritten?.();
    this.#onWritten = null;
  }

  onClosed(reset: Http2Code | null): void {
    if (this.#queued.isWaiting) {
      this.#queued.leave();
      this.#onReturned(); // the handler never runs
    }
    this.#counts?.finish(this.#codeAfter(reset), this.#startMs);
    if (this.#phase !== "ended") this.#abort(new HttpBodyError("aborted", "client went away"));
    this.#stop();
    if (this.#hasDeadline) this.#owner.context.deadlines.clear(this);
    this.onWritten();
    this.onChange?.();
    this.onChange = null; // it refers to the response, and a task queue may retain this object
    this.#release();
  }

  /** Ends the wait in the call's queue. The call is rejected if parked calls have taken its space meanwhile. */
  #start(): void {
    const addedBytes = STREAM_COST.residentBytes - WAITING_CALL_BYTES;
    if (!streamBudget.allows(this.#caller, addedBytes))
      return this.#owner.schedule(() => this.#respond(this.#owner.overloaded(this.#stream, this.isGrpc)));
    streamBudget.add(this.#caller, addedBytes);
    this.#costBytes += addedBytes;
    this.input.setStarted(true);
    this.#owner.schedule(() => this.serve());
  }

  /** Returns the status code that the client sees. `reset` is the code with which this side has closed the stream. */
  #codeAfter(reset: Http2Code | null): number {
    if (reset === Http2Code.Cancel) return GrpcCode.DeadlineExceeded;
    if (reset === Http2Code.RefusedStream) return GrpcCode.Unavailable;
    if (reset === Http2Code.EnhanceYourCalm) return GrpcCode.ResourceExhausted;
    if (reset !== null && reset !== Http2Code.NoError) return GrpcCode.Internal;
    if (this.#code !== null) return this.#code;
    const isDue = this.#timeoutAtMs !== null && this.#timeoutAtMs - performance.now() < DEADLINE_JITTER_MS;
    return isDue ? GrpcCode.DeadlineExceeded : GrpcCode.Canceled;
  }

  #setTimeout(text: string): void {
    const timeoutMs = parseTimeout(text);
    if (timeoutMs === null) {
      const fields = { code: "grpc-timeout-invalid", from: this.remoteAddress };
      return this.#owner.context.warnings.warn("ignored a malformed grpc-timeout header", fields);
    }
    this.timeoutMs = timeoutMs;
    this.#timeoutAtMs = performance.now() + timeoutMs;
    this.#setDeadline(timeoutMs);
  }

  #setDeadline(delayMs: number): void {
    this.#hasDeadline = true;
    this.#owner.context.deadlines.set(this, delayMs);
  }

  #onFailure(error: unknown): void {
    const isAborted = error instanceof HttpBodyError && error.code === "aborted";
    // A proxy may already have forwarded the write, so no status would be true.
    if (isAborted && !this.isGrpc) this.#stream.close(Http2Code.Internal);
    if (isAborted || (error instanceof HttpBodyError && this.isGrpc))
      return this.#respond({ status: 400, headers: [], body: error.message });
    const fields = { code: "request-failed", error: String(error) };
    this.#owner.context.logger.error("request handler failed", fields);
    this.#respond(INTERNAL_ERROR);
  }

  #respond(response: HttpResponse): void {
    const { writer, context, pendingCount } = this.#owner;
    if (!this.isGrpc && !areSafe(response.headers)) {
      discard(response);
      return this.#onFailure(new Error("a header is not printable"));
    }
    this.#onReturned();
    if (this.destroyed || (this.isGrpc && response.status !== 200)) discard(response);
    if (this.destroyed) return;
    // A single client gets its response immediately.
    const isAlone = !context.batcher.countResponse() && pendingCount === 1;
    if (isAlone) writer.expectFlush();
    try {
      if (!this.isGrpc) this.#sendPlain(response);
      else this.#send(response.status === 200 ? response : fromHttpError(response));
    } catch (error) {
      this.#fail(error);
    }
    if (isAlone) writer.flush();
    if (this.#costBytes === 0 || this.destroyed) return;
    // The handler has verified the user, who may not be the one of the connection's previous request.
    streamBudget.add(this.#caller, -this.#costBytes);
    streamBudget.add((this.#caller = clientIdentity(this.#request)), this.#costBytes);
  }

  #onReturned(): void {
    this.#owner.pendingCount--;
    this.#request.releaseBody();
    this.#release();
  }

  #send({ headers, body, trailers }: HttpResponse): void {
    if (body === null && trailers === undefined) return this.#end(headerBlockOf(headers), codeIn(headers));
    this.#phase = "responding";
    this.#stream.respond(headerBlockOf(headers));
    if (typeof body === "string" || body instanceof Uint8Array) this.#write(body);
    else if (body !== null) return void this.#sendParts(body, trailers);
    this.#endWith(trailers?.() ?? []);
  }

  #sendPlain(response: HttpResponse): void {
    const { body } = response;
    this.input.close(); // a watch must not keep its request in the upload backlog
    this.#stream.discardInput();
    if (body === null || isBodiless(response) || this.#request.method === "HEAD") {
      discard(response);
      return this.#end(plainBlockOf(response), GrpcCode.Ok);
    }
    this.#phase = "responding";
    this.#stream.respond(plainBlockOf(response));
    void this.#sendParts(isStream(body) ? body : chunksOf(body), undefined);
  }

  /** Takes the next part only when the client's windows have let the previous one through. Never rejects. */
  async #sendParts(
    body: Iterable<Uint8Array | string> | StreamBody,
    trailers: HttpResponse["trailers"],
  ): Promise<void> {
    try {
      if (Symbol.asyncIterator in body) {
        let missingBytes = 0;
        this.#source = body[Symbol.asyncIterator]();
        if (!("resultBytes" in body)) this.park(); // see `MemoryHolder`: a complete result ends by itself
        if (this.#owner.context.isClosing) this.close();
        while (this.#source !== null) {
          const { done, value } = await this.#source.next();
          if (!this.isGrpc && value instanceof Uint8Array)
            missingBytes = (missingBytes || chunkBytesOf(value)) - value.length;
          else if (missingBytes > 0) return this.#stream.close(Http2Code.Internal); // the source failed within a message
          if (done === true) this.#source = null;
          else if (!this.#write(value)) await this.#untilWritten();
        }
      } else for (const part of body) if (!this.#write(part)) await this.#untilWritten();
      if (this.#phase !== "ended" && !this.destroyed) this.#endWith(trailers?.() ?? []);
    } catch (error) {
      // A source is expected to fail after its call has been aborted.
      if (this.#abortReason === null) this.#fail(error);
      else if (this.#phase !== "ended") this.#stream.close(Http2Code.Internal);
    }
  }

  #write(part: Uint8Array | string): boolean {
    if (this.#phase === "ended" || this.destroyed) return true;
    const bytes = typeof part === "string" ? bytesOf(part) : part;
    assert(this.#bodyBytes === this.#stream.responseBytes, "a part is sent whole before the next one");
    this.#bodyBytes += bytes.length;
    if (this.isGrpc) this.#owner.metrics.sentBytes += bytes.length;
    return this.#stream.write(bytes);
  }

  async #untilWritten(): Promise<void> {
    const isReported = this.isStreaming && this.writableLength > FREE_RESPONSE_BYTES;
    const written = new Promise<void>((resolve) => (this.#onWritten = resolve));
    const shared = isReported && !this.isGrpc ? this.#stream.output?.buffer : undefined;
    if (shared) sharerCounts.set(shared, (sharerCounts.get(shared) ?? 0) + 1);
    if (isReported) this.onChange?.();
    await written;
    if (shared) sharerCounts.set(shared, (sharerCounts.get(shared) ?? 1) - 1);
    if (isReported) this.onChange?.();
  }

  #endWith(trailers: HttpHeaders): void {
    this.#end(this.isGrpc ? trailerBlockOf(trailers) : NO_BYTES, codeIn(trailers));
  }

  #end(block: Uint8Array, code: number): void {
    this.#code = code;
    this.#phase = "ended";
    this.#stream.end(block);
    if (this.destroyed) return;
    this.#stop();
    // The reader budget watches the progress of larger output.
    if (this.writableLength <= FREE_RESPONSE_BYTES) this.#setDeadline(BODY_STEP_MS);
  }

  #fail(error: unknown): void {
    this.#owner.context.warnings.warn("streaming response aborted", {
      code: "stream-aborted",
      error: String(error),
    });
    this.#stream.close(Http2Code.Internal);
  }

  #stop(): void {
    if (this.#source !== null) stopSource(this.#source);
    this.#source = null;
    this.input.close();
  }

  #abort(reason: HttpBodyError): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(reason);
  }

  #release(): void {
    if (--this.#openCount > 0) return;
    assert(this.#openCount === 0, "a call is released once");
    assert(this.#costBytes <= streamBudget.total, "the stream budget includes each call's cost");
    this.#request.releaseBody();
    streamBudget.add(this.#caller, -this.#costBytes);
    this.#queued.leave();
    this.#owner.onFinished(this.#stream, this.#costBytes === 0);
  }
}

function bytesOf(text: string): Buffer {
  if (text.length <= FREE_RESPONSE_BYTES || text.length > CHUNK_SIZE_BYTES) return Buffer.from(text);
  if (text !== lastText.text) lastText = { text, bytes: Buffer.from(text) };
  return lastText.bytes;
}
