// Reading everything, as it was at one revision. A gateway begins some revisions back and follows from there, so that
// clients that come from another one find the events that they have not seen.

import type { EtcdClient } from "./etcd/client.ts";
import { RpcError, RpcStatus } from "./etcd/errors.ts";
import type { KeyRange, KeyValue } from "./etcd/messages.ts";
import type { Layout } from "./layout.ts";
import { PageSize } from "./page-size.ts";
import { Picture } from "./picture.ts";

/** As many as the store remembers. */
const HISTORY_REVISIONS = 1_000;

/**
 * Reads all keys at the oldest revision that is still known, but not further back than clients may ask for, nor than
 * `seen`: what they have been shown must not come again.
 */
export async function loadWithHistory(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  { seen, pageSize }: { readonly seen: number; readonly pageSize: PageSize },
): Promise<Picture> {
  for (;;) {
    const revision = await oldestRevision(client, layout, seen);
    try {
      return await loadAt(client, layout, [layout.all], revision, pageSize);
    } catch (error) {
      if (!(error instanceof RpcError) || !error.isCompacted) throw error; // else it was just now: look again
    }
  }
}

/** When keys were moved from one API to the other. */
export interface LastMove {
  /** That of etcd. */
  readonly revision: number;
  /** The revision of the last switch; 0: there was none. */
  readonly switchedAt: number;
  /** The keys have been brought here from v2 once. */
  readonly isMoved: boolean;
}

/** Asks etcd for that, as it is now or was at a revision. */
export async function lastMove(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  at?: number,
): Promise<LastMove> {
  const { header, kvs } = await client.range({ key: layout.offset, end: null, revision: at ?? 0 });
  const revision = at ?? header.revision;
  const serves = await client.range({ key: layout.serves, end: null, revision });
  const switchedAt = Math.max(0, ...[...kvs, ...serves.kvs].map(({ modRevision }) => modRevision));
  return { revision, switchedAt, isMoved: kvs.length > 0 };
}

/** Reads ranges at one revision, the first of them first. */
export async function loadAt(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  ranges: readonly KeyRange[],
  revision: number,
  pageSize: PageSize = new PageSize(),
): Promise<Picture> {
  const { kvs } = await client.range({ key: layout.offset, end: null, revision });
  const picture = new Picture(layout, revision, offsetIn(kvs));
  for (const range of ranges)
    for await (const page of pagesOf(client, range, revision, pageSize))
      for (const kv of page) picture.add(kv);
  return picture;
}

/** The keys of a range at one revision, in their order, some at a time. */
export async function* pagesOf(
  client: Pick<EtcdClient, "range">,
  { key, ...rest }: KeyRange & { readonly keysOnly?: boolean },
  revision: number,
  pageSize: PageSize,
): AsyncGenerator<readonly KeyValue[], void, void> {
  let from = key;
  for (;;) {
    const { kvs, more } = await client
      .range({ ...rest, key: from, revision, limit: pageSize.keys })
      .catch(async (error: unknown) => {
        if (error instanceof RpcError && error.status === RpcStatus.DeadlineExceeded) {
          // Throws when nobody is there: then it was not the size, and asking for less would only make the next load slow.
          await client.range({ key: from, end: null, countOnly: true, revision });
          pageSize.failed();
        }
        throw error;
      });
    pageSize.came(kvs);
    yield kvs;
    const last = kvs.at(-1);
    if (!more || last === undefined) return;
    from = Buffer.concat([last.key, Buffer.alloc(1)]);
  }
}

/** By halves: etcd does not say what it has compacted. */
async function oldestRevision(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  seen: number,
): Promise<number> {
  // What happened before a move had other indexes, or none that clients have seen.
  const { revision, switchedAt } = await lastMove(client, layout);
  let [start, end] = [Math.max(1, switchedAt, seen, revision - HISTORY_REVISIONS), revision];
  while (start < end) {
    const middle = Math.floor((start + end) / 2);
    if (await isKnown(client, layout, start)) return start;
    if (await isKnown(client, layout, middle)) end = middle;
    else start = middle + 1;
  }
  return end;
}

async function isKnown(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  revision: number,
): Promise<boolean> {
  try {
    await client.range({ key: layout.offset, end: null, countOnly: true, revision });
    return true;
  } catch (error) {
    if (error instanceof RpcError && error.isCompacted) return false;
    throw error;
  }
}

/** What the import has left, so that indexes do not go backwards; 0 when there was none. */
function offsetIn(kvs: readonly KeyValue[]): number {
  const text = kvs[0]?.value.toString() ?? "0";
  return /^\d{1,15}$/.test(text) ? Number(text) : 0;
}
