// The body of a large result that is collected in one step. It holds a listing slot from before that step to its end.

import { clientIdentity } from "@kv/http/internal/runtime";
import type { HttpRequest } from "@kv/rafthttp/http";
import type { MemoryHolder } from "../memory/memory-holder.ts";
import type { SlotHolder } from "./listing-slots.ts";
import type { LocalReads } from "./read-body.ts";

/** The text of a result, and the strings that it keeps alive. */
export interface ResultText {
  readonly chunks: IterableIterator<string, void>;
  readonly buffer?: readonly string[];
}

/** A response body. Call `open` first. */
export class ResultBody implements AsyncIterableIterator<string, undefined>, SlotHolder, MemoryHolder {
  readonly caller: string;
  readonly sizeBytes: number;
  readonly #reads: LocalReads;
  readonly #signal: AbortSignal;
  #slot: PromiseWithResolvers<void> = Promise.withResolvers();
  #text: ResultText | null = null;

  constructor(reads: LocalReads, request: HttpRequest, sizeBytes: number) {
    this.#reads = reads;
    this.#signal = request.signal;
    this.caller = clientIdentity(request);
    this.sizeBytes = sizeBytes;
  }

  /** Waits for a slot, and then collects the result. @throws The error of `collect`, or the reason of an abort. */
  async open(collect: () => Promise<ResultText>): Promise<this> {
    try {
      this.#signal.addEventListener("abort", () => this.granted(), { once: true });
      const textBytes = await this.#collect(collect, 0);
      // The length of the keys shows only now. The reader budget would drop results that exceed their slots.
      if (textBytes > this.sizeBytes) await this.#collect(collect, textBytes);
      return this;
    } catch (error) {
      await this.return();
      throw error;
    }
  }

  /** Returns the length of the result's buffer. */
  async #collect(collect: () => Promise<ResultText>, extraBytes: number): Promise<number> {
    await this.return();
    this.#slot = Promise.withResolvers();
    if (!this.#reads.slots.acquire(this, extraBytes) && !this.#signal.aborted) await this.#slot.promise;
    await this.#reads.pacer.wait(this.caller);
    this.#signal.throwIfAborted();
    this.#text = await collect();
    return this.buffer?.reduce((sum, text) => sum + text.length, 0) ?? 0;
  }

  get buffer(): readonly string[] | null {
    return this.#text?.buffer ?? null;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<string, undefined>> {
    await this.#reads.pacer.wait(this.caller);
    if (this.#text === null) throw new Error("the client did not read its response for 60 s");
    this.#reads.slots.touch(this);
    const step = this.#text.chunks.next();
    return step.done === true ? this.return() : step;
  }

  return(): Promise<IteratorResult<string, undefined>> {
    this.#text = null;
    this.#reads.slots.release(this);
    return Promise.resolve({ done: true, value: undefined });
  }

  granted(): void {
    this.#slot.resolve();
  }

  timedOut(): void {
    void this.return();
  }
}
