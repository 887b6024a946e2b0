// A k-way merge for sorting very large directories incrementally. Each call does a small amount of work.

import { MinHeap } from "./min-heap.ts";

/** Merges sorted runs and returns their items in `compare` order. */
export class SortedRuns<T> {
  /** The runs, ordered by their next item. */
  readonly #runs: MinHeap<Run<T>>;

  constructor(compare: (a: T, b: T) => number) {
    this.#runs = new MinHeap((a, b) => compare(a.next, b.next) < 0);
  }

  /** Adds a sorted run. The caller must not modify it afterwards. */
  add(items: readonly T[]): void {
    const first = items[0];
    if (first !== undefined) this.#runs.add({ items, next: first, taken: 1 });
  }

  /** Removes and returns the smallest item, or null if none remain. */
  next(): T | null {
    const run = this.#runs.items[0];
    if (run === undefined) return null;
    const item = run.next;
    const following = run.items[run.taken++];
    if (following === undefined) this.#runs.removeAt(0);
    else {
      run.next = following;
      this.#runs.settle(run, 0);
    }
    return item;
  }
}

interface Run<T> {
  readonly items: readonly T[];
  next: T;
  /** The number of items consumed, including `next`. */
  taken: number;
}
