// Reads the head of a queue with listings, so that `take` costs the same for any queue length.

import type { Client } from "../client.ts";
import { EtcdErrorCode, isCode } from "../errors.ts";
import type { ListOptions } from "../kv/listing.ts";
import { cleanKey } from "../percent-encoding.ts";
import type { Node } from "../schemas.ts";

/** The unclaimed items at the head of a queue, and a store index up to which all changes are included. */
export interface QueueHead {
  readonly free: readonly Node[];
  readonly etcdIndex: number;
}

/** How many claims and items to read at first. */
const PAGE_KEYS = 64;
const NAME_DIGITS = 20;

/**
 * Returns the first unclaimed items in key order. Returns null if the caller must read the whole queue,
 * because listings are unavailable or the oldest items may be on a later page.
 */
export async function readHead(
  client: Client,
  directory: string,
  signal: AbortSignal | undefined,
): Promise<QueueHead | null> {
  const items = cleanKey(`${directory}/items`);
  const claims = cleanKey(`${directory}/claims`);
  try {
    for (let limit = PAGE_KEYS; ; limit *= 4) {
      // Claims sort before items, so a page that has an item has all claims.
      const page = await readPage(client, directory, { recursive: true, limit, signal });
      const filesIn = (parent: string): Node[] =>
        page.nodes.filter(({ key, dir }) => !dir && key === `${parent}/${nameOf(key)}`);
      const claimed = new Set(filesIn(claims).map(({ key }) => nameOf(key)));
      const free = filesIn(items).filter(({ key }) => !claimed.has(nameOf(key)));
      if (page.more) {
        if (free.length === 0) continue;
        // Items imported from another cluster are the oldest, but can be named after higher indexes.
        const after = `${items}/${String(page.index).padStart(NAME_DIGITS, "0")}`;
        const { nodes } = await readPage(client, items, { after, limit: 1, signal });
        if (nodes.some(({ createdIndex }) => createdIndex <= page.index)) return null;
      }
      return { free, etcdIndex: page.index };
    }
  } catch (error) {
    const { NotImplemented, NotDirectory, Unauthorized } = EtcdErrorCode;
    if (isCode(error, NotImplemented, NotDirectory, Unauthorized)) return null;
    throw error;
  }
}

/** Returns the last component of a key. */
export function nameOf(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

async function readPage(
  client: Client,
  directory: string,
  options: ListOptions,
): Promise<{ readonly nodes: readonly Node[]; readonly index: number; readonly more: boolean }> {
  const listing = client.keys.list(directory, { ...options, values: false, stale: false });
  const nodes: Node[] = [];
  try {
    for await (const node of listing) nodes.push(node);
    return { nodes, index: listing.index, more: listing.more };
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound) || error.index === null) throw error;
    return { nodes, index: error.index, more: false };
  }
}
