// The body of a large listing: JSON lines at one index, produced at the reader's pace.

import { Listing, type StoreEvent } from "@kv/store";
import { overwrittenFiles, type MemoryHolder } from "../memory/memory-holder.ts";
import { nextIteration } from "../scheduling/time-slicing.ts";
import { chunksOf } from "./chunks.ts";
import { cacheKey, type ListingCache } from "./listing-cache.ts";
import { listingParts, readPage, type ListOptions } from "./listing-lines.ts";
import type { ListingSlots, SlotHolder } from "./listing-slots.ts";
import type { LocalState } from "./local-state.ts";
import { closeRead } from "./node-walk.ts";
import { withResolvers } from "../with-resolvers.ts";

/** A response body. Call `open` first, and `return` unless it is iterated to its end. */
export class ListingBody implements AsyncIterableIterator<string, undefined>, SlotHolder {
  readonly #slots: ListingSlots;
  readonly #cache: ListingCache;
  readonly #options: ListOptions;
  readonly #slot: PromiseWithResolvers<void> = withResolvers();
  #read: StoreEvent | Listing | null = null;
  #chunks: Iterator<string, void> | null = null;
  #store: LocalState["store"] | undefined;
  #isFirst = true;
  #isTimedOut = false;

  constructor(slots: ListingSlots, cache: ListingCache, options: ListOptions) {
    this.#slots = slots;
    this.#cache = cache;
    this.#options = options;
  }

  /**
   * Takes over `first`, which was just read. If a large directory has to wait for a slot, it is read again
   * afterwards. Returns the index of the listing.
   *
   * @throws {EtcdError} 100 or 104, or the reason of `signal`.
   */
  async open(store: LocalState["store"], first: StoreEvent | Listing, signal: AbortSignal): Promise<number> {
    let result = first;
    if (result instanceof Listing && !this.#slots.acquire(this)) {
      result.close();
      signal.addEventListener("abort", () => this.#slot.resolve(), { once: true });
      if (!signal.aborted) await this.#slot.promise;
      signal.throwIfAborted();
      result = readPage(store, this.#options);
    }
    this.#read = result;
    const chunks = chunksOf(listingParts(store.index, result, this.#options));
    const key = cacheKey(result, this.#options);
    this.#chunks = key === null ? chunks : this.#cache.record(key, chunks);
    this.#store = store;
    return store.index;
  }

  /** See `MemoryHolder`. */
  get retainedBytes(): number {
    return this.#read instanceof Listing ? this.#read.retainedBytes : 0;
  }

  get retainedFiles(): MemoryHolder["retainedFiles"] {
    const read = this.#read;
    return read === null || read instanceof Listing ? undefined : overwrittenFiles(this.#store, [read.node]);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<string, undefined>> {
    for (;;) {
      if (!this.#isFirst) await nextIteration();
      this.#isFirst = false;
      if (this.#isTimedOut) throw new Error("the client did not read its listing for 60 s");
      const step = this.#chunks?.next();
      if (step === undefined || step.done === true) return this.return();
      this.#slots.touch(this);
      if (step.value !== "") return step;
    }
  }

  return(): Promise<IteratorResult<string, undefined>> {
    if (this.#read !== null) closeRead(this.#read);
    this.#read = null;
    this.#chunks?.return?.();
    this.#chunks = null;
    this.#slots.release(this);
    return Promise.resolve({ done: true, value: undefined });
  }

  granted(): void {
    this.#slot.resolve();
  }

  timedOut(): void {
    this.#isTimedOut = true;
    void this.return();
  }
}
