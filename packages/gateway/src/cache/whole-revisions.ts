// Regroups the fragments of a watch, because the mirror applies a revision atomically.

import { heapLimitBytes } from "@kv/server/internal/memory";
import type { WatchEvent, WatchResponse } from "../etcd/messages.ts";

/**
 * The most events of one revision that the gateway collects. They must fit in the heap alongside the keys, and
 * applying them blocks the event loop.
 */
const REVISION_EVENTS_MAX = Math.min(250_000, heapLimitBytes() / 2_048);

/** Thrown if a revision has too many events to apply. The mirror must be reloaded instead. */
export class RevisionTooLargeError extends Error {
  override readonly name = "RevisionTooLargeError";
}

/**
 * Yields responses that each end with a complete revision.
 *
 * @throws {RevisionTooLargeError}
 */
export async function* wholeRevisions(
  responses: AsyncIterable<WatchResponse>,
): AsyncGenerator<WatchResponse, void, void> {
  const pending: WatchEvent[] = [];
  for await (const response of responses) {
    if (!response.fragment && pending.length === 0) {
      yield response;
      continue;
    }
    for (const event of response.events) pending.push(event);
    const lastRevision = pending.at(-1)?.kv.modRevision;
    const end = response.fragment
      ? pending.findIndex(({ kv }) => kv.modRevision === lastRevision)
      : pending.length;
    // A response without events would be taken for a progress notification.
    if (end > 0) yield { ...response, events: pending.splice(0, end) };
    if (pending.length > REVISION_EVENTS_MAX) throw new RevisionTooLargeError();
  }
}
