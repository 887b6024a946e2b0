// Reduces a revision to the net change of each key, and classifies such changes.

import { isQueueItem } from "@kv/server/internal/history";
import { isWithin, parentOf } from "../tree/key-path.ts";
import type { KeyChange, Revision, Version } from "./past.ts";

export type NetChange = Pick<KeyChange, "before" | "after">;

/**
 * Returns the net change of each key within `root`, including the contents of removed directories. These count as
 * expiring if their directory did.
 */
export function netChanges({ changes }: Pick<Revision, "changes">, root: string): Map<string, NetChange> {
  const net = new Map<string, NetChange>();
  const add = (key: string, { before, after }: NetChange): void => {
    const earlier = net.get(key);
    net.set(key, { before: earlier === undefined ? before : earlier.before, after });
  };
  for (const change of changes) {
    if (isWithin(change.key, root)) add(change.key, change);
    if (change.removal === undefined) continue;
    const expiring = new Set<string>();
    for (const [key, version] of change.removal.contents ?? []) {
      const inherits = change.before?.expires === true || expiring.has(parentOf(key));
      if (inherits || version.expires) expiring.add(key);
      add(key, { before: inherits ? { value: version.value, expires: true } : version, after: null });
    }
  }
  return net;
}

/** Reports whether a rollback would restore the key's previous state, unless it has a TTL or lease by then. */
export function isRestorable(key: string, { before, after }: NetChange): boolean {
  return !isQueueItem(key) && (before ?? after)?.expires === false;
}

/** Compares everything except the time at which a TTL ends, which each heartbeat changes. */
export function isSameVersion(a: Version | null, b: Version | null): boolean {
  return a?.value === b?.value && a?.expires === b?.expires && a?.lease === b?.lease;
}

/** Reports whether a change is a registration or a heartbeat: it leaves a key expiring that was not permanent. */
export function isRoutine({ before, after }: NetChange): boolean {
  return after?.expires === true && before?.expires !== false;
}

/** Returns the version if it is that of a file. */
export function fileOf(version: Version | null | undefined): Version | null {
  return typeof version?.value === "string" ? version : null;
}

/** Reports whether a key was a file before or after its change. */
export function hasFile({ before, after }: NetChange): boolean {
  return (fileOf(before) ?? fileOf(after)) !== null;
}
