// The state machine of one HTTP/1.1 connection. It serves one request at a time, in order. Pipelined requests
// wait, so that a read sees a preceding write, as in etcd. Hot path.
//
//   reading head ──→ responding (and reading body) ──→ reading head …
//        │                       │
//        └─ error, last response ┴──→ ended: discards input until the client closes

import type { Socket } from "node:net";
import type { WarningLimiter } from "@kv/rafthttp/internal";
import type { HttpHandler, HttpResponse } from "@kv/rafthttp/http";
import { HttpBodyError } from "@kv/rafthttp/http";
import type { Logger } from "../../runtime/logger.ts";
import type { RequestScheduler } from "../request-scheduler.ts";
import { isV3Client } from "../http2/known-clients.ts";
import { areSafe, writeStream, writeStreamHead, writeWhole } from "./response-writer.ts";
import { MALFORMED } from "./chunked-decoder.ts";
import type { Deadlines, Expiring } from "./deadlines.ts";
import type { WriteBatcher } from "./write-batcher.ts";
import { BARE_LINE_FEED, INCOMPLETE, InputBuffer } from "./input-buffer.ts";
import { Exchange } from "./exchange.ts";
import { KvRequest } from "./kv-request.ts";
import {
  BODY_STEP_BYTES,
  BODY_STEP_MS,
  BUDGETED_BODY_BYTES,
  FREE_HEAD_BYTES,
  HEAD_SIZE_MAX_BYTES,
  HEAD_TIME_MAX_MS,
  LINGER_MS,
  PIPELINE_MAX_BYTES,
} from "../limits.ts";
import { Output } from "./output.ts";
import {
  EXPECTATION_FAILED,
  INTERNAL_ERROR,
  errorPage,
  SERVER_OPTIONS,
  type ErrorStatus,
} from "../error-pages.ts";
import { NO_BODY, RequestBody, type BodyOwner } from "./request-body.ts";
import { parseHead, type RequestHead } from "./request-head.ts";
import { discard, isStream, type StreamBody } from "../response-body.ts";
import { HeadReservation } from "../head-reservation.ts";
import { HeadCache } from "./head-cache.ts";
import { GrpcUnimplemented } from "./grpc-unimplemented.ts";
import { awaitsSettings, initialSettings, PREFACE, type Http2Server } from "./http2-preface.ts";
import type { Activity, ConnectionState } from "../connection-evictor.ts";
import type { ListenOptions } from "../engine.ts";

/** State shared by all connections of a listener. */
export interface ConnectionContext {
  readonly handler: HttpHandler;
  readonly logger: Logger;
  /** Rate-limits warnings that many clients can trigger at the same time. */
  readonly warnings: WarningLimiter;
  readonly deadlines: Deadlines;
  readonly batcher: WriteBatcher;
  readonly requestScheduler: RequestScheduler;
  readonly http2?: ListenOptions["http2"];
  readonly limit?: ListenOptions["limit"];
  /** Whether the promise `http2.ready` is pending. */
  holdsHttp2?: boolean;
  /** Set by `drain` and `close`. Responses then carry `Connection: close`. */
  isLeaving: boolean;
  /** Set by `close`. No new streams are started. */
  isClosing: boolean;
}

/** Reads requests from a socket, calls the handler and writes the responses. */
export class KvConnection implements BodyOwner, Expiring, ConnectionState {
  usedAtMs: number = performance.now();
  readonly #socket: Socket;
  readonly #context: ConnectionContext;
  readonly #input = new InputBuffer();
  readonly #output: Output;
  /** The request being served. */
  #exchange: Exchange | null = null;
  /** The body being read, which may outlast its response. */
  #body: RequestBody | null = null;
  /** Set while a large head is being read or served. */
  #largeHead: HeadReservation | null = null;
  #isContinueDue = false;
  #bodyStepCount = 0;
  #isInputEnded = false;
  #isEnded = false;
  #isPaused = false;
  #isAdvancing = false;
  /** The next request is in `#input` and waits for the scheduler. */
  #isQueued = false;
  /** The next request has been scheduled. */
  #isScheduled = false;
  #isFirstRequest = true;
  /** The client waits for the server's side of the HTTP/2 handshake. */
  #isHeld = false;
  readonly #repeats = new HeadCache();
  /** Set if the client speaks HTTP/2. All further input goes to it. */
  #grpc: GrpcUnimplemented | Http2Server | null = null;
  /** The same object, unless it only rejects calls. */
  #http2: Http2Server | null = null;

