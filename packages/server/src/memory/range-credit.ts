// Finds the files and directories that the range deletes of a v3 transaction would remove from a subtree.

import { compareText } from "@kv/shared/byte-strings";
import type { Store } from "@kv/store";
import { boundsBelow, boundsOf, keyOfStorePath, storedValueOf, type KeyRange } from "@kv/store/internal";
import type { Branch } from "../entries/changes.ts";
import { KEYS_NAMESPACE } from "../entries/v2/request.ts";
import { growthBound, isWithin, newNodeBytes, parentOf, type FreedNode } from "./subtree-growth.ts";

/**
 * The most keys that are visited for one branch of a transaction. Deleting a third of that many keys frees as much as a
 * request within the default limits can add.
 */
const VISITED_KEYS_MAX = 49_152;

/** Lists removed nodes, each directory after its children, until they offset the most that the branch can add. */
export function freedByRanges(
  store: Store,
  root: string,
  { changes, deletedRanges = [] }: Branch,
): FreedNode[] {
  const freed: FreedNode[] = [];
  if (deletedRanges.length === 0) return freed;
  /** The paths that earn no credit: those that the branch writes, their ancestors, and those already counted. */
  const seen = new Set<string>();
  for (const { path } of changes)
    for (let at = path; at !== "" && !seen.has(at); at = parentOf(at)) seen.add(at);
  const removedChildren = new Map<string, number>();
  let [wantedBytes, visitedCount] = [growthBound(changes), 0];
  const needsMore = (): boolean => wantedBytes > 0 && visitedCount < VISITED_KEYS_MAX;
  const remove = (file: string, keptDepth: number): boolean => {
    visitedCount++;
    for (let [path, depth] = [file, file.split("/").length - 2]; isWithin(path, root) && !seen.has(path);) {
      const value = storedValueOf(store.usage.at(path));
      const sizeBytes = newNodeBytes(path, value);
      seen.add(path);
      freed.push({ path, sizeBytes, isDirectory: value === null });
      wantedBytes -= sizeBytes;
      path = parentOf(path);
      const count = (removedChildren.get(path) ?? 0) + 1;
      removedChildren.set(path, count);
      depth--;
      const isParentRemoved = depth > keptDepth && store.peekNode(path)?.children?.size === count;
      if (!isParentRemoved) break;
    }
    return needsMore();
  };
  for (const range of deletedRanges)
    for (const part of partsWithin(range, root))
      if (needsMore()) store.flat.visitPaths(part, (path) => remove(path, range.keptDepth ?? 0));
  return freed;
}

/** Returns the parts of a range that may have keys at or below a store path. */
function partsWithin(range: KeyRange, root: string): KeyRange[] {
  if (range.rangeEnd === "" || isWithin(KEYS_NAMESPACE, root)) return [range];
  const [{ from, to }, ownKey] = [boundsOf(range), keyOfStorePath(root)];
  if (ownKey === null) return [];
  return [boundsOf({ key: ownKey, rangeEnd: "" }), ...boundsBelow(root)].flatMap((limits) => {
    const key = compareText(from, limits.from) > 0 ? from : limits.from;
    const end = lowerEnd(to, limits.to);
    return end === null || compareText(key, end) < 0 ? { key, rangeEnd: end ?? "\0" } : [];
  });
}

/** Returns the lower of two ends of ranges, where null means no end. */
function lowerEnd(a: string | null, b: string | null): string | null {
  if (a === null || b === null) return a ?? b;
  return compareText(b, a) < 0 ? b : a;
}
