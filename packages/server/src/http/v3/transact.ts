// Executes a transaction for a caller. Every method that reads or writes keys uses it. Hot path.

import { mayWrite, operationsOf, visitedKeys, type FlatTxn, type FlatTxnResponse } from "@kv/store/internal";
import { checkTxn } from "../../entries/v3/v3-limits.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { leaseUserOf } from "../kv/leases.ts";
import type { V3Call } from "./call.ts";
import type { V3Deps } from "./method.ts";

/** A transaction whose reads may collect more keys than this needs a listing slot. */
const UNSLOTTED_KEYS_MAX = 256;

/** As in etcd, a transaction without writes is linearizable unless all its reads are serializable. */
export async function transact(call: V3Call, txn: FlatTxn, deps: V3Deps): Promise<FlatTxnResponse> {
  checkTxn(txn);
  call.caller.requireRoot();
  const operations = operationsOf(txn);
  const isRanged = operations.some((op) => (op.requestRange ?? op.requestDeleteRange)?.rangeEnd);
  if (isRanged && (await runSliced(resultKeys(txn, deps))) > UNSLOTTED_KEYS_MAX) await call.takeSlot();
  if (mayWrite(txn)) {
    call.beginWrite();
    return deps.v3.commit(txn, leaseUserOf(call.caller.identity), call.isDetached ? undefined : call.request);
  }
  const isStale = operations.length > 0 && operations.every(({ requestRange }) => requestRange?.serializable);
  await call.prepareRead(isStale, (caller) => caller.requireRoot());
  return deps.v3.read(txn, call.request, () => deps.pacer.wait());
}

/** Returns the most keys that a transaction collects for its response. */
function* resultKeys(txn: FlatTxn, { v3 }: V3Deps): Generator<void, number, void> {
  let count = 0;
  for (const { requestRange: read, requestDeleteRange: deletion } of operationsOf(txn)) {
    if (read !== undefined) count += visitedKeys(read, yield* v3.keys.count(read));
    else if (deletion?.prevKv === true) count += yield* v3.keys.count(deletion);
  }
  return count;
}