  constructor(socket: Socket, context: ConnectionContext) {
    this.#socket = socket;
    this.#context = context;
    this.#output = new Output(socket, context.batcher);
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    socket.on("end", () => this.#onEnd());
    socket.on("drain", () => this.#onDrain());
    socket.on("error", () => undefined); // the close event that follows does the cleanup
    socket.on("close", () => this.#onClose());
  }

  get isNew(): boolean {
    return this.#http2?.isNew ?? this.#isFirstRequest;
  }

  get activity(): Activity {
    if (this.#http2 !== null) return this.#http2.activity;
    if (this.#exchange !== null) return this.#exchange.head.method === "GET" ? "reading" : "busy";
    if (this.#isQueued) return this.#input.view().toString("latin1", 0, 4) === "GET " ? "reading" : "busy";
    return this.#isFirstRequest ? "unused" : "idle";
  }

  /** Completes the HTTP/2 handshake if it has waited for the transport to become ready. */
  resumeHandshake(): void {
    if (this.#isHeld) this.#advance();
  }

  /** Asks an HTTP/2 client to reconnect. An HTTP/1.1 client is asked in its next response. */
  async drain(): Promise<void> {
    await this.#http2?.drain();
  }

  /** Closes the connection after the pending response. A stream has no definite end, so it is aborted. */
  close(): void {
    const exchange = this.#exchange;
    if (this.#isEnded) return;
    if (this.#http2 !== null) return this.#http2.close();
    if (exchange === null) {
      this.#end();
      return;
    }
    exchange.isKeepAlive = false;
    exchange.close();
    if (exchange.isStreaming) this.#cut();
  }

  /** Aborts a stream after flushing the responses to earlier requests. */
  #cut(): void {
    this.#output.flush();
    this.#socket.destroy();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Handles an expired head, body or linger timeout. */
  expire(): void {
    const body = this.#body;
    if (this.#isEnded) this.#socket.destroy();
    else if (body === null || body.isComplete) this.#reject(408);
    else if (this.#isPaused || this.#isContinueDue || this.#bodyStepCount >= BODY_STEP_BYTES)
      this.#awaitBody();
    else this.#socket.destroy();
  }

  onWanted(): void {
    if (!this.#isContinueDue) return;
    this.#isContinueDue = false;
    this.#output.writeLatin1("HTTP/1.1 100 Continue\r\n\r\n");
  }

  onCapacity(): void {
    this.#updateReading();
  }

  #onData(chunk: Buffer): void {
    if (this.#isEnded) return;
    this.usedAtMs = performance.now();
    if (this.#grpc !== null) {
      this.#grpc.read(chunk);
      return;
    }
    if (this.#input.size === 0 && this.#isIdle() && this.#schedule() && this.#serveRepeat(chunk)) return;
    this.#input.append(chunk);
    this.#advance();
    const isBulky = this.#isQueued && this.#input.size >= BUDGETED_BODY_BYTES;
    if (isBulky && !this.#context.requestScheduler.holdBody(this)) this.#serveQueued();
  }

  /** Serves `bytes` on the fast path if they repeat the previous GET with another path. */
  #serveRepeat(bytes: Buffer): boolean {
    if (!this.#repeats.serve(bytes, this.#output)) return false;
    this.#isScheduled = false;
    if (this.#output.isStuck) this.#updateReading();
    return true;
  }

  /** Whether the next request may be served now. If not, queues the connection. */
  #schedule(): boolean {
    if (this.#isScheduled) return true;
    if (this.#isQueued) return false;
    const { requestScheduler } = this.#context;
    this.#isScheduled = requestScheduler.mayServe();
    this.#isQueued = !this.#isScheduled;
    if (this.#isQueued) requestScheduler.enqueue(this.#serveQueued.bind(this), this.#isFirstRequest);
    return this.#isScheduled;
  }

  #serveQueued(): void {
    if (!this.#isQueued) return;
    this.#isQueued = false;
    this.#context.requestScheduler.releaseBody(this);
    this.#isScheduled = true;
    if (this.#isEnded || this.#output.isGone) return;
    if (this.#isIdle() && this.#serveRepeat(this.#input.view())) {
      this.#input.clear();
      this.#releaseHead();
      this.#context.deadlines.clear(this); // set if the head arrived in parts
    }
    this.#advance();
  }

  /** No earlier request is still being read or answered. */
  #isIdle(): boolean {
    const isFree = this.#exchange === null && this.#body === null;
    return isFree && !this.#isAdvancing && !this.#output.isStuck && !this.#context.isLeaving;
  }

  /** Handles a half-close. The client may still read a pending response, but streams are aborted. */
  #onEnd(): void {
    if (this.#http2 !== null) return this.destroy();
    if (this.#isQueued) {
      // Serves the request first, as if it had not been queued. Otherwise a retry on a new connection could overtake it.
      this.#serveQueued();
      setImmediate(() => this.#onEnd());
      return;
    }
    this.#isInputEnded = true;
    const exchange = this.#exchange;
    exchange?.abort("client went away");
    if (exchange?.isStreaming === true) this.#cut();
    else this.#advance();
  }

  #onDrain(): void {
    this.#output.release();
    this.#updateReading();
    this.#advance();
  }

  #onClose(): void {
    this.#releaseHead();
    this.#isEnded = true;
    this.#context.deadlines.clear(this);
    this.#input.clear();
    this.#output.release();
    this.#body?.fail("client went away inside the body");
    const exchange = this.#exchange;
    this.#exchange = null;
    this.#body = null;
    exchange?.abort("client went away");
  }

  /** Processes as much buffered input as possible. */
  #advance(): void {
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    let isMore = true;
    while (isMore && !this.#isEnded && !this.#output.isGone) isMore = this.#advanceOnce();
    this.#isAdvancing = false;
    if (!this.#isEnded) this.#updateReading();
  }

  /** Performs one step. Returns false if it must wait for input or for a response. */
  #advanceOnce(): boolean {
    const body = this.#body;
    if (body !== null) {
      if (!this.#readBody(body)) return false;
      if (this.#exchange === null) this.#body = null;
    }
    if (this.#exchange !== null || this.#output.isStuck) return false;
    return this.#readHead();
  }

  /** Feeds buffered input to the body. Returns whether the body is complete. */
  #readBody(body: RequestBody): boolean {
    if (body.isComplete) return true;
    if (this.#input.size > 0) {
      const count = body.feed(this.#input.view());
      if (count === MALFORMED) {
        this.#breakBody(body, "body is not in chunks");
        return false;
      }
      this.#input.consume(count);
      this.#bodyStepCount += count;
      if (body.isComplete) {
        this.#isContinueDue = false; // the client did not wait for 100 Continue
        this.#context.deadlines.clear(this);
        return true;
      }
    }
    if (this.#isInputEnded) this.#breakBody(body, "body ends too early");
    else if (body.isWasted) this.#end();
    else if (!this.#context.deadlines.has(this)) this.#awaitBody();
    return false;
  }

  #breakBody(body: RequestBody, reason: string): void {
    body.fail(reason);
    this.#reject(400);
  }

  #awaitBody(): void {
    this.#bodyStepCount = 0;
    this.#context.deadlines.set(this, BODY_STEP_MS);
  }

  /** Parses a head and dispatches its request. Returns false if no request was dispatched. */
  #readHead(): boolean {
    const input = this.#input;
    input.skipEmptyLine();
    if (input.size === 0) {
      if (this.#isInputEnded) this.#end();
      return false;
    }
    if (!this.#schedule()) return false;
    this.#isScheduled = false;
    const end = input.headEnd();
    const size = end === INCOMPLETE ? input.size : end - input.start;
    if (end === BARE_LINE_FEED || (end === INCOMPLETE && this.#isInputEnded)) {
      this.#reject(400);
      return false;
    }
    if (size > HEAD_SIZE_MAX_BYTES) {
      this.#reject(431);
      return false;
    }
    if (size > FREE_HEAD_BYTES && !this.#reserveHead(size)) {
      this.#reject(503);
      return false;
    }
    if (end === INCOMPLETE) {
      if (!this.#context.deadlines.has(this)) this.#context.deadlines.set(this, HEAD_TIME_MAX_MS);
      return false;
    }
    this.#context.deadlines.clear(this);
    const head = parseHead(input.bytes, input.start, end);
    if (typeof head === "number") {
      if (head === 505) this.#switchProtocol();
      else this.#reject(head);
      return false;
    }
    input.consume(size + 2);
    this.#isFirstRequest = false;
    this.#begin(head);
    return true;
  }

  #reserveHead(sizeBytes: number): boolean {
    return (this.#largeHead ??= new HeadReservation(this.#socket.remoteAddress)).growTo(sizeBytes);
  }

  #releaseHead(): void {
    this.#largeHead?.release();
    this.#largeHead = null;
  }

  /** Handles a head of another HTTP version, which may be the start of HTTP/2's preface. */
  #switchProtocol(): void {
    const { http2, deadlines } = this.#context;
    const bytes = this.#input.view();
    const settings = initialSettings(bytes);
    if (settings === null) return deadlines.set(this, HEAD_TIME_MAX_MS);
    if (settings === false) return this.#reject(505);
    if (http2 === undefined) return isV3Client(settings) ? this.#rejectV3() : this.#reject(505);
    if (!this.#isFirstRequest || !http2.accepts(settings)) return this.#reject(505);
    this.#isHeld = this.#context.holdsHttp2 === true && awaitsSettings(bytes);
    if (this.#isHeld) return deadlines.set(this, HEAD_TIME_MAX_MS);
    this.#input.clear();
    this.#releaseHead();
    this.#grpc = this.#http2 = http2.open(this.#socket, this.#context);
    this.#socket.resume();
    this.#http2.read(bytes.subarray(PREFACE.length));
    if (this.#context.isLeaving) void this.#http2.drain();
  }

  #rejectV3(): void {
    const from = this.#socket.remoteAddress ?? "";
    this.#context.warnings.warn("rejected v3 API request", { code: "v3-api-unsupported", from });
    this.#output.flush();
    this.#grpc = new GrpcUnimplemented(this.#socket, this.#input.view());
    this.#input.clear();
  }

  #begin(head: RequestHead): void {
    const body = head.bodyLength === 0 ? null : new RequestBody(head.bodyLength, this);
    if (body !== null) {
      this.#body = body;
      this.#isContinueDue = head.expectation === "continue";
      this.#readBody(body); // before the handler runs, because most bodies have already arrived
      if (this.#isEnded || this.#output.isGone) return;
    }
    if (this.#input.size > 0) this.#output.corkUntilIdle();
    const target = head.target ?? { path: "*", rawPath: "*", query: "" };
    const exchange = new Exchange(new KvRequest(head, target, body ?? NO_BODY, this.#socket), head);
    this.#exchange = exchange;
    if (head.target === null) this.#respond(exchange, SERVER_OPTIONS);
    else if (head.expectation === "unknown") {
      exchange.isKeepAlive = false;
      this.#respond(exchange, EXPECTATION_FAILED);
    } else this.#dispatch(exchange);
  }

  #dispatch(exchange: Exchange): void {
    let response: HttpResponse | Promise<HttpResponse>;
    try {
      response = this.#context.handler(exchange.request);
    } catch (error) {
      this.#fail(exchange, error);
      return;
    }
    if (!(response instanceof Promise)) {
      this.#respond(exchange, response);
      return;
    }
    void response.then(this.#onResponse, this.#onFailure); // neither callback throws
  }

  // An exchange is abandoned only together with its connection, so a late result never meets another exchange.
  readonly #onResponse = (response: HttpResponse): void => {
    if (this.#exchange === null) discard(response);
    else this.#respond(this.#exchange, response);
  };

  readonly #onFailure = (error: unknown): void => {
    if (this.#exchange !== null) this.#fail(this.#exchange, error);
  };

  #fail(exchange: Exchange, error: unknown): void {
    if (this.#exchange !== exchange) return;
    if (error instanceof HttpBodyError && error.code === "aborted") {
      this.#socket.destroy();
      return;
    }
    this.#context.logger.error("request handler failed", { code: "request-failed", error: String(error) });
    this.#respond(exchange, INTERNAL_ERROR);
  }

  #respond(exchange: Exchange, response: HttpResponse): void {
    const body = response.body;
    if (this.#exchange !== exchange) {
      discard(response);
      return;
    }
    if (!areSafe(response.headers)) {
      discard(response);
      this.#fail(exchange, new Error("a header is not printable"));
      return;
    }
    // Two cases make the connection unusable. If 100 Continue was never sent, the body may or may not follow.
    // If the unread body is too long to discard, the client's next request would be lost.
    if (this.#isContinueDue || this.#context.isLeaving || this.#body?.isTooLong === true)
      exchange.isKeepAlive = false;
    if (isStream(body)) {
      void this.#stream(exchange, response, body);
      return;
    }
    // The cache would retain a large head while the connection is idle.
    if (response.again !== undefined && exchange.head.isPlainGet && this.#largeHead === null)
      this.#repeats.learn(exchange.head, response.again);
    this.#output.beginResponse();
    const written = writeWhole(this.#output, exchange, response, body);
    if (written === null) this.#finish(exchange);
    else void written.then(this.#finish.bind(this, exchange));
  }

  /**
   * Streams a response. Never rejects. If the source fails, destroys the socket so that the body does not
   * look complete.
   */
  async #stream(exchange: Exchange, response: HttpResponse, body: StreamBody): Promise<void> {
    const source = exchange.open(body);
    if (this.#context.isClosing || this.#isInputEnded) {
      this.#cut();
      return;
    }
    writeStreamHead(this.#output, exchange, response);
    if (exchange.isHead) {
      exchange.stop();
      this.#finish(exchange);
      return;
    }
    try {
      await writeStream(this.#output, exchange, source);
      // The socket's close event would abort the request too, but it comes after the next chunk.
      if (this.#output.isGone) exchange.abort("client went away");
      this.#finish(exchange);
    } catch (error) {
      // A source is expected to fail after its client has disconnected.
      if (!this.#output.isGone)
        this.#context.warnings.warn("streaming response aborted", {
          code: "stream-aborted",
          error: String(error),
        });
      this.#socket.destroy();
    }
  }

  /** Completes an exchange after its response has been written. */
  #finish(exchange: Exchange): void {
    if (this.#exchange !== exchange) return;
    this.#exchange = null;
    this.#releaseHead();
    this.#body?.drop();
    // Some clients read the response only after sending their whole body.
    const mayStillSend = !this.#isContinueDue && !this.#context.isLeaving && this.#body?.isTooLong === true;
    if (exchange.isKeepAlive || mayStillSend) this.#advance();
    else this.#end(this.#isLastInput(exchange.head));
  }

  /** Whether the request disables keep-alive, has no body, and is not followed by buffered input. */
  #isLastInput(head: RequestHead): boolean {
    return !head.isKeepAlive && head.bodyLength === 0 && this.#input.size === 0;
  }

  /** Rejects malformed input with an error page, unless a streaming response has already started. */
  #reject(status: ErrorStatus): void {
    const exchange = this.#exchange;
    if (exchange !== null && exchange.isStreaming) {
      this.#socket.destroy();
      return;
    }
    this.#exchange = null;
    exchange?.abort("request is malformed");
    this.#output.writeLatin1(errorPage(status));
    this.#end();
  }

  /**
   * Half-closes the socket and gives the client `LINGER_MS` to read the response and close, because input that arrives
   * after a full close resets the connection. If the client has sent its last byte, closes immediately if possible,
   * which lowers the CPU time of a short connection from 61 to 52 µs.
   */
  #end(isClientDone: boolean = this.#isInputEnded): void {
    this.#releaseHead();
    this.#isEnded = true;
    this.#input.clear();
    this.#body?.fail("connection ends");
    this.#body = null;
    this.#context.deadlines.clear(this);
    this.#output.flush();
    if (isClientDone && this.#output.mayClose) {
      this.#socket.destroy();
      return;
    }
    this.#socket.resume();
    this.#socket.end(() => {
      if (!this.#socket.destroyed) this.#context.deadlines.set(this, LINGER_MS);
    });
  }

  /** Applies backpressure: pauses the socket while an input or output buffer is full. */
  #updateReading(): void {
    const isInputFull = (this.#exchange !== null || this.#isQueued) && this.#input.size >= PIPELINE_MAX_BYTES;
    const mustPause = isInputFull || this.#body?.isFull === true || this.#output.isStuck;
    if (mustPause === this.#isPaused || this.#isEnded || this.#http2 !== null) return;
    this.#isPaused = mustPause;
    if (mustPause) this.#socket.pause();
    else this.#socket.resume();
  }
}
