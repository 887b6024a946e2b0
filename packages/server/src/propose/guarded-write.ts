// Proposes a write under the guards of the admission gate, and translates the outcome, so that its client sees no
// difference. Only writes near a quota or the memory budget have guards.
//
// A transaction gets the guards after its own checks, and a v3 request in a field for them. A v2 request cannot carry them, so:
// - an unconditional overwrite becomes a transaction with one `set`, which records the same event;
// - a request that would fail now becomes an empty transaction, after which it fails like a quorum read. The gate has
//   charged nothing for it, but it could succeed by the time that it is applied.

import { cleanPath, EtcdError, StoreEvent, type Store, type TxnCheck, type TxnResult } from "@kv/store";
import { resultOf } from "../api/server-api.ts";
import { type Applied, type Proposal } from "../entries/kinds.ts";
import { newTxnRequest, type TxnRequest } from "../entries/txn/txn-request.ts";
import type { Request } from "../entries/v2/request.ts";
import { newV3Request, type V3Request } from "../entries/v3/v3-request.ts";

const NANOS_PER_SECOND = 1_000_000_000n;

export interface GuardedWriteDeps {
  readonly store: Store;
  readonly unixNanos: () => bigint;
}

/** An entry to propose in place of a request. */
export interface GuardedWrite<P extends Proposal = Proposal> {
  readonly entry: P;
  /**
   * Returns the request's result, or null if a guard has failed and the request must be admitted again.
   *
   * @throws {EtcdError} if a v2 request has failed.
   */
  finish(outcome: Applied<P>): Applied | null;
}

/** Returns null if the request is proposed as it is. */
export function guardWrite(
  request: Proposal,
  guards: readonly TxnCheck[],
  deps: GuardedWriteDeps,
): GuardedWrite | null {
  const { store } = deps;
  // Level 0 needs no guards: without transactions, a request cannot offset one key's growth by deleting
  // another.
  if (store.featureLevel === 0) return null;
  if (request.method === "TXN") return guards.length === 0 ? null : guardTxn(request, guards);
  if (request.method === "V3") return guards.length === 0 ? null : guardV3(request, guards);
  if (request.method !== "PUT") return null;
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
  const isOverwrite = isUnconditional(request) && !request.dir && store.peek(path) !== null;
  return isOverwrite ? guardOverwrite(request, path, guards, deps) : null;
}

function guardTxn(request: TxnRequest, guards: readonly TxnCheck[]): GuardedWrite<TxnRequest> {
  return {
    entry: newTxnRequest({ ...request, checks: [...request.checks, ...guards] }),
    finish(outcome) {
      const { failure } = outcome.txn;
      return failure?.part === "check" && failure.position >= request.checks.length ? null : outcome;
    },
  };
}

function guardV3(request: V3Request, checks: readonly TxnCheck[]): GuardedWrite<V3Request> {
  const guards = checks.map(({ path, modifiedIndex }) => ({ path, modifiedIndex: modifiedIndex ?? 0 }));
  return {
    entry: newV3Request({ ...request, guards }),
    finish: (outcome) => (outcome === "guard-failed" ? null : outcome),
  };
}

function guardOverwrite(
  { val: value, expiration }: Request,
  path: string,
  checks: readonly TxnCheck[],
  { unixNanos }: GuardedWriteDeps,
): GuardedWrite<TxnRequest> {
  // A transaction's keys expire `ttl` seconds after its `time`.
  const [ttl, time] = expiration === 0n ? [0, 0n] : [1, expiration - NANOS_PER_SECOND];
  const write = { op: "set", path, value, ttl, lease: null, owner: null, recursive: false } as const;
  const entry = newTxnRequest({ time, checks, reads: [path], writes: [write] });
  const eventOf = ({ index, reads }: TxnResult): StoreEvent => {
    const expiresAt = ttl === 0 ? null : entry.time + NANOS_PER_SECOND;
    const node = {
      key: path,
      value,
      dir: false,
      expiration: expiresAt,
      ttl: expiresAt === null ? 0 : Math.ceil(Number(expiresAt - unixNanos()) / 1e9),
      nodes: null,
      modifiedIndex: index,
      createdIndex: index,
    };
    return new StoreEvent("set", node, reads[0] ?? null, index, { refresh: false });
  };
  return { entry, finish: ({ txn }) => (txn.failure === null ? resultOf(eventOf(txn)) : null) };
}

/** Returns the error of a PUT if it were applied now. The cases are those of `V2Applier`. */
function failureOf(request: Request, path: string, { rules }: Store): EtcdError | null {
  const { prevExist, prevIndex, prevValue, val: value } = request;
  try {
    if (prevExist === false) rules.checkCreate(path);
    else if (prevIndex !== 0 || prevValue !== "") rules.checkCompareAndSwap(path, { prevIndex, prevValue });
    else if (prevExist === true) rules.checkUpdate(path, { value });
    else rules.checkSet(path, { refresh: false });
    return null;
  } catch (error) {
    if (error instanceof EtcdError) return error;
    throw error;
  }
}

function isUnconditional({ prevExist, prevIndex, prevValue }: Request): boolean {
  return prevExist === null && prevIndex === 0 && prevValue === "";
}
