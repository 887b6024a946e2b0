// The kv engine's HttpRequest. Headers, body, signal and remote address are computed lazily.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { ListenerClosingError } from "@kv/rafthttp/http";
import type { HttpBodyError, HttpHeaders, HttpRequest } from "@kv/rafthttp/http";
import { failIfDisconnected, rejectIfDisconnected } from "../abort-check.ts";
import { remoteOf } from "../remote.ts";
import type { BodyReader } from "./request-body.ts";
import type { RequestHead } from "./request-head.ts";
import type { Target } from "../target.ts";

/** A request parsed by the kv engine. */
export class KvRequest implements HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly rawPath: string;
  readonly query: string;
  readonly #head: RequestHead;
  readonly #body: BodyReader;
  readonly #socket: Socket;
  #controller: AbortController | null = null;
  #abortReason: HttpBodyError | null = null;

  constructor(head: RequestHead, target: Target, body: BodyReader, socket: Socket) {
    this.method = head.method;
    this.path = target.path;
    this.rawPath = target.rawPath;
    this.query = target.query;
    this.#head = head;
    this.#body = body;
    this.#socket = socket;
  }

  header(name: string): string | undefined {
    return this.#head.field(name);
  }

  /** The connection, for `ReaderBudget`. */
  get socket(): Socket {
    return this.#socket;
  }

  get headers(): HttpHeaders {
    return this.#head.fields();
  }

  body(limit: number): Uint8Array | Promise<Uint8Array> {
    return this.#ifWanted(this.#body.read(limit));
  }

  latin1(limit: number): string | Promise<string> {
    return this.#ifWanted(this.#body.readLatin1(limit));
  }

  get chunks(): AsyncIterable<Uint8Array> {
    const chunks = this.#body.chunks();
    return this.#body.isHeld
      ? failIfDisconnected(chunks, () => this.#socket.readableEnded || this.#socket.destroyed)
      : chunks;
  }

  get remote(): HttpRequest["remote"] {
    return remoteOf(this.#socket);
  }

  get isSecure(): boolean {
    return this.#socket instanceof TLSSocket;
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#abortReason !== null) this.#controller.abort(this.#abortReason);
    }
    return this.#controller.signal;
  }

  /**
   * Aborts the signal on a disconnect or listener shutdown. Must not be called after the response is
   * complete.
   */
  abort(reason: HttpBodyError): void {
    // A disconnect during shutdown replaces the shutdown as the reason, because it is more specific.
    if (this.#abortReason === null || this.#abortReason instanceof ListenerClosingError)
      this.#abortReason = reason;
    this.#controller?.abort(reason);
  }

  #ifWanted<T>(body: T | Promise<T>): T | Promise<T> {
    if (!this.#body.isHeld) return body;
    return rejectIfDisconnected(body, () => this.#socket.readableEnded || this.#socket.destroyed);
  }
}
