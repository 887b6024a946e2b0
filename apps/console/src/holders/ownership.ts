// Recognizes the keys through which a client holds a lock, a leadership or a queue item. The console never
// creates such a key: a client up to 1.0.0 would take the copy for its own, and continue alongside its successor.

import { isV3Contender } from "@kv/shared/contender-keys";
import type { Expiry } from "../keys/value.ts";
import type { EventNode } from "../live/messages.ts";

const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}(?:\/|$)/;

/** `lock` also covers elections and waiters. */
export type Ownership = "lock" | "claim";

/** The error for a write that would bring such a key back. */
export const NOT_RESTORED =
  "The key of a lock, election or queue claim cannot be restored, because two clients could then hold it.";

/** Returns what a key holds, or null for an ordinary key. */
export function ownershipOf(
  key: string,
  value: string | Uint8Array | null,
  expiry: Expiry,
): Ownership | null {
  if (typeof expiry === "object" && isV3Contender({ key, ...expiry })) return "lock";
  const id = UUID.exec(value instanceof Uint8Array ? new TextDecoder().decode(value) : (value ?? ""))?.[0];
  if (id === undefined || expiry === null) return null;
  if (id.endsWith("/")) return /\/\d{20}$/.test(key) ? "lock" : null;
  // A claim is named after its item, which need not be an in-order key.
  return /\/claims\/[^/]+$/.test(key) ? "claim" : null;
}

/** Reports whether an exported key held a lock or a claim. A leased lock has no TTL in older exports. */
export function wasOwned(key: string, value: string | Uint8Array | null, hasTtl: boolean): boolean {
  const ownership = ownershipOf(key, value, Infinity);
  return hasTtl ? ownership !== null : ownership === "lock" && !isQueueItem(key);
}

/** Reports whether a key is where a queue keeps its items, which may have any name and value. */
export function isQueueItem(key: string): boolean {
  return /\/items\/[^/]+$/.test(key);
}

/** Reports whether a node of an event holds a lock or a claim. */
export function isOwned({ key = "", value, expiration, lease }: EventNode): boolean {
  const ttl = expiration === undefined ? null : Infinity;
  return ownershipOf(key, value ?? null, lease === undefined ? ttl : { lease }) !== null;
}

/** Returns the label in a lock's value. */
export function labelOf(value: string): string {
  return value.replace(UUID, "");
}

/** What happens if a key is deleted. */
export const DELETION_EFFECTS = {
  holder:
    "The next waiter acquires the lock immediately. The holder keeps working until its next heartbeat, so both can run for up to one TTL, but its fenced writes fail. An etcd v3 holder may never notice.",
  waiter: "The waiter loses its position and joins the end of the line. An etcd v3 waiter does not rejoin.",
  claim:
    "Another consumer can take the item immediately. The current consumer keeps working until its next heartbeat, so the item may be processed twice.",
} as const;
