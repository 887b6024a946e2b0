// Names the keys of a queue. docs/reference/recipe-keys.md specifies them for other clients and for the server.
//
//   DIR/items/NAME          the job
//   DIR/claims/NAME         a consumer's ID with a heartbeat, or a wait that ends with the key's TTL
//   DIR/tries/NAME          the number of deliveries, which each claim increments
//   DIR/undelivered/NAME    a dead letter
//   DIR/claim-tickets/UUID  briefly, while consumers compete (queue-ticket.ts)
//
// A delay or a backoff is a claim without a consumer. The server's clock therefore ends it, and consumers of every
// release respect it. `tries` and `undelivered` sort after `items`, so a plain listing reaches the items first.

import { ClientError } from "../../errors.ts";
import { randomUuid } from "../../runtime/uuid.ts";

/** The subdirectory of the attempt counters. */
export const TRIES = "tries";
/** The subdirectory of the dead letters. */
export const UNDELIVERED = "undelivered";

/** Ten years. A longer wait is probably a timestamp. */
const WAIT_MAX_MS = 10 * 365 * 86_400_000;
const DUE_DIGITS = 15;

/** Returns the last component of a key. */
export function nameOf(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/** Returns a name that sorts by due time, so that the server need not look at the jobs that are due later. */
export function delayedName(delayMs: number): string {
  // oxlint-disable-next-line no-restricted-globals -- names from all producers must compare, and decide only the order
  const dueMs = Math.ceil(Date.now() + delayMs);
  return `delayed-${String(dueMs).padStart(DUE_DIGITS, "0")}-${randomUuid()}`;
}

/** Returns the TTL of a claim that lasts at least `waitMs`. */
export function ttlOf(waitMs: number): number {
  return Math.ceil(waitMs / 1_000);
}

/** @throws {ClientError} E_CONFIG unless the option is a valid duration */
export function checkWait(name: string, waitMs: number): void {
  if (typeof waitMs === "number" && waitMs >= 0 && waitMs <= WAIT_MAX_MS) return;
  throw new ClientError("E_CONFIG", `${name} must be between 0 and ten years in milliseconds, got ${waitMs}`);
}
