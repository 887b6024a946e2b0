// The kv engine: a strict HTTP/1.1 server on raw sockets that uses half the CPU time of node:http. Request
// handling is in kv-connection.ts.

import { createServer as createTcpServer, type Server, type Socket } from "node:net";
import { createServer as createTlsServer, type TlsOptions } from "node:tls";
import { systemClock, type Clock } from "@kv/rafthttp";
import { WarningLimiter } from "@kv/rafthttp/internal";
import { ChurnMap } from "../../runtime/churn-map.ts";
import { withLoopbackHosts } from "../host-check.ts";
import { RequestScheduler } from "../request-scheduler.ts";
import { withTlsDefaults } from "../tls-options.ts";
import { bind, type Shutdown } from "../bind.ts";
import { GOAWAY_GRACE_MS } from "../limits.ts";
import { Deadlines } from "./deadlines.ts";
import { WriteBatcher } from "./write-batcher.ts";
import type { Engine, Listener, ListenOptions } from "../engine.ts";
import type { Http2Transport } from "./http2-preface.ts";
import { KvConnection, type ConnectionContext } from "./kv-connection.ts";

type Timers = Pick<Clock, "now" | "after">;

const SOCKET_OPTIONS = {
  allowHalfOpen: true, // a client may half-close after its last request and still read the responses
  noDelay: true,
};

/** The protocols in the usual order of preference. gRPC clients offer only `h2`, so all others stay on HTTP/1. */
const PROTOCOLS = ["http/1.1", "http/1.0", "h2"];

/** Opens a listener with the kv engine. Uses TLS if `options.tls` is set. */
export const listenKv: Engine<Required<Listener>> = kvEngineWith(systemClock);

/** Returns the kv engine with a custom clock for its timeouts. */
export function kvEngineWith(clock: Timers): Engine<Required<Listener>> {
  return async (handler, options) => {
    const server =
      options.tls === null
        ? createTcpServer(SOCKET_OPTIONS)
        : createTlsServer({
            ...withTlsDefaults(options.tls),
            ...(options.http2 && alpnOptions(options.http2)),
            ...SOCKET_OPTIONS,
            allowHalfOpen: false,
          });
    const requestScheduler = new RequestScheduler();
    requestScheduler.attach(server);
    const context: ConnectionContext = {
      handler: withLoopbackHosts(handler, server, options),
      logger: options.logger,
      warnings: new WarningLimiter(options.logger, systemClock),
      deadlines: new Deadlines(clock),
      batcher: new WriteBatcher(),
      requestScheduler,
      http2: options.http2,
      limit: options.limit,
      holdsHttp2: options.http2?.ready !== undefined,
      isLeaving: false,
      isClosing: false,
    };
    return bind(server, options, new KvConnections(server, context, clock, options));
  };
}

/** Chooses the protocol in each handshake. Node rejects a client that offers none of `PROTOCOLS`. */
function alpnOptions({ isPreferred }: Http2Transport): TlsOptions {
  if (isPreferred === undefined) return { ALPNProtocols: PROTOCOLS };
  return {
    ALPNCallback: ({ protocols }) =>
      (isPreferred() ? ["h2", ...PROTOCOLS] : PROTOCOLS).find((name) => protocols.includes(name)),
  };
}

/** The open connections of one listener. */
class KvConnections implements Shutdown {
  readonly #context: ConnectionContext;
  readonly #clock: Timers;
  /** The TCP sockets of a TLS listener, including those that are still in the handshake. */
  readonly #sockets = new ChurnMap<Socket, Socket>();
  readonly #connections = new ChurnMap<Socket, KvConnection>();
  #onEmpty: (() => void) | null = null;

  constructor(server: Server, context: ConnectionContext, clock: Timers, { tls }: ListenOptions) {
    this.#context = context;
    this.#clock = clock;
    void context.http2?.ready?.then(() => this.#resumeHandshakes());
    if (tls === null) {
      server.on("connection", (socket: Socket) => this.#accept(socket));
      return;
    }
    server.on("connection", (socket: Socket) => this.#track(socket));
    server.on("secureConnection", (socket: Socket) => {
      // Allow half-open only after the handshake. Otherwise a client that rejects the certificate and
      // disconnects would hold a file descriptor until the handshake timeout, and peers dial ten
      // times per second.
      socket.allowHalfOpen = SOCKET_OPTIONS.allowHalfOpen;
      this.#accept(socket);
    });
  }

  /** An HTTP/2 client needs a round trip to learn of the stop, so its calls are served even if `limitMs` is 0. */
  async drain(limitMs: number): Promise<void> {
    this.#context.isLeaving = true;
    const calls = Promise.all(Array.from(this.#connections, ([, connection]) => connection.drain()));
    await Promise.all([this.#untilEmpty(limitMs), this.#within(GOAWAY_GRACE_MS, calls)]);
  }

  async close(graceMs: number): Promise<void> {
    this.#context.isLeaving = true;
    this.#context.isClosing = true;
    this.#context.requestScheduler.close();
    for (const [, connection] of this.#connections) connection.close();
    await this.#untilEmpty(graceMs);
    for (const [, connection] of this.#connections) connection.destroy();
    for (const [socket] of this.#sockets) socket.destroy();
    this.#context.deadlines.close();
  }

  #resumeHandshakes(): void {
    this.#context.holdsHttp2 = false;
    for (const [, connection] of this.#connections) connection.resumeHandshake();
  }

  #track(socket: Socket): void {
    this.#sockets.set(socket, socket);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      if (this.#isEmpty) this.#onEmpty?.();
    });
  }

  #accept(socket: Socket): void {
    const connection = new KvConnection(socket, this.#context);
    this.#connections.set(socket, connection);
    this.#context.limit?.attach(socket, connection);
    socket.on("close", () => {
      this.#connections.delete(socket);
      if (this.#isEmpty) this.#onEmpty?.();
    });
  }

  /** A drain also waits for TLS handshakes, because a client sends its request together with its last message. */
  get #isEmpty(): boolean {
    return this.#connections.size === 0 && (this.#context.isClosing || this.#sockets.size === 0);
  }

  /** Resolves when the last connection has closed, or after `limitMs`. */
  async #untilEmpty(limitMs: number): Promise<void> {
    if (!this.#isEmpty)
      await this.#within(limitMs, new Promise<void>((resolve) => (this.#onEmpty = resolve)));
  }

  /** Resolves with `work`, or after `limitMs`. */
  async #within(limitMs: number, work: Promise<unknown>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#clock.after(limitMs, resolve);
    await Promise.race([work, promise]);
    cancel();
  }
}
