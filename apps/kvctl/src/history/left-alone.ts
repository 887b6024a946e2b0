// Decides which changes a rollback undoes. It leaves alone the keys that belong to running programs.

import { isQueueItem } from "@kv/server/internal/history";
import { isWithin, parentOf } from "../tree/key-path.ts";
import type { KeyChange, Revision } from "./past.ts";

export type NetChange = Pick<KeyChange, "before" | "after">;

/**
 * Returns the net change of each key within `root`, including the contents of removed directories. These count as
 * expiring if their directory did.
 */
export function netChanges({ changes }: Revision, root: string): Map<string, NetChange> {
  const net = new Map<string, NetChange>();
  const add = (key: string, { before, after }: NetChange): void => {
    const earlier = net.get(key);
    net.set(key, { before: earlier === undefined ? before : earlier.before, after });
  };
  for (const change of changes) {
    if (isWithin(change.key, root)) add(change.key, change);
    const expiring = new Set<string>();
    for (const [key, version] of change.removal?.contents ?? []) {
      const expires = version.expires || change.before?.expires === true || expiring.has(parentOf(key));
      if (expires) expiring.add(key);
      add(key, { before: { ...version, expires }, after: null });
    }
  }
  return net;
}

/** Reports whether a rollback would restore the key's previous state, unless it has a TTL or lease by then. */
export function isRestorable(key: string, { before, after }: NetChange): boolean {
  return !isQueueItem(key) && (before ?? after)?.expires === false;
}
