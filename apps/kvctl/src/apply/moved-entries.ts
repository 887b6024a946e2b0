// Matches the keys of a file with live keys that have moved to `KEY/~value`, for `apply` and `diff`.

import type { Node } from "@kv/client";
import { isV3LockKey } from "@kv/shared/contender-keys";
import { canMove, isValuePath, valuePathIn } from "@kv/store/internal";
import type { Entry } from "../dump/format.ts";
import { parentOf } from "../tree/key-path.ts";
import type { Change } from "./plan.ts";

/** Returns `entries` with each value at the path that its key has in `live`. Keys are relative to `root`. */
export function atLivePaths(
  root: string,
  entries: Iterable<Entry>,
  live: Iterable<readonly [string, Pick<Node, "lease" | "value">]>,
): Map<string, Entry> {
  // The directories that stand for a key have its value, or nothing but the keys of its lock.
  const isKey = new Map<string, boolean>();
  const withValue = new Set<string>();
  for (const [key, node] of live) {
    const parent = parentOf(key);
    if (isValuePath(key)) withValue.add(parent);
    isKey.set(parent, isKey.get(parent) !== false && isV3LockKey(key, node));
  }
  const placed = new Map<string, Entry>();
  for (const entry of entries) {
    let { key } = entry;
    if (entry.value !== null && canMove(root + key))
      for (; withValue.has(key) || isKey.get(key) === true; key = valuePathIn(key))
        placed.set(key, { key, value: null, ttl: null });
    placed.set(key, { ...entry, key });
  }
  return placed;
}

/** Adds a move for each file of `entries` whose directory holds only `~value` after the changes. */
export function withMovesUp(
  changes: readonly Change[],
  entries: ReadonlyMap<string, Entry>,
  live: ReadonlyMap<string, Node>,
): Change[] {
  const deleted = new Set(changes.filter(({ after }) => after === null).map(({ key }) => key));
  const others = [...live.keys()].filter((key) => !deleted.has(key) && !isValuePath(key));
  const shared = new Set(others.map(parentOf));
  const moves = [...entries].flatMap(([key, after]): Change[] => {
    const file = live.get(valuePathIn(key));
    if (after.value === null || file?.dir !== false || shared.has(key) || deleted.has(key)) return [];
    return [{ key, before: { ...file, value: after.value }, after, move: "up" }];
  });
  return [...changes, ...moves];
}
