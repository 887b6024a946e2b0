// Serves one HTTP/2 stream: calls the handler, and writes its response with flow control. Hot path.

import { constants, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import { HttpBodyError, ListenerClosingError, type HttpHeaders, type HttpResponse } from "@kv/rafthttp/http";
import { clientIdentity } from "../../../runtime/client-identity.ts";
import { INTERNAL_ERROR } from "../error-pages.ts";
import type { Expiring } from "../kv/deadlines.ts";
import type { ConnectionContext } from "../kv/kv-connection.ts";
import { BODY_STEP_MS } from "../limits.ts";
import { discard, isStream, sizeOf, stopSource } from "../response-body.ts";
import type { Target } from "../target.ts";
import { fromHttpError, GrpcCode, statusFields } from "./grpc-status.ts";
import { FREE_RESPONSE_BYTES, OUTPUT_CHUNK_BYTES, streamBudget } from "./limits.ts";
import { StreamInput } from "./stream-input.ts";
import { StreamRequest } from "./stream-request.ts";

const STOPPING = statusFields(GrpcCode.Unavailable, "etcdserver: server stopped");

/** etcd sends no date either. */
const RESPONSE_OPTIONS = { waitForTrailers: true, sendDate: false };

/** The connection of a stream. */
export interface StreamOwner {
  readonly socket: Socket;
  readonly context: ConnectionContext;
  /** Runs `task` when the scheduler has time for this connection. */
  admit(task: () => void): void;
  /** Called if a stream is dropped because the client does not read it. */
  onDropped(): void;
  /** Called when a small message has been submitted that only its trailers follow. */
  onSmallResponse(): void;
  /** Called once, when the stream has closed and the handler has returned. */
  onFinished(exchange: StreamExchange): void;
}

/** One gRPC call and its response. */
export class StreamExchange implements Expiring {
  readonly input: StreamInput;
  bytesWritten = 0;
  onChange: (() => void) | null = null;
  /** The size of the part of the body that is being written. All of it is alive until its last chunk is sent. */
  #partBytes = 0;
  readonly #stream: ServerHttp2Stream;
  readonly #owner: StreamOwner;
  readonly #request: StreamRequest;
  readonly #costBytes: number;
  #caller: string;
  #controller: AbortController | null = null;
  #abortReason: HttpBodyError | null = null;
  #source: AsyncIterator<Uint8Array | string> | null = null;
  #trailers: HttpResponse["trailers"];
  #onWritten: (() => void) | null = null;
  #isComplete = false;
  /** The stream and the handler. A call that is reset keeps its cost while the handler still works on it. */
  #openCount = 2;

  /** `costBytes` counts in `streamBudget` until the call is over. */
  constructor(
    stream: ServerHttp2Stream,
    head: { readonly fields: IncomingHttpHeaders; readonly target: Target; readonly costBytes: number },
    owner: StreamOwner,
  ) {
    this.#stream = stream;
    this.#owner = owner;
    this.#costBytes = head.costBytes;
    this.#caller = clientIdentity(owner.socket);
    streamBudget.add(this.#caller, head.costBytes);
    this.#request = new StreamRequest(head.fields, head.target, owner.socket, this);
    this.input = new StreamInput(stream, this.#request, owner, () =>
      this.#reset(constants.NGHTTP2_ENHANCE_YOUR_CALM),
    );
    // Node treats a reset without an error code like the end of the request.
    stream.on("aborted", () => process.nextTick(() => stream.destroy()));
    stream.on("close", () => {
      this.#stop();
      this.#release();
    });
  }

  /** Whether the response is a stream, such as a watch. */
  get isStreaming(): boolean {
    return this.#source !== null;
  }

  get signal(): AbortSignal {
    if (this.#controller === null) {
      this.#controller = new AbortController();
      if (this.#abortReason !== null) this.#controller.abort(this.#abortReason);
    }
    return this.#controller.signal;
  }

  get remoteAddress(): string {
    return this.#request.remote.address;
  }

  get writableLength(): number {
    return Math.max(this.#partBytes, this.#stream.writableLength);
  }

  get destroyed(): boolean {
    return this.#stream.destroyed || this.#stream.closed;
  }

  /** Drops a client that does not read. With this code, etcd's clients resume a watch but do not repeat a write. */
  destroy(): void {
    this.#reset(constants.NGHTTP2_INTERNAL_ERROR);
    this.#owner.onDropped();
  }

  expire(): void {
    this.destroy();
  }

  /** Signals that the listener is closing. A pending response is still sent, but a stream ends. */
  close(): void {
    if (this.#isComplete) return;
    this.#abort(new ListenerClosingError());
    if (this.#source === null) return;
    this.#stopSource();
    this.#trailers = () => STOPPING;
    if (this.writableLength === 0) this.#stream.end(); // otherwise `#send` ends it after the current message
  }

  /** Runs the handler and sends its response. Never rejects. */
  async serve(): Promise<void> {
    if (this.destroyed) return this.#release();
    const response = await this.#handle();
    this.#request.releaseBody();
    // The handler has verified the user, who may not be the one of the connection's previous request.
    streamBudget.add(this.#caller, -this.#costBytes);
    streamBudget.add((this.#caller = clientIdentity(this.#request)), this.#costBytes);
    this.#release();
    try {
      if (this.destroyed || response.status !== 200) discard(response);
      if (!this.destroyed) await this.#send(response.status === 200 ? response : fromHttpError(response));
    } catch (error) {
      // A source is expected to fail after its call has been aborted.
      if (this.#abortReason === null) this.#fail(error);
      else if (!this.#stream.writableEnded) this.#reset(constants.NGHTTP2_INTERNAL_ERROR);
    }
  }

  async #handle(): Promise<HttpResponse> {
    const { handler, logger } = this.#owner.context;
    try {
      return await handler(this.#request);
    } catch (error) {
      if (error instanceof HttpBodyError) return { status: 400, headers: [], body: error.message };
      logger.error("request handler failed", { code: "request-failed", error: String(error) });
      return INTERNAL_ERROR;
    }
  }

  async #send(response: HttpResponse): Promise<void> {
    const stream = this.#stream;
    const { headers, body, trailers } = response;
    const { deadlines, isClosing } = this.#owner.context;
    if (body === null && trailers === undefined) {
      this.#complete();
      respondOnly(stream, response);
      return;
    }
    if (isStream(body)) this.#source = body[Symbol.asyncIterator]();
    this.#trailers = trailers;
    stream.respond(fieldsOf(headers), RESPONSE_OPTIONS);
    stream.on("wantTrailers", () => this.#sendTrailers());
    if (isStream(body)) {
      if (isClosing) this.close();
      while (this.#source !== null) {
        const { done, value } = await this.#source.next();
        if (done === true) this.#source = null;
        else await this.#write(value);
      }
    } else if (body !== null) {
      const parts = typeof body === "string" || body instanceof Uint8Array ? [body] : body;
      if (sizeOf(parts) > FREE_RESPONSE_BYTES) for (const part of parts) await this.#write(part);
      else {
        for (const part of parts) stream.write(part);
        this.#owner.onSmallResponse();
      }
    }
    if (this.destroyed) return;
    deadlines.set(this, BODY_STEP_MS);
    if (!stream.writableEnded) stream.end();
  }

  /** Resolves when the client's flow-control window has let all of `part` through, or the stream has closed. */
  async #write(part: Uint8Array | string): Promise<void> {
    const bytes = typeof part === "string" ? Buffer.from(part) : part;
    const stream = this.#stream;
    const isReported = this.isStreaming && bytes.length > FREE_RESPONSE_BYTES;
    this.#partBytes = bytes.length;
    if (isReported) this.onChange?.();
    for (let at = 0; at < bytes.length && !this.destroyed; at += OUTPUT_CHUNK_BYTES) {
      const chunk = bytes.subarray(at, at + OUTPUT_CHUNK_BYTES);
      this.bytesWritten += chunk.length;
      await new Promise<void>((resolve) => {
        this.#onWritten = resolve;
        stream.write(chunk, () => resolve());
      });
    }
    this.#partBytes = 0;
    if (isReported) this.onChange?.();
  }

  #sendTrailers(): void {
    if (this.destroyed) return;
    try {
      this.#stream.sendTrailers(fieldsOf(this.#trailers?.() ?? []));
    } catch (error) {
      this.#fail(error);
      return;
    }
    this.#complete();
    closeAfterResponse(this.#stream);
  }

  #complete(): void {
    this.#isComplete = true;
    this.input.close();
  }

  #fail(error: unknown): void {
    this.#owner.context.warnings.warn("streaming response aborted", {
      code: "stream-aborted",
      error: String(error),
    });
    this.#reset(constants.NGHTTP2_INTERNAL_ERROR);
  }

  #reset(code: number): void {
    this.#stream.close(code);
    // The input may be under construction, or inside Node's parser.
    process.nextTick(() => this.#stream.destroy());
  }

  #stop(): void {
    if (!this.#isComplete) this.#abort(new HttpBodyError("aborted", "client went away"));
    this.#stopSource();
    this.input.close();
    this.#owner.context.deadlines.clear(this);
    this.#onWritten?.();
    this.onChange?.();
    this.onChange = null; // it refers to the response, and a task queue may retain this object
  }

  #abort(reason: HttpBodyError): void {
    this.#abortReason ??= reason;
    this.#controller?.abort(reason);
  }

  #stopSource(): void {
    if (this.#source !== null) stopSource(this.#source);
    this.#source = null;
  }

  #release(): void {
    if (--this.#openCount > 0) return;
    this.#request.releaseBody();
    streamBudget.add(this.#caller, -this.#costBytes);
    this.#owner.onFinished(this);
  }
}

/** Sends a response that has only headers, and closes the stream. */
export function respondOnly(stream: ServerHttp2Stream, { status, headers }: HttpResponse): void {
  stream.respond({ ...fieldsOf(headers), ":status": status }, { endStream: true });
  closeAfterResponse(stream);
}

/** Frees a stream whose client may never end its request. Node submits trailers in an earlier immediate. */
function closeAfterResponse(stream: ServerHttp2Stream): void {
  if (stream.readableEnded) return;
  stream.resume();
  setImmediate(() => stream.close());
}

function fieldsOf(headers: HttpHeaders): Record<string, string> {
  const fields: Record<string, string> = {};
  for (const [name, value] of headers) fields[name] = value;
  return fields;
}
