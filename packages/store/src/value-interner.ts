// Deduplicates values while a snapshot is parsed. One value can occur in the tree, in the events that wrote
// and replaced it, and in every refresh event. The original store shared one string. Without deduplication, a
// member with large values would need several times the memory after a restart and could run out.

import { RawValue, type StoredValue } from "./binary-value.ts";
import type { Tree } from "./tree.ts";

/** Interns the values of the history being parsed. */
export class ValueInterner {
  readonly #tree: Tree | null;
  readonly #byIndex = new Map<number, StoredValue>();
  readonly #last = new Map<string, StoredValue>();

  /** `tree` is the snapshot's tree, or null if it has not been parsed yet. */
  constructor(tree: Tree | null) {
    this.#tree = tree;
  }

  /** Returns a known value equal to `value`, which `key` had at `modifiedIndex`, or else `value` itself. */
  intern(key: string, modifiedIndex: number, value: StoredValue): StoredValue {
    const known = [this.#byIndex.get(modifiedIndex), this.#last.get(key), this.#tree?.look(key)?.stored];
    const shared = known.find((one) => isSameValue(one, value)) ?? value;
    this.#byIndex.set(modifiedIndex, shared);
    this.#last.set(key, shared);
    return shared;
  }
}

/** Values are shared only in the same form, which decides their cost. */
export function isSameValue(a: StoredValue | undefined, b: StoredValue): boolean {
  if (typeof a !== "object" || typeof b !== "object") return a === b;
  return a.content === b.content && a instanceof RawValue === b instanceof RawValue;
}
