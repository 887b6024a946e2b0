// The HttpRequest of an HTTP/2 stream.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { HttpHeaders, HttpRequest } from "@kv/rafthttp/http";
import { joinLatin1 } from "../kv/body-text.ts";
import { bodyTooLarge } from "../limits.ts";
import type { ReaderOutput } from "../response-body.ts";
import { Upload } from "../upload.ts";
import { remoteOf } from "../remote.ts";
import type { Target } from "../target.ts";
import type { HeaderList } from "./protocol/header-list.ts";
import type { Stream } from "./protocol/stream.ts";
import type { StreamInput } from "./stream-input.ts";

/** The headers that HTTP/2 represents differently. */
const DERIVED_FIELDS = ["host", "cookie", "transfer-encoding"];

/** The stream of a request. */
interface RequestStream extends ReaderOutput {
  readonly isGrpc: boolean;
  /** The call's `grpc-timeout`, or Infinity if it has none. */
  readonly timeoutMs: number;
  readonly input: StreamInput;
  readonly signal: AbortSignal;
  /** Resolves when the scheduler has time for this connection. Await it before each expensive step. */
  scheduled(): Promise<void>;
}

/** A gRPC call or a plain request. Handlers and middleware see the headers that it would have in HTTP/1.1. */
export class StreamRequest implements HttpRequest {
  readonly method: string;
  readonly path: string;
  readonly rawPath: string;
  readonly query: string;
  readonly remote: HttpRequest["remote"];
  /** The connection, which other streams share. */
  readonly socket: Socket;
  /** What `ReaderBudget` samples and drops, in place of the connection. */
  readonly output: RequestStream;
  /** The client sends a large body only as memory becomes free, so the request may wait where another is rejected. */
  readonly isFlowControlled = true;
  readonly #fields: HeaderList;
  /** Whether a plain request has a body of unknown length. Handlers recognize that by `Transfer-Encoding`. */
  readonly #isChunked: boolean;
  #releaseUpload: (() => void) | null = null;

  constructor({ headers, isInputEnded }: Stream, target: Target, socket: Socket, stream: RequestStream) {
    this.method = stream.isGrpc ? "POST" : (headers.get(":method") ?? "");
    this.path = target.path;
    this.rawPath = target.rawPath;
    this.query = target.query;
    this.remote = remoteOf(socket);
    this.socket = socket;
    this.output = stream;
    this.#fields = headers;
    this.#isChunked = !stream.isGrpc && !isInputEnded && headers.get("content-length") === undefined;
  }

  header(name: string): string | undefined {
    if (name === "host") return this.#fields.get(":authority") || this.#fields.get(name);
    if (name === "transfer-encoding") return this.#isChunked ? "chunked" : undefined;
    if (name !== "cookie") return this.#fields.get(name);
    const cookies = this.#fields.fields.filter((field) => field.name === name);
    return cookies.length === 0 ? undefined : cookies.map(({ value }) => value).join("; ");
  }

  get headers(): HttpHeaders {
    const derived = DERIVED_FIELDS.flatMap((name) => {
      const value = this.header(name);
      return value === undefined ? [] : [{ name, value }];
    });
    const given = this.#fields.fields.filter(({ name }) => name[0] !== ":" && !DERIVED_FIELDS.includes(name));
    return [...derived, ...given].map(({ name, value }) => [name, value]);
  }

  body(limit: number): Uint8Array | Promise<Uint8Array> {
    return this.read(limit, (chunks) => (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)));
  }

  latin1(limit: number): string | Promise<string> {
    return this.read(limit, joinLatin1);
  }

  /**
   * Reads the body within the upload budget, and returns what `convert` makes of its chunks. gRPC declares no length, so a
   * handler cannot tell that the body is large.
   */
  read<T>(limit: number, convert: (chunks: readonly Uint8Array[]) => T | Promise<T>): T | Promise<T> {
    const { input } = this.output;
    const whole = input.takeWhole(limit);
    if (whole !== null) return convert([whole]);
    if (!this.output.isGrpc && Number(this.header("content-length")) > limit) throw bodyTooLarge(limit);
    const upload = new Upload(this, limit);
    // Empties the array, because the upload keeps its promise until the call is over.
    const body = upload.chunksOf(input.chunks(true)).then((chunks) => convert(chunks.splice(0)));
    const release = (): void => upload.release();
    this.#releaseUpload = () => void body.then(release, release); // it may still be waiting for the budget
    return body;
  }

  get chunks(): AsyncIterable<Uint8Array> {
    return this.output.input.chunks(!this.output.isGrpc);
  }

  get isSecure(): boolean {
    return this.socket instanceof TLSSocket;
  }

  get signal(): AbortSignal {
    return this.output.signal;
  }

  /** Releases the body's share of the upload budget, once the handler has returned or the call is over. */
  releaseBody(): void {
    this.#releaseUpload?.();
    this.#releaseUpload = null;
  }
}

/** Reports whether a request is a gRPC call. */
export function isGrpcCall(request: HttpRequest): request is StreamRequest {
  return request instanceof StreamRequest && request.output.isGrpc;
}
