// Orders a run's changes for a full quota or memory budget, which admit only writes that add no bytes.

import { FILE_BYTES, stringBytes } from "@kv/store";
import type { Change } from "./plan.ts";

/** Reports whether the changes together use no more memory than the keys that they replace. */
export function freesSpace(changes: readonly Change[]): boolean {
  return changes.reduce((sum, change) => sum + growthOf(change), 0) <= 0;
}

/**
 * Returns the changes in an order in which each growing write follows the writes that make room for it, in the same
 * batch if possible. Changes of directories keep their position.
 */
export function inFreeingOrder(changes: readonly Change[], batchLength: number): Change[] {
  const movable = changes.filter(isMovable).toSorted((a, b) => growthOf(b) - growthOf(a));
  const shrinking = movable.filter((change) => growthOf(change) <= 0);
  const growing = movable.slice(0, movable.length - shrinking.length);
  let freedBytes = 0;
  return changes.map((change, position) => {
    if (position % batchLength === 0) freedBytes = 0;
    if (!isMovable(change)) return change;
    const smallest = growing.at(-1);
    const fits = smallest !== undefined && (growthOf(smallest) <= freedBytes || shrinking.length === 0);
    const next = (fits ? growing : shrinking).pop() ?? change;
    freedBytes -= growthOf(next);
    return next;
  });
}

function isMovable({ before, after, isReplaced }: Change): boolean {
  return isReplaced !== true && before?.dir !== true && after?.value !== null;
}

function growthOf({ key, before, after }: Change): number {
  const bytesOf = (value: string | null): number => FILE_BYTES + stringBytes(key) + stringBytes(value ?? "");
  return (after === null ? 0 : bytesOf(after.value)) - (before === null ? 0 : bytesOf(before.value));
}
