// Sends a client's many watch streams over shared HTTP/2 connections. Each remains a request of its own, with its own
// permissions, position and backpressure.
//
// Only watches use HTTP/2, and only if a client has many, because etcd and many proxies do not offer it.

import { once } from "node:events";
import { connect, constants } from "node:http2";
import type { ClientHttp2Session, SecureClientSessionOptions } from "node:http2";
import type { Cancellation, OutgoingRequest } from "../sender.ts";
import { connectionError } from "../transport.ts";
import type { TransportResponse } from "../transport.ts";

/** The streams of one connection, unless the server allows fewer. */
const STREAMS_PER_CONNECTION = 1_000;
/** How long an endpoint may take to confirm HTTP/2. A busy one must not be mistaken for one without it. */
const HANDSHAKE_TIMEOUT_MS = 8_000;
/** How long streams use HTTP/1.1 after an endpoint has failed to confirm HTTP/2. */
const UNSUPPORTED_MS = 60_000;
/** A stream sends an event every 5 s. A connection that is silent for this long may be dead, and gets no new stream. */
const SILENCE_MS = 10_000;

interface Connection {
  readonly endpoint: string;
  readonly session: ClientHttp2Session;
  /** Resolves with whether the endpoint speaks HTTP/2. */
  readonly isUsable: Promise<boolean>;
  /** The streams that are open or wait for the handshake. The connection closes at 0. */
  streamCount: number;
  streamLimit: number;
  receivedAtMs: number;
}

/** The HTTP/2 connections of one transport. */
export class SharedStreams {
  readonly #options: SecureClientSessionOptions;
  readonly #connections = new Set<Connection>();
  readonly #unsupportedUntilMs = new Map<string, number>();

  constructor(options: SecureClientSessionOptions) {
    this.#options = options;
  }

  /** Sends a GET. Returns null, without having sent it, if the caller must use HTTP/1.1. */
  async send(request: OutgoingRequest, cancellation: Cancellation): Promise<TransportResponse | null> {
    const { endpoint } = request;
    const { signal } = cancellation;
    for (;;) {
      if (performance.now() < (this.#unsupportedUntilMs.get(endpoint) ?? 0)) return null;
      const connection = this.#find(endpoint) ?? this.#connect(endpoint);
      const position = ++connection.streamCount;
      const cancelled = signal.aborted ? false : once(signal, "abort").then(() => false);
      const isUsable = await Promise.race([cancelled, connection.isUsable]);
      if (isUsable && position <= connection.streamLimit && isOpen(connection))
        return this.#request(connection, request, signal);
      this.#leave(connection);
      signal.throwIfAborted();
      if (!isUsable || connection.streamLimit === 0 || !isOpen(connection)) return null;
    }
  }

  /** Closes all connections. */
  close(): void {
    for (const { session } of this.#connections) session.destroy();
  }

  #find(endpoint: string): Connection | undefined {
    const isAvailable = (connection: Connection): boolean =>
      connection.endpoint === endpoint &&
      isOpen(connection) &&
      connection.streamCount < connection.streamLimit &&
      performance.now() - connection.receivedAtMs < SILENCE_MS;
    return this.#connections.values().find(isAvailable);
  }

  #connect(endpoint: string): Connection {
    const session = connect(endpoint, { ...this.#options, settings: { enablePush: false } });
    const handshake = Promise.withResolvers<boolean>();
    const connection: Connection = {
      endpoint,
      session,
      isUsable: handshake.promise,
      streamCount: 0,
      streamLimit: STREAMS_PER_CONNECTION,
      receivedAtMs: performance.now(),
    };
    let mayBeUnsupported = true;
    const timer = setTimeout(() => session.destroy(), HANDSHAKE_TIMEOUT_MS);
    session.on("remoteSettings", ({ maxConcurrentStreams = Infinity }) => {
      clearTimeout(timer);
      mayBeUnsupported = false;
      connection.streamLimit = Math.min(maxConcurrentStreams, STREAMS_PER_CONNECTION);
      handshake.resolve(true);
    });
    // An open stream reports the error itself. Before the handshake, the request over HTTP/1.1 does.
    session.on("error", (error) => {
      if (connectionError(error).code === "E_UNREACHABLE") mayBeUnsupported = false;
    });
    session.on("close", () => {
      clearTimeout(timer);
      this.#connections.delete(connection);
      if (mayBeUnsupported && connection.streamCount > 0)
        this.#unsupportedUntilMs.set(endpoint, performance.now() + UNSUPPORTED_MS);
      handshake.resolve(false);
    });
    this.#connections.add(connection);
    return connection;
  }

  #request(
    connection: Connection,
    { path, headers, onSending }: OutgoingRequest,
    signal: AbortSignal,
  ): Promise<TransportResponse> {
    return new Promise((resolve, reject) => {
      onSending?.();
      const stream = connection.session.request({ ...headers, ":path": path }, { signal });
      stream.on("error", reject);
      stream.on("close", () => {
        this.#leave(connection);
        reject(new Error("the connection closed before the response"));
      });
      stream.on("response", (head) => {
        connection.receivedAtMs = performance.now();
        const header = (name: string): string | null => [head[name]].flat()[0] ?? null;
        const status = Number(head[constants.HTTP2_HEADER_STATUS]);
        resolve({ status, header, body: recordArrivals(stream, connection) });
      });
    });
  }

  #leave(connection: Connection): void {
    if (--connection.streamCount === 0) connection.session.destroy();
  }
}

function isOpen({ session }: Connection): boolean {
  return !session.closed && !session.destroyed;
}

async function* recordArrivals(
  chunks: AsyncIterable<Uint8Array>,
  connection: Connection,
): AsyncGenerator<Uint8Array, void, void> {
  for await (const chunk of chunks) {
    connection.receivedAtMs = performance.now();
    yield chunk;
  }
}
