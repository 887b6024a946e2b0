// A k-way merge for sorting very large directories incrementally. Each call does a small amount of work.

import { compareText, sortByText } from "@kv/shared/byte-strings";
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

const RUN_ITEMS = 4_096;

/** Sorts a list in place, and yields after each slice of work. */
export function* sortInSlices<T>(items: T[], compare: (a: T, b: T) => number): Generator<void, void, void> {
  const runs = new SortedRuns(compare);
  for (let start = 0; start < items.length; start += RUN_ITEMS) {
    runs.add(items.slice(start, start + RUN_ITEMS).toSorted(compare));
    yield;
  }
  for (let at = 0, item = runs.next(); item !== null; item = runs.next()) {
    items[at] = item;
    if (++at % RUN_ITEMS === 0) yield;
  }
}

/** A longer text is computed again for each comparison. */
const KEPT_TEXT_UNITS = 512;

/** The memory of the texts that are sorted together, and of each text besides its characters. */
const RUN_BYTES = 16 * 1024 * 1024;
const KEYED_BYTES = 96;

/** Sorts by a unique text that is computed for each item. It limits the texts that it holds at a time. */
export function sortByComputedText<T>(items: Iterable<T>, compute: (item: T) => string): T[] {
  const keyed = (item: T): Keyed<T> => {
    const text = compute(item);
    return { item, text: text.length <= KEPT_TEXT_UNITS ? text : null };
  };
  const textOf = ({ item, text }: Keyed<T>): string => text ?? compute(item);
  const heap = new MinHeap<{ next: Keyed<T>; rest: T[] }>(
    (a, b) => compareText(textOf(a.next), textOf(b.next)) < 0,
  );
  const sorted = [...items];
  for (let next = 0; next < sorted.length;) {
    const texts: Keyed<T>[] = [];
    for (let sizeBytes = 0; next < sorted.length && sizeBytes < RUN_BYTES; next++) {
      const one = keyed(sorted[next]!);
      texts.push(one);
      sizeBytes += KEYED_BYTES + 2 * (one.text ?? "").length;
    }
    const run = sortByText(texts, textOf).map(({ item }) => item);
    if (run.length === sorted.length) return run;
    const rest = run.toReversed();
    heap.add({ next: keyed(rest.pop()!), rest });
  }
  for (let at = 0; at < sorted.length; at++) {
    const { next, rest } = heap.items[0]!;
    sorted[at] = next.item;
    if (rest.length === 0) heap.removeAt(0);
    else heap.settle({ next: keyed(rest.pop()!), rest }, 0);
  }
  return sorted;
}

interface Keyed<T> {
  readonly item: T;
  readonly text: string | null;
}
