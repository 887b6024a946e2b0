// Refreshes a key's TTL so that a delayed request cannot shorten it.
//
// The member that receives a refresh computes the expiration. If that member stalls and forwards the request after
// a later refresh, applying it would restore the older expiration. Each refresh therefore also compares the key's
// modifiedIndex, which every refresh changes.

import type { ClientCore } from "../client-core.ts";
import { EtcdError, EtcdErrorCode } from "../errors.ts";
import type { Node } from "../schemas.ts";
import type { RequestOptions } from "../transport/requester.ts";

/** The cause of error 101 if the value matches and the index does not: `[sent != current]`. */
const INDEX_MISMATCH = /^\[(\d+) != (\d+)\]$/;

/**
 * Returns a function that refreshes the key if it has `value`. If only the index differs, as after a lost response,
 * it retries with the index from the error, which needs no read permission. Calls may overlap.
 */
export function keyRefresher(
  client: ClientCore,
  own: {
    readonly key: string;
    readonly value: string;
    readonly ttl: number;
    readonly modifiedIndex?: number | undefined;
  },
): (limits: RequestOptions) => Promise<Node> {
  const { key, value, ttl } = own;
  let index = own.modifiedIndex ?? 1; // 0 would disable the comparison.
  return async (limits) => {
    for (;;) {
      const prevIndex = index;
      // A refresh is idempotent, so it can fail over immediately after an unknown outcome.
      const options = { refresh: true, ttl, prevValue: value, prevIndex, idempotent: true, ...limits };
      try {
        const { node } = await client.keys.set(key, "", options);
        // Keep an index that an overlapping call has found since. The higher one may be from before a restore.
        if (index === prevIndex) index = node.modifiedIndex;
        return node;
      } catch (error) {
        if (!(error instanceof EtcdError) || error.errorCode !== EtcdErrorCode.CompareFailed) throw error;
        const [, sent, current] = INDEX_MISMATCH.exec(error.etcdCause) ?? [];
        if (Number(sent) !== prevIndex) throw error;
        if (index === prevIndex) index = Number(current);
      }
    }
  };
}
