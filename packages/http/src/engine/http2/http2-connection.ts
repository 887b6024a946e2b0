// Serves gRPC calls and plain requests on an HTTP/2 connection of the kv engine. Hot path.
//
// Input is parsed as the scheduler allows, and the socket is paused meanwhile, so that a flood of frames of any kind waits
// in the client's TCP buffer and not in this process. Calls start after their slice of input has been parsed. Most of
// them then have their whole message, and one that the same slice resets never runs.

import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import type { HttpResponse } from "@kv/rafthttp/http";
import { assert } from "@kv/shared/assert";
import { clientIdentity } from "../../runtime/client-identity.ts";
import { TaskQueue, type Task } from "../../runtime/scheduler.ts";
import type { Activity } from "../connection-evictor.ts";
import { EXPECTATION_FAILED, OVERLOADED, SERVER_OPTIONS } from "../error-pages.ts";
import type { Expiring } from "../kv/deadlines.ts";
import type { Http2Server, Http2Transport } from "../kv/http2-preface.ts";
import type { ConnectionContext } from "../kv/kv-connection.ts";
import { BODY_STEP_BYTES, HEAD_SIZE_MAX_BYTES, HEAD_TIME_MAX_MS, LINGER_MS } from "../limits.ts";
import { parseTarget } from "../target.ts";
import type { CallMetrics } from "./call-metrics.ts";
import { CallQueues } from "./call-queues.ts";
import { GRPC_TYPE, codeIn, GrpcCode, grpcFailure, headerBlockOf } from "./grpc-status.ts";
import { isInputShort, resolveStall } from "./input-budget.ts";
import { isGateway } from "./known-clients.ts";
import {
  CONCURRENT_STREAMS,
  FLUSH_MAX_MS,
  FREE_STREAMS,
  NARROW_STALL_MS,
  SESSION_COST,
  STREAM_COST,
  streamBudget,
  UPSTREAM_BYTES,
  WAITING_CALL_BYTES,
  WINDOWS,
} from "./limits.ts";
import { MemoryQueue } from "./memory-queue.ts";
import { plainBlockOf } from "./plain-response.ts";
import type { FrameWriter } from "./protocol/frame-writer.ts";
import { FrameType, type ConnectionError } from "./protocol/frames.ts";
import { METADATA_MAX_BYTES } from "./protocol/limits.ts";
import { Session, type SessionListener } from "./protocol/session.ts";
import type { Stream } from "./protocol/stream.ts";
import { StreamExchange, type StreamOwner } from "./stream-exchange.ts";
import type { StreamInput } from "./stream-input.ts";

const TOO_MANY_STREAMS = grpcFailure(GrpcCode.ResourceExhausted, "etcdserver: too many requests");
/** etcd's Go client ends its watches permanently after RESOURCE_EXHAUSTED. After this, it tries the next member. */
const TOO_MANY_WATCH_STREAMS = grpcFailure(GrpcCode.Unavailable, "etcdserver: too many requests");
const METADATA_TOO_LARGE = grpcFailure(GrpcCode.ResourceExhausted, "request metadata is too large");

/** `STREAM_COST` covers this much metadata. */
const FREE_METADATA_BYTES = 1_024;

/**
 * Returns the `http2` option of a listener. While `servesV3` returns false, a kv gateway cannot connect, because it
 * would take the handler's errors for etcd's and not try its next endpoint.
 */
export function grpcTransport(
  servesV3: () => boolean,
  metrics: CallMetrics = { byMethod: new Map(), receivedBytes: 0, sentBytes: 0 },
): Http2Transport {
  return {
    accepts: (settings) => !isGateway(settings) || servesV3(),
    open: (socket, context) => new Http2Connection(socket, context, metrics),
  };
}

