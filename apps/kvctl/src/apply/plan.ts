// Computes the writes that make a directory match a file.

import type { Node } from "@kv/client";
import type { Entry } from "../dump/format.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { isHidden, parentsOf } from "../tree/key-path.ts";

/** An entry that `undo` attaches to a lease again. */
export interface LeasedEntry extends Entry {
  readonly lease?: string | undefined;
}

/** One write. It creates, replaces or deletes a file, or creates or deletes an empty directory. */
export interface Change {
  /** The path relative to the directory. */
  readonly key: string;
  /** The node that the write expects to find, or null if the key must not exist. */
  readonly before: Node | null;
  /** Null for a deletion. */
  readonly after: LeasedEntry | null;
  /** Whether the write deletes a node to make way for one of the other kind, file or directory. */
  readonly isReplaced?: boolean;
  /** Set if the file `before` moves to `key` and keeps its lease: down to a `~value`, or up to replace its directory. */
  readonly move?: "down" | "up";
}

export interface PlanOptions {
  readonly prune: boolean;
  /** Selects keys that are pruned even without `prune`. */
  readonly replaces?: (key: string) => boolean;
  /** Whether to prune directories that already look empty. Default: false. */
  readonly prunesEmpty?: boolean;
  /** Whether to prune hidden keys too. Default: false. */
  readonly prunesHidden?: boolean;
  /** Whether to prune hidden and expiring keys too, and to compare leases. Default: false. */
  readonly isExact?: boolean;
  /** Selects keys that are never pruned, in addition to hidden and expiring ones. */
  readonly keeps?: (key: string) => boolean;
}

/** Reports whether a change creates or deletes a directory. */
export function isDirectory({ before, after, move }: Change): boolean {
  return before?.dir === true || after?.value === null || move === "up";
}

/** Reports whether a node has a TTL or a lease. */
export function expires(node: Node | undefined): boolean {
  return node !== undefined && (node.expiration !== null || node.lease !== undefined);
}

/**
 * Returns the changes in an order in which they can be written one by one. Both maps have relative keys, and
 * list a directory before its contents. `replaces` selects keys that are pruned even without `prune`.
 *
 * @throws {KvctlError} if a key that must be kept is in the way
 */
export function planChanges(
  live: ReadonlyMap<string, Node>,
  wanted: ReadonlyMap<string, LeasedEntry>,
  { prune, replaces, prunesEmpty = false, prunesHidden = false, isExact = false, keeps }: PlanOptions,
): Change[] {
  const isPruned = (key: string): boolean => prune || replaces?.(key) === true;
  const first: Change[] = [];
  const sets: Change[] = [];
  const deletions: Change[] = [];
  const last: Change[] = [];
  const filled = new Set([...wanted.keys()].flatMap(parentsOf));
  const isExpiring = (key: string): boolean =>
    [...parentsOf(key), key].some((path) => expires(live.get(path)));
  const isSpared = (key: string): boolean =>
    keeps?.(key) === true || (!isExact && ((!prunesHidden && isHidden(key)) || isExpiring(key)));
  const occupied = new Set([...live.keys()].filter(isSpared).flatMap((key) => [...parentsOf(key), key]));
  const replacedDirectories = new Set<string>();

  for (const [key, after] of wanted) {
    let before = live.get(key) ?? null;
    const isReplaced = before !== null && before.dir !== (after.value === null);
    if (before !== null && isReplaced) {
      const problem = `${onOneLine(before.key)} is ${before.dir ? "a directory" : "a key"}, but not in the file`;
      if (!isPruned(key)) throw failure(`${problem}; pass --prune to replace it`);
      if (occupied.has(key)) throw failure(`${problem}, and --prune keeps hidden and expiring keys`);
      if (before.dir) replacedDirectories.add(key);
      else first.push({ key, before, after: null, isReplaced });
      before = null;
    }
    if (before === null ? filled.has(key) : matches(before, after, isExact)) continue;
    if (before !== null && replaces?.(key) === true && isExpiring(key))
      throw failure(
        `${onOneLine(before.key)} has a TTL or lease, and a list item would overwrite it; remove it, or register it under a name that the list does not use`,
      );
    (after.value === null || isReplaced ? last : sets).push({ key, before, after });
  }

  for (const [key, before] of live)
    if (!before.dir && !wanted.has(key) && !occupied.has(key) && isPruned(key))
      deletions.push({ key, before, after: null });
  // A directory that looks empty may have hidden keys, so it would be reported as a difference on every run.
  // By default, remove only those that this run empties.
  const emptied = new Set(deletions.flatMap(({ key }) => parentsOf(key)));
  for (const [key, before] of [...live].toReversed()) {
    if (!before.dir || occupied.has(key)) continue;
    const isReplaced = [...parentsOf(key), key].some((path) => replacedDirectories.has(path));
    if (isReplaced || ((prunesEmpty || emptied.has(key)) && !wanted.has(key)))
      deletions.push({ key, before, after: null, isReplaced });
  }
  return [...first, ...sets, ...deletions, ...last];
}

function matches(node: Node, { value, ttl, lease }: LeasedEntry, isExact: boolean): boolean {
  const hasSameExpiry =
    expires(node) === ((ttl ?? lease) !== undefined) && (!isExact || node.lease === lease);
  return node.dir || (node.value === value && hasSameExpiry);
}
