// Keeps the children of a large directory in byte order, so that a page starts with a binary search. The
// nodes are held in short sorted blocks, like the leaves of a B-tree.

import { compareText } from "@kv/shared/byte-strings";

/** A longer block is split, because an insertion moves the rest of its block. */
const BLOCK_LENGTH_MAX = 256;

interface Named {
  readonly name: string;
}

/** A sorted set of nodes with distinct names. */
export class NameIndex<T extends Named> {
  /** The number of positions in the `ChildMap` that the index covers. The map maintains it. */
  covered = 0;
  /** A block is empty only if it is the only one. */
  readonly #blocks: T[][] = [[]];
  /** The weights of the blocks that `sum` has added up and that have not changed since. */
  #weights: Map<T[], number> | null = null;
  /** Where the last node was deleted. The delete of a range finds its next node there. */
  #deletedAt = { number: 0, offset: 0 };

  add(node: T): void {
    const { number, block, offset } = this.#seek(node.name);
    this.#weights?.delete(block);
    block.splice(offset, 0, node);
    if (block.length <= BLOCK_LENGTH_MAX) return;
    this.#blocks.splice(number, 1, block.slice(0, BLOCK_LENGTH_MAX / 2), block.slice(BLOCK_LENGTH_MAX / 2));
  }

  delete({ name }: Named): void {
    const last = this.#deletedAt;
    const isNext = this.#blocks[last.number]?.[last.offset]?.name === name;
    const { number, offset } = isNext ? last : this.#seek(name);
    const block = this.#blocks[number]!;
    this.#weights?.delete(block);
    if (block[offset]?.name !== name) return;
    if (offset === 0) block.shift();
    else block.splice(offset, 1);
    if (!isNext) this.#deletedAt = { number, offset };
    if (block.length === 0 && this.#blocks.length > 1) this.#blocks.splice(number, 1);
  }

  /** Yields the nodes from the name `first` up to `end`. Nodes that are added or removed meanwhile may be included. */
  *from(first: string, end: string | null = null): Generator<T, void, void> {
    for (let name = first; ;) {
      const { block, offset } = this.#seek(name);
      if (offset === block.length) return;
      name = `${block.at(-1)!.name}\0`; // the smallest name after this block
      const isLast = end !== null && compareText(name, end) > 0;
      yield* block.slice(offset, isLast ? lowerBound(end, block.length, (at) => block[at]!) : block.length);
      if (isLast) return;
    }
  }

  /** Returns the total weight of the nodes from the name `first` up to `end`. `weigh` must be the same in every call. */
  sum(first: string, end: string | null, weigh: (node: T) => number): number {
    if (end !== null && compareText(first, end) >= 0) return 0;
    const weights = (this.#weights ??= new Map<T[], number>());
    const weightOf = (nodes: readonly T[]): number => nodes.reduce((sum, node) => sum + weigh(node), 0);
    const start = this.#seek(first);
    const stop = end === null ? null : this.#seek(end);
    let total =
      weightOf(stop?.block.slice(0, stop.offset) ?? []) - weightOf(start.block.slice(0, start.offset));
    for (let number = start.number; number < (stop?.number ?? this.#blocks.length); number++) {
      const block = this.#blocks[number]!;
      const weight = weights.get(block) ?? weightOf(block);
      weights.set(block, weight);
      total += weight;
    }
    return total;
  }

  /** Notes that the weight of a node has changed. */
  reweigh({ name }: Named): void {
    this.#weights?.delete(this.#seek(name).block);
  }

  /** Finds the first node that does not sort before `name`, or else the end of the last block. */
  #seek(name: string): { number: number; block: T[]; offset: number } {
    const blocks = this.#blocks;
    const number = lowerBound(name, blocks.length - 1, (at) => blocks[at]!.at(-1)!);
    const block = blocks[number]!;
    return { number, block, offset: lowerBound(name, block.length, (at) => block[at]!) };
  }
}

function lowerBound(name: string, length: number, nodeAt: (position: number) => Named): number {
  let low = 0;
  for (let high = length; low < high;) {
    const middle = (low + high) >>> 1;
    if (compareText(nodeAt(middle).name, name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
