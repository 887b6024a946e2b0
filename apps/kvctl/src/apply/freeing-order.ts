// Orders a run's changes for a full quota or memory budget, which admit only writes that add no bytes.

import type { Node } from "@kv/client";
import { DIRECTORY_BYTES, FILE_BYTES, stringBytes } from "@kv/store/internal";
import { parentOf, parentsOf } from "../tree/key-path.ts";
import { isDirectory } from "./plan.ts";
import type { Change } from "./plan.ts";

const NAMESPACE_BYTES = "/1".length;

type Live = ReadonlyMap<string, Node>;

/** Reports whether the changes together use no more memory than the keys that they replace. */
export function freesSpace(root: string, changes: readonly Change[], live: Live): boolean {
  const parents = new Set(changes.flatMap((change) => newParentsOf(change, live)));
  return (
    changes.reduce((sum, change) => sum + growthIn(root, change), bytesOfDirectories(root, parents)) <= 0
  );
}

/**
 * Returns the changes in an order in which each growing write follows the writes that make room for it. That is in the
 * same batch if possible, because a directory that exceeds its quota admits no batch that grows.
 */
export function inFreeingOrder(
  root: string,
  changes: readonly Change[],
  live: Live,
  batchLength: number,
): Change[] {
  const growthOf = (change: Change): number => growthIn(root, change);
  const files = changes.filter((change) => change.isReplaced !== true && !isDirectory(change));
  const sorted = files.toSorted((a, b) => growthOf(b) - growthOf(a));
  const [growing, shrinking] = [
    sorted.filter((one) => growthOf(one) > 0),
    sorted.filter((one) => growthOf(one) <= 0),
  ];
  // A file that makes way for a directory goes first. Whatever needs an emptied directory goes last.
  const ordered = changes.filter(({ isReplaced, before }) => isReplaced === true && before?.dir === false);
  const created = new Set<string>();
  let freedBytes = 0;
  while (shrinking.length > 0) {
    if (ordered.length % batchLength === 0) freedBytes = 0;
    const smallest = growing.at(-1);
    const parents =
      smallest === undefined ? [] : newParentsOf(smallest, live).filter((key) => !created.has(key));
    const neededBytes =
      smallest === undefined ? Infinity : growthOf(smallest) + bytesOfDirectories(root, parents);
    const next = (neededBytes <= freedBytes ? growing : shrinking).pop()!;
    if (next === smallest) for (const key of parents) created.add(key);
    freedBytes -= next === smallest ? neededBytes : growthOf(next);
    ordered.push(next);
  }
  const removals = changes.filter(({ before }) => before?.dir === true);
  return [...new Set([...ordered, ...removals, ...growing, ...changes])];
}

function newParentsOf({ key, after }: Change, live: Live): string[] {
  return after === null ? [] : parentsOf(key).filter((parent) => live.get(parent)?.dir !== true);
}

function growthIn(root: string, { key, before, after }: Change): number {
  const freedBytes = before === null ? 0 : bytesOf(root + key, before.dir ? null : (before.value ?? ""));
  return (after === null ? 0 : bytesOf(root + key, after.value)) - freedBytes;
}

function bytesOfDirectories(root: string, keys: Iterable<string>): number {
  let sizeBytes = 0;
  for (const key of keys) sizeBytes += bytesOf(root + key, null);
  return sizeBytes;
}

/** Returns what the server charges for a node, which includes its parent's store path. */
function bytesOf(key: string, value: string | null): number {
  const parent = parentOf(key);
  const pathBytes = NAMESPACE_BYTES + parent.length + stringBytes(key.slice(parent.length + 1));
  return pathBytes + (value === null ? DIRECTORY_BYTES : FILE_BYTES + stringBytes(value));
}
