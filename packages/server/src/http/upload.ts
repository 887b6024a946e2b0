// Reads a request body that may be large. If the upload budget is used up, reading pauses until there is
// capacity, so TCP backpressure slows the client.

import { HttpBodyError, type HttpRequest } from "@kv/rafthttp/http";
import type { EtcdError } from "@kv/store";
import { parseCredentials } from "../auth/credentials.ts";
import { uploadBudget, type Uploader } from "../memory/upload-budget.ts";
import { rejectIfDisconnected } from "./engine/abort-check.ts";
import { joinLatin1 } from "./engine/kv/body-text.ts";
import { USUAL_PAUSE_MS } from "./engine/limits.ts";
import { rejection } from "../errors/rejection.ts";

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
export class Upload implements Uploader {
  readonly #request: HttpRequest;
  readonly #limitBytes: number;
  readonly #chunks: Uint8Array[] = [];
  #reject: ((error: EtcdError) => void) | null = null;
  #caller: string | undefined;
  #isReleased = false;
  #reservedBytes = 0;

  constructor(request: HttpRequest, limitBytes: number) {
    this.#request = request;
    this.#limitBytes = limitBytes;
  }

  /** The user name, or the address of a guest. */
  get caller(): string {
    const request = this.#request;
    return (this.#caller ??=
      parseCredentials(request.header("authorization") ?? "")?.name ?? request.remote.address);
  }

  /**
   * Returns the body like `HttpRequest.latin1`.
   *
   * @throws {EtcdError} 300 if the upload is evicted.
   */
  async latin1(): Promise<string> {
    const sizeBytes = Number(this.#request.header("content-length")); // NaN if unknown
    if (sizeBytes < LARGE_BODY_BYTES || sizeBytes > this.#limitBytes)
      return this.#request.latin1(this.#limitBytes);
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      this.#readChunks().then(resolve, reject);
    });
  }

  evict(): void {
    this.#reject?.(rejection("overloaded", "the upload is too slow and blocks other uploads"));
  }

  release(): void {
    if (this.#reservedBytes > 0) uploadBudget.release(this);
    this.#reservedBytes = 0;
    this.#chunks.length = 0;
    this.#isReleased = true;
  }

  async #readChunks(): Promise<string> {
    let sizeBytes = 0;
    let pausedMs = 0;
    for await (const chunk of this.#request.chunks) {
      if (this.#isReleased) throw new HttpBodyError("aborted", "the upload was evicted");
      sizeBytes += chunk.length;
      if (sizeBytes > this.#limitBytes)
        throw new HttpBodyError("too_large", `body is longer than ${this.#limitBytes} bytes`);
      this.#chunks.push(chunk);
      if (sizeBytes < LARGE_BODY_BYTES) continue;
      const admitted = uploadBudget.reserve(this, sizeBytes - this.#reservedBytes);
      this.#reservedBytes = sizeBytes;
      if (admitted === null) continue;
      const startMs = performance.now();
      await admitted;
      pausedMs += performance.now() - startMs;
    }
    const body = joinLatin1(this.#chunks.splice(0));
    return pausedMs > USUAL_PAUSE_MS ? rejectIfDisconnected(body, () => this.#request.signal.aborted) : body;
  }
}
