// The HttpRequest of an HTTP/2 stream. Hot path.

import type { IncomingHttpHeaders } from "node:http2";
import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { HttpHeaders, HttpRequest } from "@kv/rafthttp/http";
import type { ReaderOutput } from "../response-body.ts";
import { Upload } from "../upload.ts";
import { BUDGETED_BODY_BYTES } from "../limits.ts";
import { remoteOf } from "../remote.ts";
import type { Target } from "../target.ts";
import type { StreamInput } from "./stream-input.ts";

/** The stream of a request. */
interface RequestStream extends ReaderOutput {
  readonly input: StreamInput;
  readonly signal: AbortSignal;
}

/** A gRPC call, as handlers and middleware see it. */
export class StreamRequest implements HttpRequest {
  readonly method: string = "POST";
  readonly path: string;
  readonly rawPath: string;
  readonly query: string;
  readonly remote: HttpRequest["remote"];
  /** The connection, which other streams share. */
  readonly socket: Socket;
  /** What `ReaderBudget` samples and drops, in place of the connection. */
  readonly output: RequestStream;
  readonly #fields: IncomingHttpHeaders;
  #releaseUpload: (() => void) | null = null;

  constructor(fields: IncomingHttpHeaders, target: Target, socket: Socket, stream: RequestStream) {
    this.path = target.path;
    this.rawPath = target.rawPath;
    this.query = target.query;
    this.remote = remoteOf(socket);
    this.socket = socket;
    this.output = stream;
    this.#fields = fields;
  }

  header(name: string): string | undefined {
    const value = name === "host" ? (this.#fields[":authority"] ?? this.#fields.host) : this.#fields[name];
    return Array.isArray(value) ? value[0] : value;
  }

  get headers(): HttpHeaders {
    const names = Object.keys(this.#fields).filter((name) => !name.startsWith(":"));
    return names.map((name) => [name, this.header(name) ?? ""]);
  }

  /** Reads the body within the upload budget. gRPC declares no length, so a handler cannot tell that it is large. */
  body(limit: number): Promise<Uint8Array> {
    const whole = this.output.input.takeWhole(Math.min(limit, BUDGETED_BODY_BYTES));
    if (whole !== null) return Promise.resolve(whole);
    const upload = new Upload(this, limit);
    const body = upload.bytesOf(this.output.input.chunks(true));
    const release = (): void => upload.release();
    this.#releaseUpload = () => void body.then(release, release); // it may still be waiting for the budget
    return body;
  }

  async latin1(limit: number): Promise<string> {
    return Buffer.from(await this.body(limit)).toString("latin1");
  }

  get chunks(): AsyncIterable<Uint8Array> {
    return this.output.input.chunks(false);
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

/** Reports whether a request came over HTTP/2, which carries only gRPC. */
export function isGrpcCall(request: HttpRequest): request is StreamRequest {
  return request instanceof StreamRequest;
}
