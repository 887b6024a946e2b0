// Reads a subtree from a server as the entries of an export.

import type { Client, Node } from "@kv/client";
import { mayBeInexact, readTree, repeatRead } from "../tree/read-tree.ts";
import type { ReadTreeOptions } from "../tree/read-tree.ts";
import { KEY_TTL_MAX } from "@kv/server/internal/txn";
import type { Entry } from "./format.ts";

export interface ExportOptions extends Omit<ReadTreeOptions, "withRoot"> {
  /** Whether a leased key is exported without a TTL, which saves a request per lease. Default: false. */
  readonly ignoresLeases?: boolean;
  /** Called for each key whose lease has expired or belongs to another user. Its TTL is exported as 1. */
  readonly onUnknownLease?: (key: string) => void;
  /** Called for each relative key whose name or value a server without listings may have altered. */
  readonly onInexact: (key: string) => void;
}

/**
 * Returns a key and its descendants, sorted by key. A leased key gets the lease's TTL,
 * because an import would otherwise make it permanent.
 *
 * @throws any error of the client
 */
export async function exportSubtree(client: Client, key: string, options: ExportOptions): Promise<Entry[]> {
  const { ignoresLeases = false, onUnknownLease, onInexact } = options;
  const { nodes, isExact } = await readTree(client, key, { ...options, withRoot: true });
  const rootLength = nodes[0]?.key.length ?? 0;
  const leaseTtls = new Map<string, number | null>();
  const entries: Entry[] = [];
  for (const node of nodes) {
    const entry = entryOf(node, rootLength);
    if (!isExact && mayBeInexact(entry)) onInexact(entry.key);
    const lease = ignoresLeases ? undefined : node.lease;
    if (lease !== undefined && !leaseTtls.has(lease))
      leaseTtls.set(lease, await repeatRead(() => leaseTtl(client, lease, options)));
    if (lease !== undefined && leaseTtls.get(lease) === null) onUnknownLease?.(node.key);
    entries.push(
      lease === undefined ? entry : { ...entry, ttl: Math.min(leaseTtls.get(lease) ?? 1, KEY_TTL_MAX) },
    );
  }
  return entries;
}

/** Returns a node's entry, whose key is relative to a root of the given length. */
export function entryOf({ key, dir, value, expiration, ttl }: Node, rootLength: number): Entry {
  return {
    key: key.slice(rootLength),
    value: dir ? null : (value ?? ""),
    // An expired key is listed until the leader deletes it, first without `ttl` and then with a negative one, which
    // an import would treat as permanent or reject.
    ttl: expiration === null ? ttl : Math.max(1, ttl ?? 1),
  };
}

/** Returns a lease's remaining seconds, at least 1, or null if the lease is gone or not the user's. */
async function leaseTtl(
  client: Client,
  id: string,
  { stale, signal }: ExportOptions,
): Promise<number | null> {
  const lease = await client.request("GET", `/kv/leases/${id}?stale=${stale}`, { accept: [404], signal });
  const remaining: unknown = Reflect.get(Object(lease), "remaining");
  return typeof remaining === "number" ? Math.max(1, remaining) : null;
}
