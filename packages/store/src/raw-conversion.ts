// Converts the values of a tree to their raw form after the feature level has risen. It works in slices, so that the
// upgrade does not block. Each value counts as text until it is converted.

import { rawFormOf } from "./binary-value.ts";
import type { StoreNode } from "./node.ts";
import type { TreeSize } from "./tree-size.ts";
import { addToAncestors } from "./usage.ts";

/** The number of nodes per slice, which takes one or two milliseconds. */
const SLICE_NODES = 10_000;

/** The UTF-16 units of a text that take about as long as visiting a node. */
const NODE_UNITS = { scanned: 512, converted: 32 };

/** A walk over a tree that may change between slices. Values that are written meanwhile are raw already. */
export class RawConversion {
  readonly #size: TreeSize;
  readonly #open: { readonly directory: StoreNode; readonly children: Iterator<StoreNode> }[] = [];

  constructor(root: StoreNode, size: TreeSize) {
    this.#size = size;
    this.#enter(root);
  }

  /** Converts one slice, and reports whether the tree is complete. */
  step(): boolean {
    const open = this.#open;
    // A removed directory must not change, because its cost has been subtracted.
    const removedAt = open.findIndex(({ directory }) => !isInParent(directory));
    if (removedAt !== -1) open.length = removedAt;
    for (let left = SLICE_NODES; left > 0; left--) {
      const next = open.at(-1)?.children.next();
      if (next === undefined) return true;
      if (next.done === true) open.pop();
      else if (next.value.children !== null) this.#enter(next.value);
      else left -= this.#convert(next.value);
    }
    return false;
  }

  #enter(directory: StoreNode): void {
    if (directory.children !== null) this.#open.push({ directory, children: directory.children.values() });
  }

  /** Returns the work that it has done, in nodes. */
  #convert(file: StoreNode): number {
    const { stored } = file;
    const raw = rawFormOf(stored);
    if (raw !== stored && isInParent(file)) {
      addToAncestors(file, this.#size.rewritten(stored, raw), 0, 0);
      file.stored = raw;
    }
    if (typeof stored !== "string" && stored.isBytes) return 0;
    return stored.length / (raw === stored ? NODE_UNITS.scanned : NODE_UNITS.converted);
  }
}

function isInParent(node: StoreNode): boolean {
  return node.parent === null || node.parent.children?.get(node.name) === node;
}
