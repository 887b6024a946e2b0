// Detects the end of a response.

import type { HttpResponse } from "@kv/rafthttp/http";

type Chunk = Uint8Array | string;

/**
 * Wraps `response` to call `onEnd`, at least once, when its body is consumed or abandoned. If the body is not
 * streamed, `onEnd` is called immediately.
 */
export function onResponseEnd(response: HttpResponse, onEnd: () => void): HttpResponse {
  const { status, headers, body } = response;
  if (typeof body === "object" && body !== null && Symbol.asyncIterator in body)
    return { status, headers, body: new WatchedBody(body, onEnd) };
  onEnd();
  return response;
}

/** A streamed body that calls `onEnd` when iteration stops. */
class WatchedBody implements AsyncIterableIterator<Chunk, undefined> {
  readonly #chunks: AsyncIterator<Chunk>;
  readonly #onEnd: () => void;

  constructor(chunks: AsyncIterable<Chunk>, onEnd: () => void) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#onEnd = onEnd;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Chunk, undefined>> {
    try {
      const result = await this.#chunks.next();
      if (result.done !== true) return result;
      this.#onEnd();
      return { done: true, value: undefined };
    } catch (error) {
      this.#onEnd();
      throw error;
    }
  }

  async return(): Promise<IteratorResult<Chunk, undefined>> {
    this.#onEnd();
    await this.#chunks.return?.();
    return { done: true, value: undefined };
  }
}