class Http2Connection implements Http2Server, SessionListener, StreamOwner, Expiring {
  readonly socket: Socket;
  readonly context: ConnectionContext;
  readonly writer: FrameWriter;
  readonly metrics: CallMetrics;
  readonly calls = new CallQueues();
  readonly uploads = new MemoryQueue();
  isNew = true;
  /** Invariant: it is between 0 and `#callCount`. */
  pendingCount = 0;
  readonly #session: Session;
  /** The calls that the current slice of input has opened, and the requests that it has added to. */
  #opened: StreamExchange[] = [];
  #received: StreamInput[] = [];
  /** Calls that wait for the scheduler. */
  readonly #tasks = new TaskQueue({ order: "fifo" });
  /** The calls that are not over. A call that is reset counts until its handler returns. */
  #callCount = 0;
  /** The size of the calls that the connection limit covers, in units of `STREAM_COST`. */
  #freeUnits = 0;
  /** What the connection limit counts. Invariant: it is the maximum of `#freeUnits` so far. */
  #chargedUnits = 0;
  /** Invariant: it is set while `calls` has a waiting call. */
  #hasWaitingCalls = false;
  /** Invariant: it has a deadline while the session is narrow. */
  readonly #stallCheck: Expiring = { expire: () => this.#checkStall() };
  /** The socket's `bytesRead` when that deadline was set. */
  #checkedBytes = 0;
  #isQueued = false;
  #isPaused = false;
  /** What the deadline is for. At the first the client gets a ping, and at the others it is disconnected. */
  #awaited: "ping" | "reply" | "flush" | "close" | null = null;
  #pingPayload: Buffer | null = null;
  #drained: PromiseWithResolvers<void> | null = null;

