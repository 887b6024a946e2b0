// Reverts a change by compare-and-swap, with the same writes and undo actions as the editor.

import { isOwned, NOT_RESTORED } from "../holders/ownership.ts";
import { isRemoval } from "../keys/names.ts";
import { expiryOf, isSameContent, readNodes, valueOf, type Expiry, type StoredValue } from "../keys/value.ts";
import { createValue, deleteValue, replaceValue, whileSame } from "../keys/writes.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { ApiError, Code } from "../session/api.ts";

/** Returns why an event cannot be reverted, or null if it can. */
export function obstacleToRevert({ action, node, prevNode }: KeyEvent, nowMs: number): string | null {
  if (node.dir === true || prevNode?.dir === true) return "A change to a directory cannot be reverted.";
  if (action === "expire") return "An expiry cannot be reverted.";
  if (prevNode !== undefined && isOwned(prevNode)) return NOT_RESTORED;
  if (isOwned(node))
    return "This key belongs to a lock, election or queue claim. To release it, delete the key.";
  // If the key still has a TTL, the revert keeps that one.
  const hasExpired = prevNode !== undefined && (ttlLeft(prevNode, nowMs) ?? 1) <= 0;
  return hasExpired && (isRemoval({ action, node }) || node.expiration === undefined)
    ? "The previous value's TTL has expired, so it cannot be restored."
    : null;
}

/**
 * Restores the state before `event`, if the key is still as the event left it. Nothing is written once `gone`
 * is aborted.
 *
 * @throws {ApiError} with code 101 if the key has changed since
 */
export async function revert(event: KeyEvent, gone: AbortSignal): Promise<void> {
  const { node, prevNode } = event;
  const key = node.key ?? "";
  // Compare the content rather than the index: a TTL refresh or the revert of a later change alters only that.
  const [current] = (await readNodes([key], new AbortController().signal)).nodes;
  if (gone.aborted) return;
  const obstacle = obstacleToRevert(event, Date.now());
  if (obstacle !== null) throw new ApiError(0, 0, obstacle);
  if (isRemoval(event) ? current !== undefined : current === undefined || !isSameState(current, node))
    throw new ApiError(0, Code.CompareFailed, "The key has changed.");
  if (prevNode === undefined) return deleteValue(valueOf(current ?? node));
  const { bytes, text } = valueOf(prevNode);
  if (current === undefined) return createValue(key, bytes ?? text, restoredExpiry(prevNode, null));
  return whileSame(valueOf(current), (now) =>
    replaceValue(now, bytes ?? text, restoredExpiry(prevNode, now)),
  );
}

function isSameState(a: EventNode, b: EventNode): boolean {
  const hasSameExpiry = a.lease === b.lease && (a.expiration === undefined) === (b.expiration === undefined);
  return a.dir !== true && hasSameExpiry && isSameContent(valueOf(a), valueOf(b));
}

/** If both values have a TTL, the current one is kept, because the client that refreshes it relies on it. */
function restoredExpiry(previous: EventNode, current: StoredValue | null): Expiry {
  if (previous.lease !== undefined) return { lease: previous.lease };
  const ttl = ttlLeft(previous, Date.now());
  if (ttl === null) return null;
  return current !== null && current.expiresAtMs !== null ? expiryOf(current) : Math.max(1, ttl);
}

/** Returns the seconds left, or null without a TTL. The TTL at the event bounds the error of a slow clock. */
function ttlLeft({ expiration, ttl = 0 }: EventNode, nowMs: number): number | null {
  return expiration === undefined ? null : Math.min(ttl, Math.ceil((Date.parse(expiration) - nowMs) / 1_000));
}
