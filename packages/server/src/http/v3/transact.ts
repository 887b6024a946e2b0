// Executes a transaction for a caller. Every method that reads or writes keys uses it. Hot path.

import { mayWrite, operationsOf, visitedKeys, type FlatTxn, type FlatTxnResponse } from "@kv/store/internal";
import { auditOf } from "../../auth/audit-record.ts";
import { checkTxn } from "../../entries/v3/v3-limits.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { authorizeAttach, leaseUserOf } from "../call/lease-access.ts";
import type { V3Call } from "./call.ts";
import { leaseFailureOf } from "./foreign-leases.ts";
import { auditTxn, authorizeTxn } from "./key-access.ts";
import type { V3Deps } from "./method.ts";

/** A transaction whose reads may collect more keys than this needs a listing slot. */
export const UNSLOTTED_KEYS_MAX = 256;

/** As in etcd, a transaction without writes is linearizable unless all its reads are serializable. */
export async function transact(call: V3Call, txn: FlatTxn, deps: V3Deps): Promise<FlatTxnResponse> {
  checkTxn(txn);
  const operations = operationsOf(txn);
  const isWrite = mayWrite(txn);
  if (isWrite) call.markWrite();
  const record = isWrite ? auditOf(call.request) : undefined;
  const auditResult = record && auditTxn(record, txn);
  let confined = txn;
  call.authorize((caller) => void (confined = authorizeTxn(caller, txn)));
  const isRanged = operations.some((op) => (op.requestRange ?? op.requestDeleteRange)?.rangeEnd);
  // Even if counting needs no pause, a long call such as Observe is authorized again for each read of its range.
  const keyCount = isRanged ? await call.wait(runSliced(resultKeys(txn, deps))) : 0;
  if (keyCount > UNSLOTTED_KEYS_MAX) await call.takeSlot(keyCount);
  const leases = call.caller.identity.isRoot ? [] : operations.flatMap((op) => op.requestPut?.lease ?? []);
  if (leases.length > 0) await authorizeAttach(call, deps.leases, new Set(leases));
  if (isWrite) {
    call.beginWrite();
    try {
      const response = await deps.v3.commit(
        confined,
        leaseUserOf(call.caller.identity),
        call.isDetached ? undefined : call.request,
      );
      auditResult?.(response);
      return response;
    } catch (error) {
      throw leaseFailureOf(error, call, leases, deps);
    }
  }
  const isStale = operations.length > 0 && operations.every(({ requestRange }) => requestRange?.serializable);
  if (!isStale) await call.readBarrier();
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
