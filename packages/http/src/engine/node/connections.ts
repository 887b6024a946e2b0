// Tracks the open connections of a listener for graceful shutdown. Streams are aborted, and other connections
// close after their responses. node:http closes idle connections itself.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { HttpBodyError, ListenerClosingError } from "@kv/rafthttp/http";
import type { Activity, ConnectionState } from "../connection-evictor.ts";

interface Connection extends ConnectionState {
  isNew: boolean;
  usedAtMs: number;
  /** The method of the latest request. */
  method: string | undefined;
  /** Number of asynchronous responses not yet written. */
  pendingCount: number;
  /** Number of streaming responses. */
  streamCount: number;
  /**
   * Called when the client disconnects. They are kept here because node:http notifies only the first of
   * several pipelined requests.
   */
  readonly listeners: Set<() => void>;
}

/** The connections of one listener. Synchronous responses are not counted. */
export class Connections {
  /** Set by `drain` and `close`. Responses then carry `Connection: close`. */
  isLeaving = false;
  readonly #connections = new Map<Socket, Connection>();
  readonly #controllers = new Set<AbortController>();
  #isClosing = false;
  #onEmpty: (() => void) | null = null;

  add(socket: Socket): ConnectionState {
    const connection: Connection = {
      isNew: true,
      usedAtMs: performance.now(),
      method: undefined,
      pendingCount: 0,
      streamCount: 0,
      listeners: new Set(),
      get activity(): Activity {
        if (this.pendingCount + this.streamCount > 0) return this.method === "GET" ? "reading" : "busy";
        return this.method === undefined ? "unused" : "idle";
      },
    };
    this.#connections.set(socket, connection);
    socket.once("close", () => {
      this.#connections.delete(socket);
      for (const listener of connection.listeners) listener();
      if (this.#connections.size === 0) this.#onEmpty?.();
    });
    return connection;
  }

  beginRequest({ socket, method }: IncomingMessage, isQueued = false): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) return;
    connection.isNew &&= isQueued;
    connection.method = method;
    connection.usedAtMs = performance.now();
  }

  /** Whether a response is pending, in which case nothing else may be written to the socket. */
  isBusy(socket: Socket): boolean {
    const connection = this.#connections.get(socket);
    return connection !== undefined && connection.pendingCount + connection.streamCount > 0;
  }

  beginResponse(socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection !== undefined) connection.pendingCount++;
  }

  endResponse(socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection !== undefined) connection.pendingCount--;
  }

  beginStream(socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) return;
    connection.streamCount++;
    if (this.#isClosing) socket.destroy();
  }

  endStream(socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection !== undefined) connection.streamCount--;
  }

  /** Calls `listener` when the client disconnects, or immediately if it already has. */
  onGone(socket: Socket, listener: () => void): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) listener();
    else connection.listeners.add(listener);
  }

  offGone(socket: Socket, listener: () => void): void {
    this.#connections.get(socket)?.listeners.delete(listener);
  }

  /**
   * Returns a signal that aborts if the client disconnects before the response is complete, if the host
   * application responds first, or on `close`.
   */
  signalOf(outgoing: ServerResponse, request: { readonly isHandled: boolean }): AbortSignal {
    const socket = outgoing.req.socket;
    const controller = new AbortController();
    const onGone = (): void => {
      this.#controllers.delete(controller);
      controller.abort(new HttpBodyError("aborted", "client went away"));
    };
    this.#controllers.add(controller);
    this.onGone(socket, onGone);
    const onResponded = (): void => {
      this.#controllers.delete(controller);
      this.offGone(socket, onGone);
      if (!request.isHandled) onGone();
    };
    if (outgoing.writableEnded) onResponded();
    else outgoing.once("finish", onResponded);
    if (this.#isClosing) controller.abort(new ListenerClosingError());
    return controller.signal;
  }

  /** Closes each connection after its next response. Resolves when none is left, or after `limitMs`. */
  drain(limitMs: number): Promise<void> {
    this.isLeaving = true;
    return this.#untilEmpty(limitMs);
  }

  /** Aborts current and future streams. Other connections close after their next response. */
  endStreams(): void {
    this.isLeaving = true;
    this.#isClosing = true;
    for (const [socket, connection] of this.#connections) {
      if (connection.streamCount > 0) socket.destroy();
    }
    for (const controller of this.#controllers) controller.abort(new ListenerClosingError());
  }

  /** Closes all busy connections after their responses, or after `graceMs`. Must be called only once. */
  async close(graceMs: number): Promise<void> {
    this.endStreams();
    await this.#untilEmpty(graceMs);
    for (const socket of this.#connections.keys()) socket.destroy();
  }

  async #untilEmpty(limitMs: number): Promise<void> {
    if (this.#connections.size === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#onEmpty = resolve;
    const limit = setTimeout(resolve, limitMs);
    await promise;
    clearTimeout(limit);
  }
}
