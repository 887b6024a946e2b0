// Loads all keys at a single revision. A gateway loads a slightly older revision and replays from there, so
// that clients failing over from another gateway can still get the events they missed.

import type { EtcdClient } from "../etcd/client.ts";
import { RpcError, RpcStatus } from "../etcd/errors.ts";
import type { KeyRange, KeyValue } from "../etcd/messages.ts";
import type { Layout } from "../layout.ts";
import { afterBulkChanges } from "./backlog.ts";
import { PageBounds } from "./page-bounds.ts";
import { PageSize } from "./page-size.ts";
import { RevisionSnapshot } from "./revision-snapshot.ts";

type RangeReader = Pick<EtcdClient, "range">;

/** Matches the size of the store's event history. */
const HISTORY_REVISIONS = 1_000;

/**
 * Loads all keys at the oldest uncompacted revision within the event history, but after any bulk change. Never
 * goes below `seen`, because clients must not receive an event twice.
 */
export async function loadWithHistory(
  client: RangeReader,
  layout: Layout,
  { seen, pageSize }: { readonly seen: number; readonly pageSize: PageSize },
): Promise<RevisionSnapshot> {
  for (;;) {
    const history = await availableHistory(client, layout, seen);
    try {
      const revision = await afterBulkChanges(client, layout, history);
      return await loadAt(client, layout, [layout.all], revision, pageSize);
    } catch (error) {
      // compacted during the load, so retry
      if (!(error instanceof RpcError) || !error.isCompacted) throw error;
    }
  }
}

/** Describes the last migration between the v2 and v3 APIs. */
export interface LastMigration {
  /** The etcd revision at which this was read. */
  readonly revision: number;
  /** The revision of the last switch, or 0 if there was none. */
  readonly switchedAt: number;
  /** Whether keys have ever been migrated here from v2. */
  readonly isMoved: boolean;
}

/** Reads the migration state at revision `at`, or at the current revision. */
export async function lastMigration(
  client: RangeReader,
  layout: Layout,
  at?: number,
): Promise<LastMigration> {
  const { header, kvs } = await client.range({ key: layout.offset, end: null, revision: at ?? 0 });
  const revision = at ?? header.revision;
  const serves = await client.range({ key: layout.serves, end: null, revision });
  const switchedAt = Math.max(0, ...[...kvs, ...serves.kvs].map(({ modRevision }) => modRevision));
  return { revision, switchedAt, isMoved: kvs.length > 0 };
}

/** Loads the given ranges, in order, at one revision. */
export async function loadAt(
  client: RangeReader,
  layout: Layout,
  ranges: readonly KeyRange[],
  revision: number,
  pageSize: PageSize = new PageSize(),
): Promise<RevisionSnapshot> {
  const { kvs } = await client.range({ key: layout.offset, end: null, revision });
  const snapshot = new RevisionSnapshot(layout, revision, offsetIn(kvs));
  for (const range of ranges)
    for await (const page of pagesOf(client, range, revision, pageSize))
      for (const kv of page) snapshot.add(kv);
  return snapshot;
}

/** Yields the keys of a range at one revision, in key order, one page at a time. */
export async function* pagesOf(
  client: RangeReader,
  range: KeyRange & { readonly keysOnly?: boolean },
  revision: number,
  pageSize: PageSize,
): AsyncGenerator<readonly KeyValue[], void, void> {
  const bounds = new PageBounds(range.key, range.end);
  let keysRead = 0;
  for (;;) {
    const { key, end } = bounds;
    const response = await client
      .range({ ...range, key, end, revision, limit: pageSize.keys })
      .catch(async (error: unknown) => {
        if (error instanceof RpcError && error.status === RpcStatus.DeadlineExceeded) {
          // This probe throws if etcd is unreachable. The page size was not the cause then, and shrinking it
          // would only slow down the next load.
          await client.range({ key, end: null, countOnly: true, revision });
          pageSize.onTimeout();
        }
        throw error;
      });
    keysRead += response.kvs.length;
    pageSize.onPage(response.kvs, keysRead);
    yield response.kvs;
    if (!bounds.advance(response)) return;
  }
}

/**
 * Returns the oldest usable revision and the current one. Uses binary search, because etcd does not report its
 * compaction revision.
 */
async function availableHistory(
  client: RangeReader,
  layout: Layout,
  seen: number,
): Promise<{ readonly from: number; readonly through: number }> {
  // Events before a migration had different indexes, or were never visible to clients.
  const { revision, switchedAt } = await lastMigration(client, layout);
  let [start, end] = [Math.max(1, switchedAt, seen, revision - HISTORY_REVISIONS), revision];
  while (start < end) {
    const middle = Math.floor((start + end) / 2);
    if (await hasRevision(client, layout, start)) return { from: start, through: revision };
    if (await hasRevision(client, layout, middle)) end = middle;
    else start = middle + 1;
  }
  return { from: end, through: revision };
}

/** Whether etcd can still read `revision`, that is, has not compacted it. */
export async function hasRevision(client: RangeReader, layout: Layout, revision: number): Promise<boolean> {
  try {
    await client.range({ key: layout.offset, end: null, countOnly: true, revision });
    return true;
  } catch (error) {
    if (error instanceof RpcError && error.isCompacted) return false;
    throw error;
  }
}

/**
 * Parses the offset that a migration stores to keep indexes from going backwards. Returns 0 if there is none.
 */
function offsetIn(kvs: readonly KeyValue[]): number {
  const text = kvs[0]?.value.toString() ?? "0";
  return /^\d{1,15}$/.test(text) ? Number(text) : 0;
}
