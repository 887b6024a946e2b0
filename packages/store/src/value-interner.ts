// Deduplicates values while a snapshot is parsed. One value can occur in the tree, in the events that wrote
// and replaced it, and in every refresh event. The original store shared one string. Without deduplication, a
// member with large values would need several times the memory after a restart and could run out.

import type { Tree } from "./tree.ts";

/** Interns the values of the history being parsed. */
export class ValueInterner {
  readonly #tree: Tree | null;
  readonly #byIndex = new Map<number, string>();
  readonly #last = new Map<string, string>();

  /** `tree` is the snapshot's tree, or null if it has not been parsed yet. */
  constructor(tree: Tree | null) {
    this.#tree = tree;
  }

  /** Returns a known string equal to `value`, which `key` had at `modifiedIndex`, or else `value` itself. */
  textOf(key: string, modifiedIndex: number, value: string): string {
    const known = [this.#byIndex.get(modifiedIndex), this.#last.get(key), this.#tree?.look(key)?.value];
    const text = known.find((one) => one === value) ?? value;
    this.#byIndex.set(modifiedIndex, text);
    this.#last.set(key, text);
    return text;
  }
}
