// Values that stand in a snapshot more than once: in the tree, in the event that has written them, in the one that has
// replaced them, and in each that has only renewed their TTL. They were one text for all in the store that made it. Read as
// several, a member of long values would need a multiple of its memory after a restart, and more than it has.

import type { Tree } from "./tree.ts";

/** The values of a history that is being read. */
export class SharedValues {
  readonly #tree: Tree | null;
  readonly #byIndex = new Map<number, string>();
  readonly #last = new Map<string, string>();

  /** `tree`: what the history led to, if it was read before. */
  constructor(tree: Tree | null) {
    this.#tree = tree;
  }

  /** The text for the value that `key` had from `modifiedIndex` on: one that is known already, if it is there. */
  textOf(key: string, modifiedIndex: number, value: string): string {
    const known = [this.#byIndex.get(modifiedIndex), this.#last.get(key), this.#tree?.look(key)?.value];
    const text = known.find((one) => one === value) ?? value;
    this.#byIndex.set(modifiedIndex, text);
    this.#last.set(key, text);
    return text;
  }
}
