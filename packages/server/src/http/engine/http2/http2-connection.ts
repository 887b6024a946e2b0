// Serves gRPC on a connection of the kv engine, with node:http2. Hot path.
//
// The session does not own the socket. It reads from a pipe that this connection fills as admission allows, so that a
// flood of frames of any kind waits in the client's TCP buffer and not in this process.

import { performServerHandshake, type IncomingHttpHeaders } from "node:http2";
import type { ServerHttp2Session, ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { clientIdentity } from "../../../runtime/client-identity.ts";
import { TaskQueue, type Task } from "../../../scheduling/scheduler.ts";
import type { Activity } from "../connection-evictor.ts";
import type { Expiring } from "../kv/deadlines.ts";
import type { ConnectionContext } from "../kv/kv-connection.ts";
import type { Http2Server, Http2Transport } from "../kv/http2-preface.ts";
import { HEAD_TIME_MAX_MS, LINGER_MS } from "../limits.ts";
import { parseTarget } from "../target.ts";
import { GRPC_TYPE, GrpcCode, grpcFailure } from "./grpc-status.ts";
import * as limits from "./limits.ts";
import { SessionOutput } from "./session-output.ts";
import { respondOnly, StreamExchange, type StreamOwner } from "./stream-exchange.ts";

const SESSION_OPTIONS = {
  settings: { maxConcurrentStreams: limits.STREAMS_MAX, maxHeaderListSize: limits.METADATA_MAX_BYTES },
  maxSessionMemory: limits.SESSION_MEMORY_MB,
  // A client that cancels all its calls is no attacker. Node.js 20 ignores these, and sends GOAWAY after 1,000 resets.
  streamResetBurst: limits.STREAMS_MAX,
  streamResetRate: limits.STREAMS_MAX,
};

const NOT_GRPC = { status: 505, headers: [], body: null };
const TOO_MANY_STREAMS = grpcFailure(GrpcCode.ResourceExhausted, "etcdserver: too many requests");
/** etcd's Go client ends its watches permanently after RESOURCE_EXHAUSTED. After this, it tries the next member. */
const TOO_MANY_WATCH_STREAMS = grpcFailure(GrpcCode.Unavailable, "etcdserver: too many requests");
const METADATA_TOO_LARGE = grpcFailure(GrpcCode.ResourceExhausted, "request metadata is too large");
const NO_BYTES = Buffer.alloc(0);

/** The settings of every released gateway: no push, and a window of 8 MiB. */
const GATEWAY_SETTINGS = Buffer.from("000200000000000400800000", "hex");

/**
 * Returns the `http2` option of a listener. While `servesV3` returns false, a kv gateway cannot connect, because it
 * would take the handler's errors for etcd's and not try its next endpoint.
 */
export function grpcTransport(servesV3: () => boolean): Http2Transport {
  return {
    sessionBytes: limits.SESSION_BYTES,
    accepts: (settings) => !settings.equals(GATEWAY_SETTINGS) || servesV3(),
    open: (socket, context) => new Http2Connection(socket, context),
  };
}

class Http2Connection implements Http2Server, StreamOwner, Expiring {
  readonly socket: Socket;
  readonly context: ConnectionContext;
  isNew = true;
  readonly #output: SessionOutput;
  readonly #pipe: Duplex;
  readonly #session: ServerHttp2Session;
  readonly #exchanges = new Set<StreamExchange>();
  /** Calls that wait for admission, to start or to continue with more input. */
  readonly #tasks = new TaskQueue({ order: "fifo" });
  /** Input that waits for admission, or for the session to read. The socket is paused meanwhile. */
  #input: Buffer = NO_BYTES;
  #isQueued = false;
  #isPipeFull = false;
  /** Whether the connection is closed at its deadline. */
  #isOverdue = false;
  #isFlushDue = false;

  constructor(socket: Socket, context: ConnectionContext) {
    this.socket = socket;
    this.context = context;
    this.#output = new SessionOutput(socket);
    this.#pipe = new Duplex({
      readableHighWaterMark: limits.INPUT_SLICE_BYTES,
      read: () => {
        this.#isPipeFull = false;
        this.#enqueue();
      },
      writev: (chunks, done) => this.#output.write(chunks, done),
    });
    this.#session = performServerHandshake(this.#pipe, SESSION_OPTIONS);
    this.#session.setLocalWindowSize(limits.CONNECTION_WINDOW_BYTES);
    this.#session.on("stream", (stream, fields) => this.#onStream(stream, fields));
    this.#session.on("error", () => undefined); // a protocol error, which GOAWAY reports to the client
    this.#pipe.once("finish", () => this.#end()).once("close", () => this.#end());
    socket.once("close", () => {
      this.#input = NO_BYTES;
      this.#session.destroy();
      this.#pipe.destroy();
      context.deadlines.clear(this);
    });
  }

  get activity(): Activity {
    const [oldest] = this.#exchanges;
    if (oldest === undefined) return this.isNew ? "unused" : "idle";
    return oldest.isStreaming ? "reading" : "busy";
  }

  read(chunk: Buffer): void {
    if (this.socket.writableEnded) return;
    this.#input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
    if (!this.#isQueued && !this.#isPipeFull && this.context.admission.mayServe()) this.#feed();
    this.#enqueue();
  }

  drain(): void {
    this.#session.close();
  }

  close(): void {
    this.#session.close();
    for (const exchange of this.#exchanges) exchange.close();
  }

  /**
   * Pings a client that has sent input, and disconnects it if it does not reply. A client cannot reply in the middle of
   * a frame or of a request's headers, or without reading the output before the ping.
   */
  expire(): void {
    if (this.#isOverdue) this.socket.destroy();
    else this.#ping(HEAD_TIME_MAX_MS);
  }

  onDropped(): void {
    if (this.socket.writableLength === 0 || this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#ping(limits.FLUSH_MAX_MS);
  }

  /** Many concurrent calls share their writes anyway, and waiting would delay the trailers of earlier ones. */
  onSmallResponse(): void {
    if (this.#exchanges.size <= limits.FREE_STREAMS) this.#output.expectTrailers();
  }

  onFinished(exchange: StreamExchange): void {
    this.#exchanges.delete(exchange);
  }

  #ping(limitMs: number): void {
    this.#isOverdue = true;
    this.context.deadlines.set(this, limitMs);
    if (this.#session.destroyed) return;
    this.#session.ping((error) => {
      if (error !== null) return;
      this.#isOverdue = this.#isFlushDue = false;
      this.context.deadlines.clear(this);
    });
  }

  admit(task: Task): void {
    this.#tasks.push(task);
    this.#enqueue();
  }

  #enqueue(): void {
    if (this.#input.length > 0) this.socket.pause();
    if (this.#isQueued || (this.#tasks.isEmpty && (this.#input.length === 0 || this.#isPipeFull))) return;
    this.#isQueued = true;
    this.context.admission.enqueue(this.#step, this.isNew);
  }

  /** Runs one task, or else parses more input. A connection thus gets the same share with any number of streams. */
  readonly #step = (): void => {
    const task = this.#tasks.take();
    if (task === undefined) this.#feed();
    else task();
    this.#isQueued = false;
    this.#enqueue();
  };

  #feed(): void {
    if (this.#input.length === 0) return;
    const slice = this.#input.subarray(0, limits.INPUT_SLICE_BYTES);
    this.#input = slice.length === this.#input.length ? NO_BYTES : this.#input.subarray(slice.length);
    if (!this.context.deadlines.has(this)) this.context.deadlines.set(this, HEAD_TIME_MAX_MS);
    this.#isPipeFull = !this.#pipe.push(slice);
    if (this.#input.length === 0) this.socket.resume();
  }

  #onStream(stream: ServerHttp2Stream, fields: IncomingHttpHeaders): void {
    stream.on("error", () => undefined); // a reset; the close event that follows does the cleanup
    if (stream.closed || stream.destroyed) return;
    this.isNew = false;
    const target = parseTarget(fields[":path"] ?? "");
    const isGrpc = fields[":method"] === "POST" && fields["content-type"]?.startsWith(GRPC_TYPE) === true;
    if (target === null || !isGrpc) return respondOnly(stream, NOT_GRPC);
    let metadataBytes = 0;
    for (const name in fields) metadataBytes += name.length + String(fields[name]).length;
    // Node enforces the setting only after the client has acknowledged it.
    if (metadataBytes > limits.METADATA_MAX_BYTES) return respondOnly(stream, METADATA_TOO_LARGE);
    const costBytes = this.#exchanges.size < limits.FREE_STREAMS ? 0 : limits.STREAM_BYTES + metadataBytes;
    const caller = clientIdentity(this.socket);
    if (costBytes > 0 && !limits.streamBudget.allows(caller, costBytes)) {
      this.context.warnings.warn("rejected a gRPC call at the stream limit", {
        code: "grpc-streams-rejected",
        from: this.socket.remoteAddress ?? "",
      });
      const isWatch = fields[":path"] === "/etcdserverpb.Watch/Watch";
      return respondOnly(stream, isWatch ? TOO_MANY_WATCH_STREAMS : TOO_MANY_STREAMS);
    }
    const exchange = new StreamExchange(stream, { fields, target, costBytes }, this);
    this.#exchanges.add(exchange);
    this.admit(() => void exchange.serve());
  }

  /** Gives the client time to read the session's last frames, because closing with unread input resets the connection. */
  #end(): void {
    if (this.socket.destroyed || this.socket.writableEnded) return;
    this.#input = NO_BYTES;
    this.#output.flush();
    this.socket.resume().end();
    this.#isOverdue = true;
    this.context.deadlines.set(this, this.socket.writableLength === 0 ? LINGER_MS : limits.FLUSH_MAX_MS);
  }
}
