// Finds the children of a directory that use the most memory.

import type { Store } from "@kv/store";
import { storePath } from "../entries/v2/request.ts";

const CHILDREN_MAX = 100;

/** The children that are examined without yielding, in a millisecond or two. */
const SLICE_CHILDREN = 10_000;

/** A name can have megabytes, which a report must not repeat a hundred times. */
const NAME_MAX_UNITS = 512;

type Subtree = NonNullable<ReturnType<Store["usage"]["at"]>>;

/** Returns the largest children of a key, largest first, and the number of all its children. Yields between slices. */
export function* largestChildren(
  usage: Store["usage"],
  key: string,
  listsHidden: boolean,
): Generator<void, { readonly largest: readonly Subtree[]; readonly childCount: number }, void> {
  let largest: Subtree[] = [];
  let [seenCount, childCount, thresholdBytes] = [0, 0, 0];
  for (const child of usage.children(storePath(key))) {
    if (++seenCount % SLICE_CHILDREN === 0) yield;
    if (!listsHidden && child.name.startsWith("_")) continue;
    childCount++;
    if (child.sizeBytes > thresholdBytes && largest.push(child) === 2 * CHILDREN_MAX) {
      largest = keepLargest(largest);
      thresholdBytes = largest.at(-1)?.sizeBytes ?? 0;
    }
  }
  return { largest: keepLargest(largest), childCount };
}

/**
 * Returns the largest child of a key, or the descendant that holds most of that child. It examines one slice of
 * children, and names their directory if a larger one could follow.
 */
export function largestConsumer(
  usage: Store["usage"],
  key: string,
): { largest: string; largestBytes: number } {
  let [largest, largestBytes] = [key, usage.at(storePath(key))?.sizeBytes ?? 0];
  for (let left = SLICE_CHILDREN; left > 0 && largest.length < NAME_MAX_UNITS;) {
    let [best, unseenBytes] = [{ name: "", sizeBytes: 0 }, largestBytes];
    for (const child of usage.children(storePath(largest))) {
      if (child.sizeBytes > best.sizeBytes) best = child;
      unseenBytes -= child.sizeBytes;
      if (best.sizeBytes > unseenBytes || --left === 0) break;
    }
    if (best.sizeBytes <= (largest === key ? unseenBytes : largestBytes / 2)) break;
    [largest, largestBytes] = [childKey(largest, best.name), best.sizeBytes];
  }
  return { largest, largestBytes };
}

/** Returns the key of a directory's child for display: shortened, and as valid Unicode. */
export function childKey(key: string, name: string): string {
  const shown = name.length > NAME_MAX_UNITS ? `${name.slice(0, NAME_MAX_UNITS)}…` : name;
  return `${key === "/" ? "" : key}/${shown}`.toWellFormed();
}

function keepLargest(children: readonly Subtree[]): Subtree[] {
  const sorted = children.toSorted((a, b) => b.sizeBytes - a.sizeBytes || (a.name < b.name ? -1 : 1));
  return sorted.slice(0, CHILDREN_MAX);
}
