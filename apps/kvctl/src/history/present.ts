// Reads the current state of a subtree, from which a server's history leads back.

import { EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import type { Session } from "../connection/session.ts";
import { parentsOf } from "../tree/key-path.ts";
import { readTree, V2_READ } from "../tree/read-tree.ts";

/** The top of a subtree, as of a linearizable read. */
export interface Root {
  readonly key: string;
  readonly index: number;
  readonly node: Node | null;
}

/** Reads a key without its children. The server must have the /kv/ API. */
export async function readRoot({ client, signal }: Session, key: string): Promise<Root> {
  const { index, reads } = await client.txn().get(key).commit({ stale: false, signal });
  return { key, index, node: reads[0] ?? null };
}

/** Returns the path of a missing key's ancestor that is a file instead of a directory, if there is one. */
export async function fileAbove({ client, signal }: Session, key: string): Promise<string | undefined> {
  try {
    await client.keys.get(key, { ...V2_READ, signal });
  } catch (error) {
    // The cause is the file's path, but without the bytes that are not UTF-8.
    if (isCode(error, EtcdErrorCode.NotDirectory)) return parentsOf(key)[parentsOf(error.etcdCause).length];
    if (!isCode(error, EtcdErrorCode.KeyNotFound, EtcdErrorCode.Unauthorized)) throw error;
  }
  return undefined;
}

/** The current state of a subtree. */
export interface Present {
  /** The nodes by absolute key. */
  readonly nodes: ReadonlyMap<string, Node>;
  /** False if the server cannot list hidden keys. */
  readonly hasHidden: boolean;
}

/** Reads a subtree. The root may be older than the rest, which does no harm if every later change is undone. */
export async function readPresent({ client, signal }: Session, root: Root): Promise<Present> {
  const nodes = new Map(root.node === null ? [] : [[root.key, root.node]]);
  if (root.node?.dir !== true) return { nodes, hasHidden: true };
  try {
    const tree = await readTree(client, root.key, { stale: false, signal });
    for (const node of tree.nodes) nodes.set(node.key, node);
    return { nodes, hasHidden: tree.hasHidden };
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound, EtcdErrorCode.NotDirectory) || error.index === null)
      throw error;
    return { nodes, hasHidden: true };
  }
}