  constructor(socket: Socket, context: ConnectionContext, metrics: CallMetrics) {
    this.socket = socket;
    this.context = context;
    this.metrics = metrics;
    this.#session = new Session(socket, context.batcher, this, WINDOWS, CONCURRENT_STREAMS);
    this.writer = this.#session.writer;
    socket.once("close", () => {
      this.#session.end();
      context.deadlines.clear(this);
      context.deadlines.clear(this.#stallCheck);
    });
    context.limit?.charge(socket, SESSION_COST);
  }

  get activity(): Activity {
    if (this.#callCount === 0) return this.isNew ? "unused" : "idle";
    const [oldest] = this.#session.streams;
    const exchange = oldest?.[1].listener;
    return exchange instanceof StreamExchange && exchange.isStreaming ? "reading" : "busy";
  }

  read(chunk: Buffer): void {
    this.#session.append(chunk);
    if (this.#awaited === null) this.#await("ping", HEAD_TIME_MAX_MS);
    while (!this.#isQueued && this.#session.canParse && this.context.requestScheduler.mayServe())
      this.#parse();
    this.#enqueue();
  }

  drain(): Promise<void> {
    this.#session.drain();
    return (this.#drained ??= Promise.withResolvers()).promise;
  }

  close(): void {
    this.#session.close();
    for (const [, { listener }] of this.#session.streams)
      if (listener instanceof StreamExchange) listener.close();
  }

  /**
   * Pings a client that has sent input, and disconnects it if it does not reply. A client cannot reply in the middle of
   * a frame or of a request's headers, or without reading the output before the ping.
   */
  expire(): void {
    if (this.#awaited === "ping") this.#ping("reply", HEAD_TIME_MAX_MS);
    else this.socket.destroy();
  }

  onPingReply(payload: Buffer): void {
    if (this.#pingPayload?.equals(payload) !== true) return;
    this.#awaited = this.#pingPayload = null;
    this.context.deadlines.clear(this);
  }

  onStream(stream: Stream): void {
    const { headers } = stream;
    this.isNew = false;
    const isGrpc =
      headers.get(":method") === "POST" && headers.get("content-type")?.startsWith(GRPC_TYPE) === true;
    const isLarge = headers.sizeBytes > METADATA_MAX_BYTES;
    if (isGrpc && isLarge) return this.#reject(stream, true, METADATA_TOO_LARGE);
    const target = parseTarget(headers.get(":path") ?? "");
    const early = isGrpc ? null : earlyResponse(stream);
    if (early !== null || target === null) return endWith(stream, early ?? { status: 400, headers: [] });
    const upstreamBytes = !isGrpc && this.context.http2?.isForwarding === true ? UPSTREAM_BYTES : 0;
    const isFree = this.#callCount < FREE_STREAMS && !isLarge && upstreamBytes === 0;
    const method = isGrpc ? target.path : (headers.get(":method") ?? "");
    // kvd's own proxy cannot tell which of its requests are parked at a member.
    const isWaiting = upstreamBytes === 0 && !this.calls.mayStart(method);
    const callBytes = isWaiting ? WAITING_CALL_BYTES : STREAM_COST.residentBytes;
    const costBytes = isFree ? 0 : callBytes + headers.sizeBytes + upstreamBytes;
    if (costBytes === 0) this.#chargeFreeCall(stream);
    else if (!streamBudget.allows(clientIdentity(this.socket), costBytes))
      return this.#reject(stream, isGrpc, this.overloaded(stream, isGrpc));
    this.#callCount++;
    const exchange = new StreamExchange(stream, target, { isGrpc, method, isWaiting, costBytes }, this);
    if (isWaiting) this.#hasWaitingCalls = true;
    else this.#opened.push(exchange);
  }

  overloaded({ headers }: Stream, isGrpc: boolean): HttpResponse {
    this.context.warnings.warn("rejected an HTTP/2 request at the stream limit", {
      code: "grpc-streams-rejected",
      from: this.socket.remoteAddress ?? "",
    });
    if (!isGrpc) return OVERLOADED;
    return headers.get(":path") === "/etcdserverpb.Watch/Watch" ? TOO_MANY_WATCH_STREAMS : TOO_MANY_STREAMS;
  }

  narrow(): void {
    if (this.#session.isNarrow) return;
    this.#session.setNarrow(true);
    this.#awaitProgress();
  }

  onInput(input: StreamInput): void {
    this.#received.push(input);
  }

  onWritten(): void {
    if (this.#isPaused) this.#enqueue();
  }

  onDropped(): void {
    const isPinged = this.#awaited === "flush" || this.#awaited === "close";
    if (this.socket.writableLength > 0 && !isPinged) this.#ping("flush", FLUSH_MAX_MS);
  }

  onFinished(stream: Stream, isFree: boolean): void {
    this.#callCount--;
    if (isFree) this.#freeUnits -= unitsOf(stream);
    assert(this.pendingCount >= 0 && this.pendingCount <= this.#callCount, "a pending call is not over");
    assert(this.#freeUnits >= 0 && this.#freeUnits <= this.#chargedUnits, "each free call is charged once");
    this.#advanceQueues();
    this.#maybeDrained();
  }

  /** Gives the client time to read the session's last frames, because closing with unread input resets the connection. */
  onEnd(error: ConnectionError | null): void {
    (this.#drained ??= Promise.withResolvers()).resolve();
    if (error !== null)
      this.context.warnings.warn("closed a connection after invalid or excessive HTTP/2 frames", {
        code: "grpc-connection-closed",
        from: this.socket.remoteAddress ?? "",
        reason: error.message,
      });
    if (this.socket.destroyed) return;
    this.#isPaused = false;
    this.socket.resume().end();
    this.#await("close", this.socket.writableLength === 0 ? LINGER_MS : FLUSH_MAX_MS);
  }

  schedule(task: Task): void {
    this.#tasks.push(task);
    this.#enqueue();
  }

  #reject(stream: Stream, isGrpc: boolean, response: HttpResponse): void {
    if (!isGrpc) return endWith(stream, response);
    const counts = this.metrics.byMethod.get(stream.headers.get(":path") ?? "");
    counts?.finish(codeIn(response.headers), counts.start());
    stream.end(headerBlockOf(response.headers));
  }

  /** Starts the calls for which there is memory again, and widens the streams once a quarter of the input is gone. */
  #advanceQueues(): void {
    this.uploads.advance();
    if (this.#hasWaitingCalls) this.#hasWaitingCalls = this.calls.advance();
    if (this.#session.isNarrow && !isInputShort(0.75)) this.#session.setNarrow(false);
  }

  #awaitProgress(): void {
    this.#checkedBytes = this.socket.bytesRead;
    this.context.deadlines.set(this.#stallCheck, NARROW_STALL_MS);
  }

  /** Resolves a stall, and widens the streams if other connections have made space. */
  #checkStall(): void {
    const session = this.#session;
    if (!session.isNarrow) return;
    const isStalled =
      !session.hasInput &&
      this.socket.bytesRead - this.#checkedBytes < BODY_STEP_BYTES &&
      [...session.streams].some(
        ([, { listener }]) => listener instanceof StreamExchange && listener.input.isDue,
      );
    if (isStalled) resolveStall();
    this.#advanceQueues();
    if (session.isNarrow) this.#awaitProgress();
  }

  /** Queues the connection if it has work, and pauses the socket while input waits. */
  #enqueue(): void {
    if (this.#isPaused !== this.#session.hasInput) {
      this.#isPaused = !this.#isPaused;
      if (this.#isPaused) this.socket.pause();
      else this.socket.resume();
    }
    if (this.#isQueued || (this.#tasks.isEmpty && !this.#session.canParse)) return;
    this.#isQueued = true;
    this.context.requestScheduler.enqueue(this.#step, this.isNew);
  }

  /** Runs one task, or else parses more input. A connection thus gets the same share with any number of streams. */
  readonly #step = (): void => {
    const task = this.#tasks.take();
    if (task === undefined) this.#parse();
    else task();
    this.#isQueued = false;
    this.#enqueue();
  };

  #parse(): void {
    this.#session.parse();
    const opened = this.#opened;
    const received = this.#received;
    if (opened.length > 0) this.#opened = [];
    if (received.length > 0) this.#received = [];
    for (let at = 0; at < opened.length; at++) {
      const exchange = opened[at]!;
      // The slice's permission to run covers its first call.
      if (at === 0 || exchange.destroyed || (!this.#isQueued && this.context.requestScheduler.mayServe()))
        exchange.serve();
      else this.schedule(() => exchange.serve());
    }
    for (const input of received) input.settle();
    this.#advanceQueues();
    this.#maybeDrained();
  }

  #maybeDrained(): void {
    if (this.pendingCount === 0 && this.#session.isDrainAcknowledged) this.#drained?.resolve();
  }

  /** The charge never falls, because an update searches the open connections. */
  #chargeFreeCall(stream: Stream): void {
    const addedUnits = (this.#freeUnits += unitsOf(stream)) - this.#chargedUnits;
    if (addedUnits <= 0) return;
    this.#chargedUnits = this.#freeUnits;
    this.context.limit?.charge(this.socket, {
      residentBytes: addedUnits * STREAM_COST.residentBytes,
      heapBytes: addedUnits * STREAM_COST.heapBytes,
    });
  }

  #ping(awaited: "reply" | "flush", limitMs: number): void {
    this.#await(awaited, limitMs);
    this.#pingPayload = randomBytes(8); // a client cannot reply without reading it
    this.writer.frame(FrameType.Ping, 0, 0, this.#pingPayload);
  }

  #await(awaited: "ping" | "reply" | "flush" | "close", limitMs: number): void {
    this.#awaited = awaited;
    this.context.deadlines.set(this, limitMs);
  }
}

/** Returns the response to a plain request that must not reach the handler, or null. */
function earlyResponse({ headers }: Stream): Omit<HttpResponse, "body"> | null {
  if (headers.sizeBytes > HEAD_SIZE_MAX_BYTES) return { status: 431, headers: [] };
  if (headers.get(":path") === "*" && headers.get(":method") === "OPTIONS") return SERVER_OPTIONS;
  const expectation = headers.get("expect")?.toLowerCase() ?? "100-continue";
  return expectation === "100-continue" ? null : EXPECTATION_FAILED;
}

/** Responds without a body, which could wait for the client's window and keep the stream open. */
function endWith(stream: Stream, { status, headers }: Omit<HttpResponse, "body">): void {
  stream.end(plainBlockOf({ status, headers, body: null }));
}

function unitsOf({ headers }: Stream): number {
  return 1 + Math.ceil(Math.max(0, headers.sizeBytes - FREE_METADATA_BYTES) / STREAM_COST.heapBytes);
}
