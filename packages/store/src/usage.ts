// The memory and key count of each subtree. Every directory holds the totals of its descendants, so reading them takes
// constant time and a write updates three numbers per ancestor.

import { withBinaryValue } from "./binary-extern.ts";
import type { StoredValue } from "./binary-value.ts";
import { nodeBytes } from "./memory-cost.ts";
import type { StoreNode } from "./node.ts";
import { isHiddenName } from "./path.ts";
import type { Tree } from "./tree.ts";

/** A file, or a directory with all its descendants. */
interface Subtree {
  readonly name: string;
  /** Null for a directory. */
  readonly value: string | null;
  readonly sizeBytes: number;
  readonly fileCount: number;
}

/** Reads what the directories and the lease owners of a store use. Paths must be clean. */
export class StoreUsage {
  readonly #tree: () => Tree;

  constructor(tree: () => Tree) {
    this.#tree = tree;
  }

  /** The live number of leases of each owner that has any. */
  get leasesByOwner(): ReadonlyMap<string | null, number> {
    return this.#tree().leases.countByOwner;
  }

  /** Returns the form in which the store would keep a value, which decides its cost. */
  formOf(value: StoredValue): StoredValue {
    return this.#tree().formOf(value);
  }

  /** Returns null if the path does not exist. */
  at(path: string): Subtree | null {
    const node = this.#tree().look(path);
    return node === null ? null : subtreeOf(node);
  }

  /** Yields a directory's children, including hidden ones. The store may change during the iteration. */
  *children(path: string): Generator<Subtree, void, void> {
    for (const child of this.#tree().look(path)?.children?.values() ?? []) yield subtreeOf(child);
  }
}

/** Returns the cost of a node and its descendants. */
export function subtreeBytes(node: StoreNode): number {
  return nodeBytes(node) + (node.children?.totalBytes ?? 0);
}

/** Returns the number of files at or below a node. */
export function subtreeFiles(node: StoreNode): number {
  return node.children?.totalFiles ?? 1;
}

/** Returns the number of files at or below a node that a recursive listing of its parent shows. */
export function subtreeKeys(node: StoreNode): number {
  return isHiddenName(node.name) ? 0 : (node.children?.totalKeys ?? 1);
}

/** Adds a subtree to its parent's totals only, for building a tree from the bottom up. */
export function addToParent(node: StoreNode): void {
  const siblings = node.parent?.children;
  if (!siblings) return;
  siblings.totalBytes += subtreeBytes(node);
  siblings.totalFiles += subtreeFiles(node);
  siblings.totalKeys += subtreeKeys(node);
}

/** Changes the totals of all ancestors of a node. */
export function addToAncestors(
  node: StoreNode,
  sizeBytes: number,
  fileCount: number,
  keyCount: number,
): void {
  let visibleCount = keyCount;
  for (let child = node, at = node.parent; at?.children; child = at, at = at.parent) {
    at.children.totalBytes += sizeBytes;
    at.children.totalFiles += fileCount;
    if (visibleCount === 0) continue;
    at.children.totalKeys += visibleCount;
    if (child !== node) at.children.slotIndex?.reweigh(child);
    if (isHiddenName(at.name)) visibleCount = 0;
  }
}

function subtreeOf(node: StoreNode): Subtree {
  const { name } = node;
  const stored = node.children === null ? node.stored : null;
  const [sizeBytes, fileCount] = [subtreeBytes(node), subtreeFiles(node)];
  if (stored === null || typeof stored === "string") return { name, value: stored, sizeBytes, fileCount };
  return Object.assign(withBinaryValue({ name }, stored), { sizeBytes, fileCount });
}
