// The HttpRequest of an HTTP/2 stream. Hot path.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { HttpHeaders, HttpRequest } from "@kv/rafthttp/http";
import type { ReaderOutput } from "../response-body.ts";
import { Upload } from "../upload.ts";
import { remoteOf } from "../remote.ts";
import type { Target } from "../target.ts";
import type { HeaderList } from "./protocol/header-list.ts";
import type { StreamInput } from "./stream-input.ts";

/** The stream of a request. */
interface RequestStream extends ReaderOutput {
  readonly input: StreamInput;
  readonly signal: AbortSignal;
  /** Resolves when the scheduler has time for this connection. Await it before each expensive step. */
  admitted(): Promise<void>;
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
  readonly #fields: HeaderList;
  #releaseUpload: (() => void) | null = null;

  constructor(fields: HeaderList, target: Target, socket: Socket, stream: RequestStream) {
    this.path = target.path;
    this.rawPath = target.rawPath;
    this.query = target.query;
    this.remote = remoteOf(socket);
    this.socket = socket;
    this.output = stream;
    this.#fields = fields;
  }

  header(name: string): string | undefined {
    return (name === "host" ? this.#fields.get(":authority") : undefined) ?? this.#fields.get(name);
  }

  get headers(): HttpHeaders {
    return this.#fields.fields
      .filter(({ name }) => !name.startsWith(":"))
      .map(({ name, value }) => [name, value]);
  }

  /** Reads the body within the upload budget. gRPC declares no length, so a handler cannot tell that it is large. */
  body(limit: number): Uint8Array | Promise<Uint8Array> {
    const whole = this.output.input.takeWhole(limit);
    if (whole !== null) return whole;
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
