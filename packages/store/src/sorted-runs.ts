// A k-way merge for sorting very large directories incrementally. Each call does a small amount of work.

import { compareText, sortByText } from "./byte-strings.ts";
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

/** A run of `sortByComputedText` ends at this many items or UTF-16 units. */
const RUN_LIMITS = { items: 8_192, units: 2 * 1024 * 1024 };

/** Sorts by a unique text that is computed for each item. It holds only a few texts at a time. */
export function sortByComputedText<T>(items: Iterable<T>, textOf: (item: T) => string): T[] {
  const heap = new MinHeap<{ rest: T[]; text: string }>((a, b) => compareText(a.text, b.text) < 0);
  let [run, units] = [[] as { item: T; text: string }[], 0];
  const sortRun = (): T[] => sortByText(run, ({ text }) => text).map(({ item }) => item);
  const addRun = (): void => heap.add({ rest: sortRun().toReversed(), text: run[0]!.text });
  for (const item of items) {
    if (run.length === RUN_LIMITS.items || (units >= RUN_LIMITS.units && run.length >= heap.items.length)) {
      addRun();
      [run, units] = [[], 0];
    }
    const text = textOf(item);
    run.push({ item, text });
    units += text.length;
  }
  if (heap.items.length === 0) return sortRun();
  addRun();
  const sorted: T[] = [];
  for (let top = heap.items[0]; top !== undefined; top = heap.items[0]) {
    sorted.push(top.rest.pop()!);
    if (top.rest.length === 0) heap.removeAt(0);
    else heap.settle({ rest: top.rest, text: textOf(top.rest.at(-1)!) }, 0);
  }
  return sorted;
}
