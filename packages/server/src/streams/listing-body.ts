// The body of a large listing or value. It shows one index, and is produced at the reader's pace.

import { Listing, type StoreEvent } from "@kv/store";
import { overwrittenFiles, type MemoryHolder } from "../memory/memory-holder.ts";
import { nextIteration } from "../scheduling/time-slicing.ts";
import type { ListingSlots, SlotHolder } from "./listing-slots.ts";
import type { LocalState } from "../api/local-state.ts";
import { closeRead } from "./node-walk.ts";

type Chunk = string | Uint8Array;

/** What a `ListingBody` reads, and how it serializes the result. */
export interface ListingSource {
  /** See `SlotHolder`. A file needs no slot, and so no caller. */
  readonly caller?: string;
  read(): StoreEvent | Listing;
  /** Called at the index of `read`, as is the first step of the result. An empty string ends a slice of work. */
  chunks(read: StoreEvent | Listing): Iterator<Chunk, void>;
}

/** A response body. Call `open` first, and `return` unless it is iterated to its end. */
export class ListingBody implements AsyncIterableIterator<Chunk, undefined>, SlotHolder {
  readonly #slots: ListingSlots;
  readonly #source: ListingSource;
  readonly #slot: PromiseWithResolvers<void> = Promise.withResolvers();
  #read: StoreEvent | Listing | null = null;
  #chunks: Iterator<Chunk, void> | null = null;
  /** The first chunk, until it is taken. */
  #first: Chunk | undefined;
  #store: LocalState["store"] | undefined;
  #isTimedOut = false;

  constructor(slots: ListingSlots, source: ListingSource) {
    this.#slots = slots;
    this.#source = source;
  }

  /**
   * Takes over `first`, which was just read. If a large directory has to wait for a slot, it is read again
   * afterwards. Returns the index of the listing once its first chunk is ready.
   *
   * @throws {EtcdError} 100 or 104, or the reason of `signal`.
   */
  async open(store: LocalState["store"], first: StoreEvent | Listing, signal: AbortSignal): Promise<number> {
    let result = first;
    if (result instanceof Listing && !this.#slots.acquire(this, result.walkBytes)) {
      result.close();
      signal.addEventListener("abort", () => this.#slot.resolve(), { once: true });
      if (!signal.aborted) await this.#slot.promise;
      signal.throwIfAborted();
      result = this.#source.read();
    }
    this.#read = result;
    this.#chunks = this.#source.chunks(result);
    this.#store = store;
    const { index } = store;
    while ((this.#first = this.#step()) === "") {
      await nextIteration();
      signal.throwIfAborted();
    }
    return index;
  }

  get caller(): string {
    return this.#source.caller ?? "";
  }

  /** Whether the body has no chunks. It is valid from `open` until the first `next`. */
  get isEmpty(): boolean {
    return this.#first === undefined;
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

  async next(): Promise<IteratorResult<Chunk, undefined>> {
    let value: Chunk | undefined = this.#first ?? "";
    this.#first = undefined;
    while (value === "") {
      await nextIteration();
      value = this.#step();
    }
    return value === undefined ? this.return() : { done: false, value };
  }

  #step(): Chunk | undefined {
    if (this.#isTimedOut) throw new Error("the client did not read its listing for 60 s");
    const step = this.#chunks?.next();
    this.#slots.touch(this);
    return step === undefined || step.done === true ? undefined : step.value;
  }

  return(): Promise<IteratorResult<Chunk, undefined>> {
    this.#first = undefined;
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
