// Tracks the size of a tree. A large removed directory is subtracted in slices by later calls, so that the
// delete does not block.

import type { StoredValue } from "./binary-value.ts";
import { nodeBytes, storedBytes } from "./memory-cost.ts";
import type { StoreNode } from "./node.ts";

/** The number of nodes subtracted per call, which takes less than a millisecond. */
const SLICE_NODES = 10_000;

/** Counts the files of a tree, the length of their values and the memory of all nodes. */
export class TreeSize {
  #fileCount = 0;
  #valueChars = 0;
  #sizeBytes = 0;
  /** The stack of iterators over removed nodes that have not been subtracted yet. */
  readonly #removed: Iterator<StoreNode>[] = [];

  /** The number of files. It is briefly too high after a large directory is removed. */
  get fileCount(): number {
    return this.#fileCount;
  }

  /** The total length of all values in UTF-16 units. */
  get valueChars(): number {
    return this.#valueChars;
  }

  /** Estimated memory of all nodes except the root. Includes removed nodes until `settle` has reached them. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  added(node: StoreNode): void {
    if (node.parent !== null) this.#sizeBytes += nodeBytes(node);
    if (node.children !== null) return;
    this.#fileCount++;
    this.#valueChars += node.stored.length;
  }

  /** Records a change to a file's value, and returns the bytes by which it grew. */
  rewritten(previous: StoredValue, value: StoredValue): number {
    const growthBytes = storedBytes(value) - storedBytes(previous);
    this.#valueChars += value.length - previous.length;
    this.#sizeBytes += growthBytes;
    return growthBytes;
  }

  /** Records the removal of a node and its descendants, and subtracts up to `nodeCount` nodes now. */
  removed(node: StoreNode, nodeCount: number = SLICE_NODES): void {
    if (node.children === null && this.#removed.length === 0 && nodeCount > 0) return this.#subtract(node);
    this.#removed.push([node].values());
    this.settle(nodeCount);
  }

  /**
   * Subtracts up to `nodeCount` removed nodes. Call it periodically, because they stay in memory until then.
   */
  settle(nodeCount: number = SLICE_NODES): void {
    const open = this.#removed;
    for (let left = nodeCount; left > 0; left--) {
      const next = open.at(-1)?.next();
      if (next === undefined) return;
      if (next.done === true) {
        open.pop();
        continue;
      }
      this.#subtract(next.value);
      if (next.value.children !== null) open.push(next.value.children.values());
    }
  }

  #subtract(node: StoreNode): void {
    this.#sizeBytes -= nodeBytes(node);
    if (node.children !== null) return;
    this.#fileCount--;
    this.#valueChars -= node.stored.length;
  }
}
