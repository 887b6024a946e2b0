// HttpRequest on top of node:http. Most handlers need only the method, path and query, so the body, signal
// and remote address are computed lazily.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { HttpBodyError, type HttpHeaders, type HttpRequest } from "@kv/rafthttp/http";
import { bodyTooLarge } from "../limits.ts";
import type { Connections } from "./connections.ts";
import { failIfDisconnected, rejectIfDisconnected } from "../abort-check.ts";
import { remoteOf } from "../remote.ts";
import type { Target } from "../target.ts";

const NO_BYTES = new Uint8Array(0);

/** Wraps a node:http request. */
export class NodeRequest implements HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly rawPath: string;
  readonly query: string;
  /** The connection, for budgets and accounting. Node.js clears its own reference if a reader abandons the body. */
  readonly socket: Socket;
  /** Whether the handler has returned a response. */
  isHandled = false;
  /** Whether the client is still waiting for 100 Continue. */
  isContinueDue: boolean;
  readonly #incoming: IncomingMessage;
  readonly #outgoing: ServerResponse;
  readonly #connections: Connections;
  #signal: AbortSignal | null = null;

  constructor(
    incoming: IncomingMessage,
    outgoing: ServerResponse,
    target: Target,
    context: { readonly connections: Connections; readonly expectsContinue: boolean },
  ) {
    this.method = incoming.method ?? "";
    this.path = target.path;
    this.rawPath = target.rawPath;
    this.query = target.query;
    this.socket = incoming.socket;
    this.#incoming = incoming;
    this.#outgoing = outgoing;
    this.#connections = context.connections;
    this.isContinueDue = context.expectsContinue;
  }

  /** Returns the first value of a header. node:http joins repeated list-valued headers. */
  header(name: string): string | undefined {
    const value = this.#incoming.headers[name];
    return typeof value === "string" ? value : value?.[0];
  }

  get headers(): HttpHeaders {
    const { rawHeaders } = this.#incoming;
    return Array.from({ length: rawHeaders.length / 2 }, (_, i) => [
      rawHeaders[2 * i] ?? "",
      rawHeaders[2 * i + 1] ?? "",
    ]);
  }

  body(limit: number): Promise<Uint8Array> {
    if (!mayHaveBody(this.#incoming)) return Promise.resolve(NO_BYTES);
    const length = this.header("content-length");
    if (length !== undefined && Number(length) > limit) return Promise.reject(bodyTooLarge(limit));
    this.#sendContinue();
    const { readableLength, readableHighWaterMark, socket } = this.#incoming;
    const body = readAll(this.#incoming, limit);
    if (readableLength < readableHighWaterMark) return body;
    // Check regardless of the delay, because node:http never responds to a client that has half-closed.
    return rejectIfDisconnected(body, () => socket.writableEnded || socket.destroyed);
  }

  async latin1(limit: number): Promise<string> {
    const bytes = await this.body(limit);
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  }

  get chunks(): AsyncIterable<Uint8Array> {
    this.#sendContinue();
    const { readableLength, readableHighWaterMark, socket } = this.#incoming;
    const chunks = chunksOf(this.#incoming);
    if (readableLength < readableHighWaterMark) return chunks;
    return failIfDisconnected(chunks, () => socket.writableEnded || socket.destroyed);
  }

  get remote(): HttpRequest["remote"] {
    return remoteOf(this.socket);
  }

  get isSecure(): boolean {
    return this.socket instanceof TLSSocket;
  }

  get signal(): AbortSignal {
    this.#signal ??= this.#connections.signalOf(this.#outgoing, this);
    return this.#signal;
  }

  #sendContinue(): void {
    if (!this.isContinueDue) return;
    this.isContinueDue = false;
    this.#outgoing.writeContinue();
  }
}

/**
 * Reports whether a request can have a body. HTTP/2, which a host application may use, need not declare one.
 */
export function mayHaveBody({ headers, httpVersionMajor }: IncomingMessage): boolean {
  return (
    httpVersionMajor > 1 ||
    headers["content-length"] !== undefined ||
    headers["transfer-encoding"] !== undefined
  );
}

/** Reads the whole body. If it is too large, node:http discards the rest after the response. */
function readAll(incoming: IncomingMessage, limit: number): Promise<Uint8Array> {
  if (incoming.destroyed) return Promise.reject(clientGone()); // a destroyed stream emits no more events
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let size = 0;
    const settle = (): void => {
      incoming.off("data", onData).off("end", onEnd).off("close", onClose);
    };
    const onData = (chunk: Buffer): void => {
      size += chunk.length;
      if (size <= limit) {
        chunks.push(chunk);
        return;
      }
      settle();
      incoming.resume();
      reject(bodyTooLarge(limit));
    };
    const onEnd = (): void => {
      settle();
      const [first] = chunks;
      resolve(chunks.length === 1 && first !== undefined ? first : Buffer.concat(chunks, size));
    };
    const onClose = (): void => {
      settle();
      reject(clientGone());
    };
    incoming.on("data", onData).on("end", onEnd).on("close", onClose);
  });
}

async function* chunksOf(incoming: IncomingMessage): AsyncGenerator<Uint8Array> {
  try {
    for await (const part of incoming) yield part;
  } catch {
    throw clientGone();
  }
}

function clientGone(): HttpBodyError {
  return new HttpBodyError("aborted", "client went away inside the body");
}
