// Computes the writes that an import needs.

import { parentOf } from "../keys/path.ts";
import { nodesOf, type Entry, type TreeNode } from "./entries.ts";

/** One planned write. */
export interface Step {
  /** The absolute key. */
  readonly key: string;
  readonly entry: Entry;
  /** The existing value and the index to compare against, or null for a new key. */
  readonly now: { readonly index: number; readonly value: string } | null;
}

export interface Plan {
  /** Directories come before their contents. */
  readonly steps: readonly Step[];
  readonly sameCount: number;
  /** Keys that are a directory on one side and a value on the other. Descendants are not listed. */
  readonly clashes: readonly string[];
}

/** Compares a file's entries with `tree`, the current contents of `root`, which is null if missing. */
export function planImport(entries: readonly Entry[], root: string, tree: TreeNode | null): Plan {
  const present = new Map<string, TreeNode>();
  if (tree !== null) for (const node of nodesOf(tree)) present.set(node.key ?? "", node);
  const steps: Step[] = [];
  const clashes = new Set<string>();
  let sameCount = 0;
  for (const entry of entries) {
    const key = root + entry.key;
    const node = present.get(key);
    const valueAbove = node === undefined ? valueAboveOf(key, present) : null;
    if (valueAbove !== null) clashes.add(valueAbove);
    else if (node === undefined) {
      if (key !== "") steps.push({ key, entry, now: null });
    } else if ((node.dir === true) !== (entry.value === null)) clashes.add(key);
    else if (entry.value === null || node.value === entry.value) sameCount++;
    else steps.push({ key, entry, now: { index: node.modifiedIndex, value: node.value ?? "" } });
  }
  return { steps, sameCount, clashes: [...clashes] };
}

/** Returns the ancestor of `key` that is a value instead of a directory, or null. */
function valueAboveOf(key: string, present: ReadonlyMap<string, TreeNode>): string | null {
  for (let above = parentOf(key); above !== ""; above = parentOf(above)) {
    const node = present.get(above);
    if (node !== undefined) return node.dir === true ? null : above;
  }
  return null;
}
