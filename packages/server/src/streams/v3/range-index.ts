// An interval tree of key ranges: a treap that is ordered by the ranges, in which each node knows the greatest end in
// its subtree. A search takes logarithmic time for each result.

import { compareText } from "@kv/shared/byte-strings";
import type { Bounds } from "@kv/store/internal";

interface Node<T> {
  readonly bounds: Bounds;
  readonly value: T;
  readonly priority: number;
  left: Node<T> | null;
  right: Node<T> | null;
  end: string | null;
}

/** Maps ranges to values. */
export class RangeIndex<T> {
  #root: Node<T> | null = null;

  get(bounds: Bounds): T | undefined {
    let node = this.#root;
    for (let order; node !== null && (order = compareBounds(bounds, node.bounds)) !== 0;)
      node = order < 0 ? node.left : node.right;
    return node?.value;
  }

  /** Adds a range that is not in the index. Priorities affect only the speed, and a client must not predict them. */
  add(bounds: Bounds, value: T): void {
    const [left, right] = split(this.#root, bounds);
    const node = { bounds, value, priority: Math.random(), left: null, right: null, end: bounds.to };
    this.#root = merge(merge(left, node), right);
  }

  delete(bounds: Bounds): void {
    this.#root = merge(...split(this.#root, bounds));
  }

  /** Returns the values of the ranges that overlap `bounds`. */
  overlapping({ from, to }: Bounds): T[] {
    const values: T[] = [];
    const visit = (node: Node<T> | null): void => {
      if (node === null || compareEnds(from, node.end) >= 0) return;
      visit(node.left);
      if (compareEnds(node.bounds.from, to) >= 0) return;
      if (compareEnds(from, node.bounds.to) < 0) values.push(node.value);
      visit(node.right);
    };
    visit(this.#root);
    return values;
  }
}

/** Returns the nodes before and after `bounds`, without the one that equals it. */
function split<T>(node: Node<T> | null, bounds: Bounds): [Node<T> | null, Node<T> | null] {
  if (node === null) return [null, null];
  const order = compareBounds(bounds, node.bounds);
  if (order === 0) return [node.left, node.right];
  const [left, right] = split(order < 0 ? node.left : node.right, bounds);
  return order < 0 ? [left, link(node, right, node.right)] : [link(node, node.left, left), right];
}

function merge<T>(left: Node<T> | null, right: Node<T> | null): Node<T> | null {
  if (left === null || right === null) return left ?? right;
  return left.priority > right.priority
    ? link(left, left.left, merge(left.right, right))
    : link(right, merge(left, right.left), right.right);
}

function link<T>(node: Node<T>, left: Node<T> | null, right: Node<T> | null): Node<T> {
  node.left = left;
  node.right = right;
  node.end = node.bounds.to;
  if (left !== null && compareEnds(left.end, node.end) > 0) node.end = left.end;
  if (right !== null && compareEnds(right.end, node.end) > 0) node.end = right.end;
  return node;
}

function compareBounds(a: Bounds, b: Bounds): number {
  return compareText(a.from, b.from) || compareEnds(a.to, b.to);
}

/** Null sorts after every key. */
function compareEnds(a: string | null, b: string | null): number {
  return a === null || b === null ? Number(a === null) - Number(b === null) : compareText(a, b);
}
