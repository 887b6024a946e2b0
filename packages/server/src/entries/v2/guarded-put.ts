// Proposes a v2 PUT under the guards of the admission gate. A v2 entry cannot carry guards, so:
// - an unconditional overwrite becomes a transaction with one `set`, which records the same event;
// - a request that would fail now becomes an empty transaction, after which it fails like a quorum read. The gate has
//   charged nothing for it, but it could succeed by the time that it is applied.

import { EtcdError, type Store, type TxnCheck } from "@kv/store";
import { cleanPath } from "@kv/store/internal";
import type { GuardedWrite } from "../entry-kind.ts";
import { newTxnRequest, type TxnRequest } from "../txn/txn-request.ts";
import { putKindOf, type Request } from "./request.ts";

const NANOS_PER_SECOND = 1_000_000_000n;

/** Implements `EntryKind.guard`. */
export function guardPut(
  request: Request,
  checks: readonly TxnCheck[],
  store: Store,
): GuardedWrite<TxnRequest> | null {
  // Level 0 needs no guards: without transactions, a request cannot offset one key's growth by deleting another.
  if (store.featureLevel === 0 || request.method !== "PUT") return null;
  const path = cleanPath(request.path);
  const counts = { ...store.rules.stats };
  if (failureOf(request, path, store) !== null) {
    Object.assign(store.rules.stats, counts); // only the final failure counts
    const finish = (): null => {
      const error = failureOf(request, path, store);
      if (error !== null) throw error;
      return null;
    };
    return { entry: newTxnRequest({}), finish };
  }
  if (putKindOf(request) !== "set" || request.dir || store.peek(path) === null) return null;
  return {
    entry: setAsTxn(request, checks),
    finish: ({ event }) => (event === undefined ? null : { event, listing: null, watcher: null }),
  };
}

/** Returns the transaction that records the same event as an unconditional PUT of a file. */
export function setAsTxn(request: Request, checks: readonly TxnCheck[]): TxnRequest {
  const { path, val: value, expiration } = request;
  // A transaction's keys expire `ttl` seconds after its `time`. An expiration that has overflowed means no TTL.
  const [ttl, time] = expiration <= 0n ? [0, 0n] : [1, expiration - NANOS_PER_SECOND];
  const write = { op: "set", path, value, ttl, lease: null, owner: null, recursive: false } as const;
  return newTxnRequest({ time, checks, reads: [path], writes: [write] });
}

/** Returns the error of a PUT if it were applied now. */
function failureOf(request: Request, path: string, { rules }: Store): EtcdError | null {
  const checks = {
    create: () => rules.checkCreate(path),
    compareAndSwap: () => rules.checkCompareAndSwap(path, request),
    update: () => rules.checkUpdate(path, { value: request.val }),
    set: () => rules.checkSet(path, { refresh: false }),
  };
  try {
    checks[putKindOf(request)]();
    return null;
  } catch (error) {
    if (error instanceof EtcdError) return error;
    throw error;
  }
}
