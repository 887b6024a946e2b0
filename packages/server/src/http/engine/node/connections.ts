// The open connections of a listener, and how they end when it closes: streams in the middle of their
// bodies, the others when their answers are out. Idle ones are ended by
// node:http itself.

import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { HttpBodyError, ListenerClosingError } from "@kv/rafthttp/http";

interface Connection {
  /** Answers that were promised and are not written yet. */
  pendingCount: number;
  /** Bodies that end only when their source or their reader does. */
  streamCount: number;
  /** Told when the client is gone. Kept here and not on the socket or the response: of pipelined
   * requests node:http tells only the first. */
  readonly listeners: Set<() => void>;
}

/** All connections of one listener. Answers that are given at once pass without being counted. */
export class Connections {
  readonly #connections = new Map<Socket, Connection>();
  readonly #controllers = new Set<AbortController>();
  #isLeaving = false;
  #isClosing = false;
  #onEmpty: (() => void) | null = null;

  /** True from `drain` or `close` on: answers then say that their connection ends. */
  get isLeaving(): boolean {
    return this.#isLeaving;
  }

  add(socket: Socket): void {
    const connection: Connection = { pendingCount: 0, streamCount: 0, listeners: new Set() };
    this.#connections.set(socket, connection);
    socket.once("close", () => {
      this.#connections.delete(socket);
      for (const listener of connection.listeners) listener();
      if (this.#connections.size === 0) this.#onEmpty?.();
    });
  }

  /** Whether an answer is on its way, so that nothing else may be written. */
  isBusy(socket: Socket): boolean {
    const connection = this.#connections.get(socket);
    return connection !== undefined && connection.pendingCount + connection.streamCount > 0;
  }

  beginAnswer(socket: Socket): void {
    const connection = this.#connections.get(socket);
    if (connection !== undefined) connection.pendingCount++;
  }

  endAnswer(socket: Socket): void {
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

  /** Calls `listener` when the client goes away; at once if it is gone already. */
  onGone(socket: Socket, listener: () => void): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) listener();
    else connection.listeners.add(listener);
  }

  offGone(socket: Socket, listener: () => void): void {
    this.#connections.get(socket)?.listeners.delete(listener);
  }

  /**
   * A signal that is aborted when the client goes away before its answer is complete, when somebody else has answered
   * it, or at `close`.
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
    const onAnswered = (): void => {
      this.#controllers.delete(controller);
      this.offGone(socket, onGone);
      if (!request.isHandled) onGone();
    };
    if (outgoing.writableEnded) onAnswered();
    else outgoing.once("finish", onAnswered);
    if (this.#isClosing) abortForClose(controller);
    return controller.signal;
  }

  /** Ends each connection with its next answer; resolves when the last one is gone, or after `limitMs`. */
  drain(limitMs: number): Promise<void> {
    this.#isLeaving = true;
    return this.#untilEmpty(limitMs);
  }

  /** Cuts bodies without an end, now and from now on. Each connection ends with its next answer. */
  endStreams(): void {
    this.#isLeaving = true;
    this.#isClosing = true;
    for (const [socket, connection] of this.#connections) {
      if (connection.streamCount > 0) socket.destroy();
    }
    for (const controller of this.#controllers) abortForClose(controller);
  }

  /** Ends all connections that are not idle, with their answers or after `graceMs`. Called once. */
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

function abortForClose(controller: AbortController): void {
  controller.abort(new ListenerClosingError());
}
