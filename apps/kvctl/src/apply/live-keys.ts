// Reads the current keys of the directory that a run changes.

import { EtcdErrorCode } from "@kv/client";
import type { Client, Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import type { Session } from "../connection/session.ts";
import { entryOf } from "../dump/export-subtree.ts";
import type { Entry } from "../dump/format.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { TXN_LIMITS } from "../tree/batches.ts";
import { isHidden, rootOf } from "../tree/key-path.ts";
import { hasListings, readTree, V2_READ } from "../tree/read-tree.ts";

/** A directory on a server. */
export interface Target {
  readonly client: Client;
  readonly signal: AbortSignal | undefined;
  /** The directory's path without a trailing slash: "" for the root. */
  readonly root: string;
  /** Whether the server has listings and read-only transactions. Only those report leases. */
  readonly hasKvApi: boolean;
}

/** Returns the live state of the hidden keys among `entries`, which not every server lists. */
export async function readHiddenKeys(
  { client, signal }: Session,
  directory: string,
  entries: readonly Entry[],
  { stale }: { readonly stale: boolean },
): Promise<Entry[]> {
  const keys = entries.map(({ key }) => key).filter(isHidden);
  if (keys.length === 0) return [];
  const root = rootOf(directory);
  const hasKvApi = await hasListings(client, signal);
  const nodes = await readKeys({ client, signal, root, hasKvApi }, keys, stale);
  return Array.from(nodes.values(), (node) => entryOf(node, root.length));
}

/** Returns the nodes of the relative keys that exist. */
export async function readKeys(
  target: Target,
  keys: readonly string[],
  stale = false,
): Promise<Map<string, Node>> {
  const { client, signal, root, hasKvApi } = target;
  const options = { stale, signal };
  const paths = keys.map((key) => root + key);
  const nodes: (Node | null)[] = [];
  while (paths.length > 0) {
    const chunk = paths.splice(0, TXN_LIMITS.writes);
    if (hasKvApi) nodes.push(...(await client.keys.getMany(chunk, options)));
    else
      for (const path of chunk)
        nodes.push((await client.keys.find(path, { ...options, ...V2_READ }))?.node ?? null);
  }
  return new Map(nodes.filter((node) => node !== null).map((node) => [node.key.slice(root.length), node]));
}

/**
 * Returns the nodes below the root by relative key, or null if the root does not exist. Of the hidden keys, it reads
 * only `hiddenKeys`, unless `listsHidden` is set.
 */
export async function readDirectory(
  target: Target,
  hiddenKeys: readonly string[],
  listsHidden = false,
): Promise<Map<string, Node> | null> {
  const { client, signal, root } = target;
  const live = new Map<string, Node>();
  try {
    // With the trailing slash, a permission for DIR/* is sufficient on /v2.
    for (const node of (await readTree(client, `${root}/`, { stale: false, hidden: listsHidden, signal }))
      .nodes) {
      if (node.key.length <= root.length) throw failure(`${onOneLine(root)} is not a directory`);
      live.set(node.key.slice(root.length), node);
    }
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
    return null;
  }
  const unlisted = hiddenKeys.filter((key) => !live.has(key));
  for (const [key, node] of await readKeys(target, unlisted)) live.set(key, node);
  return live;
}
