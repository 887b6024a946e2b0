// Counts the keys below a directory, grouped by the facts that decide whether an undo restores them.

import type { NodeExtern } from "@kv/store";
import type { LocalState } from "../../api/local-state.ts";
import { claimedItem, isLockKey, isQueueItem } from "../../api/recipe-keys.ts";
import type { RouteCall } from "../routing/route-call.ts";
import { expiringDirectory } from "./directory-expiry.ts";
import type { KeyReader } from "./key-reader.ts";

interface Group {
  readonly expires: boolean;
  /** The lease of one of the keys, if they expire only with their leases. */
  readonly lease: string | undefined;
  /** Whether the keys belong to a lock, an election or a queue's claim. */
  readonly isOwned: boolean;
  readonly isQueueItem: boolean;
  keys: number;
}

/** Counts the visible keys and subdirectories of the call's directory. */
export async function countKeys(call: RouteCall, reader: KeyReader, local: LocalState): Promise<object> {
  const count = { keys: 0, directories: 0, hasLocks: false };
  const groups = new Map<string, Group>();
  /** The outermost visited directory that expires and contains the current node, with a trailing slash. */
  let expiring: string | null = null;
  const index = await reader.visit(call, call.param, {
    recursive: true,
    node(node, isRequested) {
      if (expiring !== null && !node.key.startsWith(expiring)) expiring = null;
      if (node.dir) {
        const expires = isRequested ? expiringDirectory(local, node.key) !== null : node.expiration !== null;
        if (expires) expiring ??= `${node.key}/`;
        if (!isRequested) count.directories++;
        return;
      }
      count.keys++;
      count.hasLocks ||= isLockKey(node);
      const empty = groupOf(node, expiring !== null);
      const id = `${empty.expires} ${empty.lease === undefined} ${empty.isOwned} ${empty.isQueueItem}`;
      const group = groups.get(id) ?? empty;
      groups.set(id, group);
      group.keys++;
    },
  });
  return { index, ...count, groups: [...groups.values()] };
}

function groupOf(node: NodeExtern, isInExpiring: boolean): Group {
  const [hasOwnTtl, hasLease] = [node.expiration !== null, node.lease !== undefined];
  return {
    expires: hasOwnTtl || hasLease || isInExpiring,
    lease: isInExpiring ? undefined : node.lease,
    isOwned: (hasOwnTtl || hasLease) && (isLockKey(node) || claimedItem(node.key, node.value) !== null),
    isQueueItem: isQueueItem(node.key),
    keys: 0,
  };
}
