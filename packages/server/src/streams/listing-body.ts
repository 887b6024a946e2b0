// The body of a listing: JSON lines at one index, produced at the reader's pace.

import { compareText, Listing, type NodeExtern, type StoreEvent } from "@kv/store";
import { nextIteration } from "../scheduling/time-slicing.ts";
import { chunksOf, nodeParts } from "./chunks.ts";
import type { ListingSlots, SlotHolder } from "./listing-slots.ts";
import type { LocalState } from "./local-state.ts";
import { closeRead, walkNodes } from "./node-walk.ts";
import { withResolvers } from "../with-resolvers.ts";

/** Selects the lines of a listing. Paths are clean store paths. */
export interface ListOptions {
  readonly path: string;
  readonly recursive: boolean;
  readonly after: string | null;
  /** Infinity for no limit. */
  readonly limit: number;
  readonly values: boolean;
}

/** A response body. Call `open` first, and `return` unless it is iterated to its end. */
export class ListingBody implements AsyncIterableIterator<string, undefined>, SlotHolder {
  readonly #slots: ListingSlots;
  readonly #options: ListOptions;
  readonly #slot: PromiseWithResolvers<void> = withResolvers();
  #read: StoreEvent | Listing | null = null;
  #chunks: Iterator<string, void> | null = null;
  #isFirst = true;
  #isTimedOut = false;

  constructor(slots: ListingSlots, options: ListOptions) {
    this.#slots = slots;
    this.#options = options;
  }

  /**
   * Reads the store, after waiting for a slot if the directory is large. Returns the index of the listing.
   *
   * @throws {EtcdError} 100 or 104, or the reason of `signal`.
   */
  async open(store: LocalState["store"], signal: AbortSignal): Promise<number> {
    const { path, recursive, after, limit } = this.#options;
    // One node beyond the limit shows whether there are more.
    const read = (): StoreEvent | Listing =>
      store.read(path, { recursive, sorted: true }, { after, count: limit + 1 });
    let result = read();
    if (result instanceof Listing && !this.#slots.acquire(this)) {
      result.close();
      signal.addEventListener("abort", () => this.#slot.resolve(), { once: true });
      if (!signal.aborted) await this.#slot.promise;
      signal.throwIfAborted();
      result = read();
    }
    this.#read = result;
    this.#chunks = chunksOf(lines(store.index, walkNodes(result), this.#options));
    return store.index;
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

function* lines(
  index: number,
  nodes: Iterable<NodeExtern | null>,
  { path, after, limit, values }: ListOptions,
): Generator<string | null, void, void> {
  yield `{"index":${index}}\n`;
  let start = after?.split("/") ?? null;
  let count = 0;
  for (const node of nodes) {
    if (node === null) yield null;
    if (node === null || (node.dir && node.key === path)) continue;
    if (start !== null && !isAfter(node.key.split("/"), start)) continue;
    start = null;
    if (++count > limit) break;
    yield* nodeParts(values ? node : { ...node, value: null });
    yield "\n";
  }
  yield `{"end":true,"more":${count > limit}}\n`;
}

/** Compares component by component, which is the order of a depth-first walk: `/a/b` comes before `/a-b`. */
function isAfter(names: readonly string[], others: readonly string[]): boolean {
  const at = names.findIndex((name, depth) => name !== others[depth]);
  return at >= 0 && compareText(names[at] ?? "", others[at] ?? "") > 0;
}
