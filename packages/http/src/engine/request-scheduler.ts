// Schedules one listener's work: queues its TLS handshakes and requests while the scheduler has no time for
// them. Both engines use it.

import type { Server, Socket } from "node:net";
import { Server as TlsServer } from "node:tls";
import { scheduler, TaskQueue, type Task } from "../runtime/scheduler.ts";

/** How long a busy listener waits for a ClientHello before it leaves the connection to Node's handshake timeout. */
const CLIENT_HELLO_WAIT_MS = 10_000;

/** Bytes read from a connection whose handshake is queued before its socket is paused: one TLS record. */
const CLIENT_HELLO_MAX_BYTES = 16_384;

/** Queued requests that may hold a body. Each has buffered up to 128 KiB, which no budget has counted yet. */
const QUEUED_BODIES_MAX = 256;

/** The queues of one listener. They hold at most one task per connection. */
export class RequestScheduler {
  readonly #handshakes = new TaskQueue({ order: "both-ends" });
  readonly #firstRequests = new TaskQueue({ order: "both-ends" });
  readonly #laterRequests = new TaskQueue({ order: "fifo" });
  /** Connections whose TLS handshake has not started. */
  readonly #waitingSockets = new Set<Socket>();
  readonly #queuedBodies = new Set<object>();
  #isClosed = false;

  /** Starts to control `server`, which must not have `connection` listeners other than Node's own yet. */
  attach(server: Server): void {
    if (server instanceof TlsServer) this.#queueHandshakes(server);
    server.on("connection", () => scheduler.recordAccept());
    server.on("drop", () => scheduler.recordAccept());
  }

  /** Whether a request may be served immediately. If not, the caller must `enqueue` it. */
  mayServe(): boolean {
    return scheduler.mayRun() || this.#isClosed;
  }

  /** Calls `serve` when there is time for a request. The first request of a connection has its own queue. */
  enqueue(serve: Task, isFirstRequest: boolean): void {
    scheduler.enqueue(isFirstRequest ? this.#firstRequests : this.#laterRequests, serve);
  }

  /**
   * Whether a connection may stay queued with a body of `BUDGETED_BODY_BYTES` or more, until `releaseBody`. If not,
   * the caller must serve the request immediately, so that the upload budget counts or rejects it.
   */
  holdBody(connection: object): boolean {
    if (this.#queuedBodies.size < QUEUED_BODIES_MAX) this.#queuedBodies.add(connection);
    return this.#queuedBodies.has(connection);
  }

  releaseBody(connection: object): void {
    if (this.#queuedBodies.size > 0) this.#queuedBodies.delete(connection);
  }

  /** Serves the queued requests, so that a closing listener responds to them, and drops the queued handshakes. */
  close(): void {
    this.#isClosed = true;
    for (const socket of this.#waitingSockets) socket.destroy();
    for (const queue of [this.#firstRequests, this.#laterRequests]) while (!queue.isEmpty) queue.take()?.();
  }

  /** Delays Node's `connection` listener, which starts the handshake: that costs far more than an accept. */
  #queueHandshakes(server: TlsServer): void {
    const listeners = server.listeners("connection");
    server.removeAllListeners("connection");
    server.on("connection", (socket: Socket) => {
      const start = (): void => {
        for (const listener of listeners) listener.call(server, socket);
      };
      if (scheduler.mayRun()) start();
      else this.#queueHandshake(socket, start);
    });
  }

  /** Queues the handshake when its ClientHello arrives, so that the key exchange runs inside a timed slice. */
  #queueHandshake(socket: Socket, start: Task): void {
    const chunks: Buffer[] = [];
    let sizeBytes = 0;
    let isQueued = false;
    const destroy = (): void => void socket.destroy();
    const enqueue = (): void => {
      if (isQueued) return;
      isQueued = true;
      scheduler.enqueue(this.#handshakes, () => {
        if (socket.destroyed) return;
        forget();
        socket.off("data", onData).off("end", destroy).off("close", forget).pause();
        if (sizeBytes > 0) socket.unshift(Buffer.concat(chunks)); // the TLS socket reads buffered data first
        start();
      });
    };
    // Reading continues while the handshake waits, so that a client that disconnects costs no key exchange.
    const onData = (chunk: Buffer): void => {
      chunks.push(chunk);
      sizeBytes += chunk.length;
      if (sizeBytes >= CLIENT_HELLO_MAX_BYTES) socket.pause();
      enqueue();
    };
    const timer = setTimeout(enqueue, CLIENT_HELLO_WAIT_MS);
    const forget = (): void => {
      clearTimeout(timer);
      this.#waitingSockets.delete(socket);
    };
    this.#waitingSockets.add(socket);
    socket.on("data", onData).on("end", destroy).on("error", destroy).on("close", forget);
  }
}
