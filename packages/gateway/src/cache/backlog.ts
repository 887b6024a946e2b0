// Bounds what it costs etcd to replay history to a gateway that has loaded an older revision.
//
// etcd sends up to 1,000 revisions as one message, which can have a gigabyte. On request it sends fragments of 2 MiB
// instead, so that the gateway can stop early. But the time to build a fragment is quadratic in its events: etcd 3.5
// needs about a minute for 100,000 deletes. Only the replay therefore uses fragments, and it starts after bulk changes.

import type { EtcdClient } from "../etcd/client.ts";
import { RpcError } from "../etcd/errors.ts";
import { put } from "../etcd/txn.ts";
import type { Layout } from "../layout.ts";

/** A backlog of this many revisions is small enough for one message. By default, each has at most 1.5 MiB of values. */
const UNFRAGMENTED_REVISIONS_MAX = 8;

/** The most keys that the replayed revisions may create or delete. The v2 history keeps only 1,000 events anyway. */
const CHANGED_KEYS_MAX = 20_000;

/** The largest distance between the revisions whose keys are counted. Each count walks etcd's index of the range. */
const SAMPLE_REVISIONS = 250;

/** How long etcd may be silent during a replay, in total. It is then busy with a bulk change that the counts missed. */
const SILENCE_MS_MAX = 3_000;
const SILENCE_TICK_MS = 500;

/**
 * Returns the oldest revision in [`from`, `through`] after which the number of keys changed only moderately.
 *
 * @throws {RpcError} also if one of the revisions has been compacted
 */
export async function afterBulkChanges(
  client: Pick<EtcdClient, "range">,
  layout: Layout,
  { from, through }: { readonly from: number; readonly through: number },
): Promise<number> {
  if (from === through) return from;
  const countAt = async (revision: number): Promise<number> =>
    (await client.range({ ...layout.all, revision, countOnly: true })).count;
  let [oldest, count, keysLeft] = [through, await countAt(through), CHANGED_KEYS_MAX];
  // Step backward in growing steps. If a step changes too many keys, bisect it.
  let [step, stepMax] = [1, SAMPLE_REVISIONS];
  while (step > 0 && oldest > from) {
    const revision = Math.max(from, oldest - step);
    const older = await countAt(revision);
    const changed = Math.abs(older - count);
    if (changed > keysLeft) stepMax = Math.floor((oldest - revision) / 2);
    else [oldest, count, keysLeft] = [revision, older, keysLeft - changed];
    step = Math.min(4 * step, stepMax);
  }
  return oldest;
}

/**
 * Returns the revision through which a watch that starts after `loaded` needs fragments, or 0 if it needs none. It
 * writes that revision, because a watch does not report where its backlog ends.
 *
 * @throws {RpcError}
 */
export async function markBacklogEnd(
  client: Pick<EtcdClient, "range" | "txn">,
  layout: Layout,
  loaded: number,
): Promise<number> {
  const { header } = await client.range({ key: layout.offset, end: null, countOnly: true });
  if (header.revision - loaded <= UNFRAGMENTED_REVISIONS_MAX) return 0;
  try {
    return (await client.txn({ compares: [], changes: [put(layout.barrier, new Uint8Array())] })).header
      .revision;
  } catch (error) {
    // A gateway must keep serving reads if etcd is full or denies writes.
    if (error instanceof RpcError && (error.isNoSpace || error.isAuthError)) return 0;
    throw error;
  }
}

/** Calls `onTimeout` once etcd has been silent for too long in total. Returns a function that stops the timer. */
export function limitSilence(isSilentSince: (sinceMs: number) => boolean, onTimeout: () => void): () => void {
  let silentMs = 0;
  let lastTickMs = performance.now();
  const timer = setInterval(() => {
    if (isSilentSince(lastTickMs)) silentMs += SILENCE_TICK_MS;
    lastTickMs = performance.now();
    if (silentMs < SILENCE_MS_MAX) return;
    clearInterval(timer);
    onTimeout();
  }, SILENCE_TICK_MS);
  return () => clearInterval(timer);
}
