// Keeps the visible children of a large directory in byte order, so that a page starts with a binary search. The
// nodes are held in short sorted blocks, like the leaves of a B-tree. Hot path.

import { compareText } from "./byte-strings.ts";
import type { StoreNode } from "./node.ts";
import { isHiddenName } from "./path.ts";

/** A longer block is split, because an insertion moves the rest of its block. */
const BLOCK_LENGTH_MAX = 256;

/** A sorted set of nodes with distinct names. It ignores hidden nodes. */
export class NameIndex {
  /** The number of positions in the `ChildMap` that the index covers. The map maintains it. */
  covered = 0;
  /** A block is empty only if it is the only one. */
  readonly #blocks: StoreNode[][] = [[]];

  add(node: StoreNode): void {
    if (isHiddenName(node.name)) return;
    const { number, block, offset } = this.#seek(node.name);
    block.splice(offset, 0, node);
    if (block.length <= BLOCK_LENGTH_MAX) return;
    this.#blocks.splice(number, 1, block.slice(0, BLOCK_LENGTH_MAX / 2), block.slice(BLOCK_LENGTH_MAX / 2));
  }

  delete(name: string): void {
    const { number, block, offset } = this.#seek(name);
    if (block[offset]?.name === name) block.splice(offset, 1);
    if (block.length === 0 && this.#blocks.length > 1) this.#blocks.splice(number, 1);
  }

  /** Yields the nodes from the name `first` on. Nodes that are added or removed meanwhile may be included. */
  *from(first: string): Generator<StoreNode, void, void> {
    for (let name = first; ;) {
      const { block, offset } = this.#seek(name);
      if (offset === block.length) return;
      name = `${block.at(-1)!.name}\0`; // the smallest name after this block
      yield* block.slice(offset);
    }
  }

  /** Finds the first node that does not sort before `name`, or else the end of the last block. */
  #seek(name: string): { number: number; block: StoreNode[]; offset: number } {
    const blocks = this.#blocks;
    const number = lowerBound(name, blocks.length - 1, (at) => blocks[at]!.at(-1)!);
    const block = blocks[number]!;
    return { number, block, offset: lowerBound(name, block.length, (at) => block[at]!) };
  }
}

function lowerBound(name: string, length: number, nodeAt: (position: number) => StoreNode): number {
  let low = 0;
  for (let high = length; low < high;) {
    const middle = (low + high) >>> 1;
    if (compareText(nodeAt(middle).name, name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
