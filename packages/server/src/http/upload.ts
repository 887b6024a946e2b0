// Reads a request body that may be large. If the upload budget is used up, the body stays unread until there is
// capacity, so TCP backpressure slows the client.

import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import { uploadBudget } from "../memory/upload-budget.ts";
import { rejectIfDisconnected } from "./engine/abort-check.ts";
import { USUAL_PAUSE_MS } from "./engine/limits.ts";

/** Smaller bodies bypass the budget, so that uploads never delay lock renewals and other small writes. */
const LARGE_BODY_BYTES = 65_536;

/** Reports whether the request declares a large body, or one of unknown length. */
export function mayBeLarge(request: HttpRequest): boolean {
  const length = request.header("content-length");
  return length === undefined
    ? request.header("transfer-encoding") !== undefined
    : Number(length) >= LARGE_BODY_BYTES;
}

/** The body of one request and its reservation. Call `release` once the request has been executed. */
export class Upload {
  readonly #request: HttpRequest;
  readonly #limitBytes: number;
  readonly #startMs = performance.now();
  #reservedBytes = 0;

  constructor(request: HttpRequest, limitBytes: number) {
    this.#request = request;
    this.#limitBytes = limitBytes;
  }

  /** Returns the body like `HttpRequest.latin1`. */
  async latin1(): Promise<string> {
    const length = this.#request.header("content-length");
    if (length === undefined) return this.#readChunked();
    const sizeBytes = Number(length);
    if (sizeBytes >= LARGE_BODY_BYTES && sizeBytes <= this.#limitBytes) await this.#reserve(sizeBytes);
    return this.#request.latin1(this.#limitBytes);
  }

  release(): void {
    if (this.#reservedBytes > 0) uploadBudget.release(this.#reservedBytes);
    this.#reservedBytes = 0;
  }

  /** Reserves the maximum size once the body turns out to be large. */
  async #readChunked(): Promise<string> {
    const chunks: Uint8Array[] = [];
    let sizeBytes = 0;
    let wasPaused = false;
    for await (const chunk of this.#request.chunks) {
      sizeBytes += chunk.length;
      if (sizeBytes > this.#limitBytes)
        throw new HttpBodyError("too_large", `body is longer than ${this.#limitBytes} bytes`);
      chunks.push(chunk);
      if (sizeBytes < LARGE_BODY_BYTES || this.#reservedBytes > 0) continue;
      await this.#reserve(this.#limitBytes);
      wasPaused = performance.now() - this.#startMs > USUAL_PAUSE_MS;
    }
    const body = Buffer.concat(chunks, sizeBytes).toString("latin1");
    return wasPaused ? rejectIfDisconnected(body, () => this.#request.signal.aborted) : body;
  }

  async #reserve(sizeBytes: number): Promise<void> {
    await uploadBudget.reserve(sizeBytes);
    this.#reservedBytes = sizeBytes;
  }
}
