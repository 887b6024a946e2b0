// Receives one response from undici. It implements undici's handler interface directly, because
// `Dispatcher.request` creates a Readable, an async resource and an abort listener for each request.

import type { Cancellation } from "../sender.ts";
import type { TransportResponse } from "../transport.ts";

/** The connection is paused while this much of the body is unread. */
const BUFFER_LIMIT_BYTES = 64 * 1024;

/** The callbacks through which a {@link ResponseHandler} reports to the sender. */
export interface ResponseEvents {
  readonly onSending: (() => void) | undefined;
  readonly onHead: (response: TransportResponse) => void;
  /** Called instead of `onHead`. `isConnected` is true if the request reached a connection. */
  readonly onFailure: (cause: unknown, isConnected: boolean) => void;
  /** Called once, when the request has completed, failed or been cancelled. */
  readonly onEnd?: (() => void) | undefined;
}

interface Controller {
  abort(reason: Error): void;
  pause(): void;
  resume(): void;
}

/**
 * A handler for undici, which is also the iterator over the response body. A custom dispatcher can be of undici 6 or 7,
 * which call the methods from `onConnect` to `onError` directly.
 */
export class ResponseHandler implements AsyncIterableIterator<Uint8Array> {
  readonly #events: ResponseEvents;
  readonly #chunks: Uint8Array[] = [];
  #bufferedBytes = 0;
  /** Null until the request has a connection. */
  #abortRequest: ((reason: Error) => void) | null = null;
  /** Resumes a paused connection. Null until the headers arrive. */
  #resume: (() => void) | null = null;
  #isComplete = false;
  #error: Error | null = null;
  /** Resumes a reader that is waiting for the body. */
  #wake: (() => void) | null = null;

  constructor(events: ResponseEvents, cancellation: Cancellation) {
    this.#events = events;
    cancellation.onCancel = () => this.#abort();
    if (cancellation.isCancelled) this.#abort();
  }

  onRequestStart(controller: Controller): void {
    this.onConnect((reason) => controller.abort(reason));
  }

  onResponseStart(
    controller: Controller,
    status: number,
    headers: Readonly<Record<string, string | string[] | undefined>>,
  ): void {
    const header = (name: string): string | null => {
      const value = headers[name];
      return (Array.isArray(value) ? value[0] : value) ?? null;
    };
    this.#receiveHead(status, header, () => controller.resume());
  }

  onResponseData(controller: Controller, chunk: Uint8Array): void {
    if (!this.onData(chunk)) controller.pause();
  }

  onResponseEnd(): void {
    this.onComplete();
  }

  onResponseError(_controller: unknown, error: Error): void {
    this.onError(error);
  }

  /** undici calls this once it has a connection, before it writes the request. */
  onConnect(abort: (reason: Error) => void): void {
    // undici cannot cancel a request while it is connecting. The caller already has the error.
    if (this.#error !== null) {
      abort(this.#error);
      return;
    }
    this.#abortRequest = abort;
    this.#events.onSending?.();
  }

  onHeaders(status: number, raw: readonly Buffer[], resume: () => void): boolean {
    this.#receiveHead(status, (name) => findHeader(raw, name), resume);
    return true;
  }

  /** Returns false to pause the connection. */
  onData(chunk: Uint8Array): boolean {
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    this.#wake?.();
    return this.#bufferedBytes < BUFFER_LIMIT_BYTES;
  }

  onComplete(): void {
    if (this.#error === null) this.#events.onEnd?.();
    this.#isComplete = true;
    this.#wake?.();
  }

  onError(error: Error): void {
    if (this.#error !== null) return;
    if (!this.#isComplete) this.#events.onEnd?.();
    this.#error = error;
    if (this.#resume === null) this.#events.onFailure(error, this.#abortRequest !== null);
    else this.#wake?.();
  }

  #receiveHead(status: number, header: TransportResponse["header"], resume: () => void): void {
    if (status < 200) return;
    this.#resume = resume;
    this.#events.onHead({ status, header, body: this });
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
        this.#resume?.();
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
    this.onError(error);
    this.#abortRequest?.(error);
  }
}

/** Returns the first value of a header. `raw` alternates between names and values. */
function findHeader(raw: readonly Buffer[], name: string): string | null {
  for (let i = 0; i < raw.length; i += 2) {
    const candidate = raw[i];
    if (candidate?.length === name.length && candidate.toString("latin1").toLowerCase() === name) {
      return raw[i + 1]?.toString("latin1") ?? null;
    }
  }
  return null;
}
