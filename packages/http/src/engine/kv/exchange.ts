// Per-request state: how to frame the response, and the body source while it streams.

import { HttpBodyError, ListenerClosingError } from "@kv/rafthttp/http";
import type { ResponseFormat } from "./response-writer.ts";
import type { KvRequest } from "./kv-request.ts";
import type { RequestHead } from "./request-head.ts";
import { stopSource, type StreamBody } from "../response-body.ts";

type Source = AsyncIterator<Uint8Array | string>;

/** One request and its pending response. */
export class Exchange implements ResponseFormat {
  readonly request: KvRequest;
  readonly head: RequestHead;
  readonly isHead: boolean;
  readonly isHttp10: boolean;
  isKeepAlive: boolean;
  #source: Source | null = null;

  constructor(request: KvRequest, head: RequestHead) {
    this.request = request;
    this.head = head;
    this.isHead = head.method === "HEAD";
    this.isHttp10 = head.isHttp10;
    this.isKeepAlive = head.isKeepAlive;
  }

  /** Whether the response is a stream, which ends only when its source ends or the client disconnects. */
  get isStreaming(): boolean {
    return this.#source !== null;
  }

  /** Opens the source of a streaming response. */
  open(body: StreamBody): Source {
    this.#source = body[Symbol.asyncIterator]();
    return this.#source;
  }

  /** Aborts the request and stops the source, if any. */
  abort(reason: string): void {
    this.request.abort(new HttpBodyError("aborted", reason));
    this.stop();
  }

  /** Signals that the listener is closing. A pending response is still sent, but a stream is stopped. */
  close(): void {
    this.request.abort(new ListenerClosingError());
    this.stop();
  }

  /** Stops the source, if any. */
  stop(): void {
    if (this.#source !== null) stopSource(this.#source);
  }
}
