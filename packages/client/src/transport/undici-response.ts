// Receives one response from undici. Hot path: it implements undici's handler interface directly, because
// `Dispatcher.request` creates a Readable, an async resource and an abort listener for each request.

import type { Cancellation } from "./sender.ts";
import type { TransportResponse } from "./transport.ts";

/** The connection is paused while this much of the body is unread. */
const BUFFER_LIMIT_BYTES = 64 * 1024;

type Headers = Readonly<Record<string, string | string[] | undefined>>;

interface Controller {
  readonly abort: (reason: Error) => void;
  readonly pause: () => void;
  readonly resume: () => void;
}

/** The callbacks through which a {@link ResponseHandler} reports to the sender. */
export interface ResponseEvents {
  readonly onSending: (() => void) | undefined;
  readonly onHead: (response: TransportResponse) => void;
  /** Called instead of `onHead`. `isConnected` is true if the request reached a connection. */
  readonly onFailure: (cause: unknown, isConnected: boolean) => void;
}

/** An undici handler that is also the iterator over the response body. */
export class ResponseHandler implements AsyncIterableIterator<Uint8Array> {
  readonly #events: ResponseEvents;
  readonly #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  #controller: Controller | null = null;
  #hasHead = false;
  #isComplete = false;
  #error: Error | null = null;
  /** Resumes a reader that is waiting for the body. */
  #wake: (() => void) | null = null;

  constructor(events: ResponseEvents, cancellation: Cancellation) {
    this.#events = events;
    cancellation.onCancel = () => this.#abort();
    if (cancellation.isCancelled) this.#abort();
  }

  /** undici calls this once it has a connection, before it writes the request. */
  onRequestStart(controller: Controller): void {
    // undici cannot cancel a request while it is connecting. The caller already has the error.
    if (this.#error !== null) {
      controller.abort(this.#error);
      return;
    }
    this.#controller = controller;
    this.#events.onSending?.();
  }

  onResponseStart(controller: Controller, status: number, headers: Headers): void {
    if (status < 200) return;
    this.#controller = controller;
    this.#hasHead = true;
    const header = (name: string): string | null => {
      const value = headers[name];
      return (Array.isArray(value) ? value[0] : value) ?? null;
    };
    this.#events.onHead({ status, header, body: this });
  }

  onResponseData(controller: Pick<Controller, "pause">, chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    if (this.#bufferedBytes >= BUFFER_LIMIT_BYTES) controller.pause();
    this.#wake?.();
  }

  onResponseEnd(): void {
    this.#isComplete = true;
    this.#wake?.();
  }

  onResponseError(_controller: unknown, error: Error): void {
    if (this.#error !== null) return;
    this.#error = error;
    if (this.#hasHead) this.#wake?.();
    else this.#events.onFailure(error, this.#controller !== null);
  }

  // undici 6 calls these five methods instead. Node.js 20 and 22 ship that version.

  onConnect(abort: (reason: Error) => void): void {
    this.onRequestStart({ abort, pause: noop, resume: noop });
  }

  onHeaders(status: number, raw: readonly Buffer[], resume: () => void): boolean {
    const headers: Record<string, string> = {};
    for (let i = 0; i < raw.length; i += 2) headers[String(raw[i]).toLowerCase()] ??= String(raw[i + 1]);
    this.onResponseStart({ abort: this.#controller?.abort ?? noop, pause: noop, resume }, status, headers);
    return true;
  }

  onData(chunk: Uint8Array): boolean {
    this.onResponseData({ pause: noop }, chunk);
    return this.#bufferedBytes < BUFFER_LIMIT_BYTES;
  }

  onComplete(): void {
    this.onResponseEnd();
  }

  onError(error: Error): void {
    this.onResponseError(null, error);
  }

  async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    for (;;) {
      const value = this.#chunks.shift();
      if (value !== undefined) {
        this.#bufferedBytes -= value.length;
        return { done: false, value };
      }
      if (this.#error !== null) throw this.#error;
      if (this.#isComplete) return { done: true, value: undefined };
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        this.#controller?.resume();
      });
    }
  }

  return(): Promise<IteratorResult<Uint8Array, undefined>> {
    this.#abort();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #abort(): void {
    if (this.#isComplete || this.#error !== null) return;
    const error = new DOMException("This operation was aborted", "AbortError");
    this.#chunks.length = 0;
    this.onResponseError(null, error);
    this.#controller?.abort(error);
  }
}

function noop(): void {}
