// Computes the writes that an import needs.

import { wasOwned } from "../holders/ownership.ts";
import { parentOf } from "../keys/path.ts";
import type { EventNode } from "../live/messages.ts";
import { contentOf, hasContent, type Entry } from "./entries.ts";

/** One planned write. */
export interface Step {
  /** The absolute key. */
  readonly key: string;
  readonly entry: Entry;
  /** The existing value and the index to compare against, or null for a new key. */
  readonly now: { readonly index: number; readonly value: Entry["value"] } | null;
}

export interface Plan {
  /** Directories come before their contents. */
  readonly steps: readonly Step[];
  readonly sameCount: number;
  /** Keys that are a directory on one side and a value on the other. Descendants are not listed. */
  readonly clashes: readonly string[];
  /** The keys of locks, elections and queue claims, which are never written. */
  readonly owned: readonly string[];
}

/** Compares a file's entries with `nodes`, which are `root` and its current descendants. */
export function planImport(entries: readonly Entry[], root: string, nodes: readonly EventNode[]): Plan {
  const present = new Map(nodes.map((node) => [node.key ?? "", node]));
  const steps: Step[] = [];
  const clashes = new Set<string>();
  const owned: string[] = [];
  let sameCount = 0;
  for (const entry of entries) {
    const key = root + entry.key;
    const node = present.get(key);
    const valueAbove = node === undefined ? valueAboveOf(key, present) : null;
    if (wasOwned(key, entry.value, entry.ttl !== null)) owned.push(key);
    else if (valueAbove !== null) clashes.add(valueAbove);
    else if (node === undefined) {
      if (key !== "") steps.push({ key, entry, now: null });
    } else if ((node.dir === true) !== (entry.value === null)) clashes.add(key);
    else if (entry.value === null || hasContent(node, entry.value)) sameCount++;
    else steps.push({ key, entry, now: { index: node.modifiedIndex, value: contentOf(node) } });
  }
  return { steps, sameCount, clashes: [...clashes], owned };
}

/** Returns the ancestor of `key` that is a value instead of a directory, or null. */
function valueAboveOf(key: string, present: ReadonlyMap<string, EventNode>): string | null {
  for (let above = parentOf(key); above !== ""; above = parentOf(above)) {
    const node = present.get(above);
    if (node !== undefined) return node.dir === true ? null : above;
  }
  return null;
}
