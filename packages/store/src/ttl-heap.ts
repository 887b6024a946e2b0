// A priority queue of nodes with a TTL. Each node stores its position, so any node can be removed.

import { assert } from "@kv/shared/assert";
import { compareText } from "@kv/shared/byte-strings";
import { MinHeap } from "./min-heap.ts";
import { pathOf, type StoreNode } from "./node.ts";
import type { UnixNanos } from "./timestamp.ts";

/**
 * A binary min-heap of nodes ordered by expiration.
 *
 * All members must expire nodes in the same order, regardless of insertion history. Ties are therefore broken
 * by modifiedIndex and then by path.
 */
export class TtlHeap {
  readonly #heap = new MinHeap(isBefore, (node, position) => (node.heapPosition = position));
  readonly #nodes = this.#heap.items;

  get size(): number {
    return this.#nodes.length;
  }

  /** Returns the node that expires first, or null if the heap is empty. */
  top(): StoreNode | null {
    return this.#nodes[0] ?? null;
  }

  /** Returns up to `limit` nodes that expire at or before `cutoff`, unordered. */
  dueBy(cutoff: UnixNanos, limit: number): StoreNode[] {
    const due: StoreNode[] = [];
    const positions = [0];
    for (let at = positions.pop(); at !== undefined && due.length < limit; at = positions.pop()) {
      const node = this.#nodes[at];
      // its heap descendants expire even later
      if (node === undefined || (node.expiration ?? 0n) > cutoff) continue;
      due.push(node);
      positions.push(2 * at + 1, 2 * at + 2);
    }
    return due;
  }

  /** Adds a node with an expiration. */
  add(node: StoreNode): void {
    assert(node.expiration !== null, "a node in the TTL heap has an expiration");
    assert(node.heapPosition === -1, "a node is in the TTL heap at most once");
    this.#heap.add(node);
  }

  /** Removes a node, if it is in the heap. */
  remove(node: StoreNode): void {
    const position = node.heapPosition;
    if (position === -1) return;
    assert(this.#nodes[position] === node, "a node knows its position in the TTL heap");
    node.heapPosition = -1;
    this.#heap.removeAt(position);
  }

  /** Throws if the heap order or a position is wrong. For tests. */
  checkInvariants(): void {
    this.#nodes.forEach((node, position) => {
      assert(node.heapPosition === position, "a node knows its position in the TTL heap");
      const parent = this.#nodes[(position - 1) >> 1];
      if (position > 0 && parent !== undefined) assert(!isBefore(node, parent), "no child expires first");
    });
  }
}

function isBefore(a: StoreNode, b: StoreNode): boolean {
  const x = a.expiration ?? 0n;
  const y = b.expiration ?? 0n;
  if (x !== y) return x < y;
  if (a.modifiedIndex !== b.modifiedIndex) return a.modifiedIndex < b.modifiedIndex;
  return compareText(pathOf(a), pathOf(b)) < 0;
}
