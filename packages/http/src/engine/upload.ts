// Reads a request body that may be large. If the upload budget is used up, reading pauses until there is
// capacity, so TCP backpressure slows the client. If too many bodies are pending, the request is rejected.

import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { uploadBacklog, uploadBudget, type Uploader } from "../memory/upload-budget.ts";
import { rejectIfDisconnected } from "./abort-check.ts";
import { joinLatin1 } from "./kv/body-text.ts";
import { bodyTooLarge, BUDGETED_BODY_BYTES, USUAL_PAUSE_MS } from "./limits.ts";
import { OverloadedError } from "../runtime/rejection.ts";
import { clientIdentity } from "../runtime/client-identity.ts";

/** Smaller bodies never wait, so that uploads never delay lock renewals and other small writes. */
export const LARGE_BODY_BYTES = 65_536;

/** Reports whether the request declares a large body, or one of unknown length. */
export function mayBeLarge(request: HttpRequest): boolean {
  return mayReach(request, LARGE_BODY_BYTES);
}

/** Reports whether the body must be read through an `Upload`. */
export function isBudgeted(request: HttpRequest): boolean {
  return mayReach(request, BUDGETED_BODY_BYTES);
}

function mayReach(request: HttpRequest, sizeBytes: number): boolean {
  const length = request.header("content-length");
  return length === undefined
    ? request.header("transfer-encoding") !== undefined
    : Number(length) >= sizeBytes;
}

/** The body of one request and its reservation. Call `release` once the request has been executed. */
export class Upload implements Uploader {
  readonly #request: HttpRequest;
  readonly #limitBytes: number;
  readonly #chunks: Uint8Array[] = [];
  #reject: ((error: Error) => void) | null = null;
  #caller: string | undefined;
  #isReleased = false;
  #reservedBytes = 0;
  #backlogBytes = 0;

  constructor(request: HttpRequest, limitBytes: number) {
    this.#request = request;
    this.#limitBytes = limitBytes;
  }

  /** Fixed at the first reservation, which comes after authentication, so that `release` names the same client. */
  get caller(): string {
    return (this.#caller ??= clientIdentity(this.#request));
  }

  /**
   * Returns the body like `HttpRequest.latin1`.
   *
   * @throws {OverloadedError} If the upload is evicted, or if too many are pending.
   */
  latin1(): Promise<string> {
    return this.#read(() => this.#request.latin1(this.#limitBytes), joinLatin1);
  }

  /** Returns the body like `HttpRequest.body`, and throws like `latin1`. */
  bytes(): Promise<Uint8Array> {
    return this.#read(
      () => this.#request.body(this.#limitBytes),
      (chunks) => Buffer.concat(chunks),
    );
  }

  /** Like `bytes`, for an engine that reads the body on behalf of the handler and joins the chunks itself. */
  chunksOf(source: AsyncIterable<Uint8Array>): Promise<Uint8Array[]> {
    return this.#readAll(source, (chunks) => chunks);
  }

  evict(): void {
    this.#reject?.(new OverloadedError("the upload is too slow and blocks other uploads"));
  }

  release(): void {
    if (this.#reservedBytes > 0) uploadBudget.release(this);
    this.#reservedBytes = 0;
    if (this.#backlogBytes > 0) uploadBacklog.add(this.caller, -this.#backlogBytes);
    this.#backlogBytes = 0;
    this.#chunks.length = 0;
    this.#isReleased = true;
  }

  async #read<T>(whole: () => T | Promise<T>, join: (chunks: Uint8Array[]) => T): Promise<T> {
    const sizeBytes = Number(this.#request.header("content-length")); // NaN if unknown
    if (sizeBytes > this.#limitBytes) return whole();
    if (sizeBytes >= BUDGETED_BODY_BYTES) this.#growBacklog(sizeBytes);
    if (sizeBytes < LARGE_BODY_BYTES) return whole();
    return this.#readAll(this.#request.chunks, join);
  }

  #readAll<T>(source: AsyncIterable<Uint8Array>, join: (chunks: Uint8Array[]) => T): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      this.#readChunks(source, join).then(resolve, reject);
    });
  }

  /** Charges the start of a body of `sizeBytes`. An HTTP/2 stream does that itself, and waits if it does not fit. */
  #growBacklog(sizeBytes: number): void {
    if ("isFlowControlled" in this.#request) return;
    const addedBytes = Math.min(sizeBytes, LARGE_BODY_BYTES) - this.#backlogBytes;
    if (addedBytes <= 0) return;
    if (!uploadBacklog.allows(this.caller, addedBytes))
      throw new OverloadedError("too many uploads are in progress; retry later");
    uploadBacklog.add(this.caller, addedBytes);
    this.#backlogBytes += addedBytes;
  }

  async #readChunks<T>(source: AsyncIterable<Uint8Array>, join: (chunks: Uint8Array[]) => T): Promise<T> {
    let sizeBytes = 0;
    let pausedMs = 0;
    for await (const chunk of source) {
      if (this.#isReleased) throw new HttpBodyError("aborted", "the upload was evicted");
      sizeBytes += chunk.length;
      if (sizeBytes > this.#limitBytes) throw bodyTooLarge(this.#limitBytes);
      // Without a declared length, the engine may have buffered as much as for a large body.
      if (sizeBytes >= BUDGETED_BODY_BYTES) this.#growBacklog(LARGE_BODY_BYTES);
      this.#chunks.push(chunk);
      if (sizeBytes < LARGE_BODY_BYTES) continue;
      const granted = uploadBudget.reserve(this, sizeBytes - this.#reservedBytes);
      this.#reservedBytes = sizeBytes;
      if (granted === null) continue;
      const startMs = performance.now();
      await granted;
      pausedMs += performance.now() - startMs;
    }
    const body = join(this.#chunks.splice(0));
    return pausedMs > USUAL_PAUSE_MS ? rejectIfDisconnected(body, () => this.#request.signal.aborted) : body;
  }
}
