// Finding out when a response is over.

import type { HttpResponse } from "@kv/rafthttp/http";

type Piece = Uint8Array | string;

/** The same response. `onEnd` is called, at least once, when nobody reads its body any more; at once if that is whole. */
export function tellingItsEnd(response: HttpResponse, onEnd: () => void): HttpResponse {
  const { status, headers, body } = response;
  if (typeof body === "object" && body !== null && Symbol.asyncIterator in body)
    return { status, headers, body: new WatchedBody(body, onEnd) };
  onEnd();
  return response;
}

/** A body that tells when nobody reads it any more. */
class WatchedBody implements AsyncIterableIterator<Piece, undefined> {
  readonly #pieces: AsyncIterator<Piece>;
  readonly #onEnd: () => void;

  constructor(pieces: AsyncIterable<Piece>, onEnd: () => void) {
    this.#pieces = pieces[Symbol.asyncIterator]();
    this.#onEnd = onEnd;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<Piece, undefined>> {
    try {
      const result = await this.#pieces.next();
      if (result.done !== true) return result;
      this.#onEnd();
      return { done: true, value: undefined };
    } catch (error) {
      this.#onEnd();
      throw error;
    }
  }

  async return(): Promise<IteratorResult<Piece, undefined>> {
    this.#onEnd();
    await this.#pieces.return?.();
    return { done: true, value: undefined };
  }
}
