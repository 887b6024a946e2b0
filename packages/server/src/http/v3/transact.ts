// Executes a transaction for a caller. Every method that reads or writes keys uses it. Hot path.

import {
  heldKeys,
  mayWrite,
  operationsOf,
  visitedKeys,
  type FlatTxn,
  type FlatTxnResponse,
} from "@kv/store/internal";
import { audit, auditOf } from "../../auth/access/audit-record.ts";
import { checkTxn } from "../../entries/v3/v3-limits.ts";
import { GrpcStatus, V3Error } from "../../errors/v3-error.ts";
import { detached } from "../../propose/access-guards.ts";
import { QUICKLY_COUNTED_KEYS } from "../../propose/v3-proposer.ts";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { authorizeAttach, leaseUserOf } from "../call/lease-access.ts";
import type { V3Call } from "./call.ts";
import { leaseFailureOf } from "./foreign-leases.ts";
import { auditTxn, authorizeTxn } from "./key-access.ts";
import type { V3Deps } from "./method.ts";

/** A transaction whose reads may collect more keys than this needs a listing slot. */
export const UNSLOTTED_KEYS_MAX = 256;

const PARTIAL_RESULT = "kv: the transaction was applied, but its results do not fit into memory";

/** A result keeps its slot if it has grown by no more than this. */
const GROWTH_RATIO = 1.5;

/** As in etcd, a transaction without writes is linearizable unless all its reads are serializable. */
export function transact(call: V3Call, txn: FlatTxn, deps: V3Deps): Promise<FlatTxnResponse> {
  return Promise.resolve(call.retrying(() => attempt(call, txn, deps)));
}

async function attempt(call: V3Call, txn: FlatTxn, deps: V3Deps): Promise<FlatTxnResponse> {
  checkTxn(txn, deps.v3.limits());
  const operations = operationsOf(txn);
  const isWrite = mayWrite(txn);
  const isStale = operations.length > 0 && operations.every(({ requestRange }) => requestRange?.serializable);
  call.needsQuorum = !isStale;
  if (isWrite) call.markWrite();
  const record = isWrite ? auditOf(call.request) : undefined;
  const auditResult = record && auditTxn(record, txn);
  let confined = txn;
  call.authorize((caller) => void (confined = authorizeTxn(caller, txn)));
  const isRanged = operations.some((op) => (op.requestRange ?? op.requestDeleteRange)?.rangeEnd);
  if (isRanged) await reserveResult(call, txn, deps);
  const leases = call.caller.identity.isRoot ? [] : operations.flatMap((op) => op.requestPut?.lease ?? []);
  const user =
    leases.length > 0
      ? await authorizeAttach(call, deps.leases, new Set(leases))
      : leaseUserOf(call.caller.identity);
  if (isWrite) {
    call.beginWrite();
    try {
      const response = await deps.v3.commit(
        confined,
        user,
        call.isDetached ? detached(call.request) : call.request,
      );
      auditResult?.(response);
      if (!response.isPartial) return response;
      audit(call.request, { isUnknown: true });
      throw new V3Error(GrpcStatus.Internal, PARTIAL_RESULT);
    } catch (error) {
      throw leaseFailureOf(error, call, leases, deps);
    }
  }
  if (isStale) deps.server.noteStaleRead();
  else await call.readBarrier();
  return deps.v3.read(txn, call.request, call.pace);
}

/** Takes a slot for a large result. Ranges can grow during the wait, so it counts them again. */
async function reserveResult(call: V3Call, txn: FlatTxn, deps: V3Deps): Promise<void> {
  for (let reservedCount = UNSLOTTED_KEYS_MAX; ;) {
    // Even if counting needs no pause, a long call such as Observe is authorized again for each read of its range.
    const keyCount = await call.wait(runSliced(resultKeys(txn, deps), call.pace));
    if (keyCount <= reservedCount) return;
    const { index } = deps.local.store;
    await call.takeSlot(keyCount);
    if (deps.local.store.index === index) return;
    reservedCount = keyCount * GROWTH_RATIO;
  }
}

/** Returns the most keys that a transaction holds for its response. */
function* resultKeys(txn: FlatTxn, { v3, local }: V3Deps): Generator<void, number, void> {
  const operations = operationsOf(txn);
  const putCount = operations.filter(({ requestPut }) => requestPut !== undefined).length;
  let [total, sliceCount] = [0, 0];
  for (const { requestRange: read, requestDeleteRange: deletion } of operations) {
    const range = read ?? (deletion?.prevKv === true ? deletion : null);
    if (range === null) continue;
    const count = range.rangeEnd === "" ? 1 : putCount + (yield* v3.keys.count(range));
    if ((sliceCount += count) > QUICKLY_COUNTED_KEYS && operations.length > 1) {
      sliceCount = 0;
      yield;
    }
    const isPast = read !== undefined && read.revision > 0 && read.rangeEnd !== "";
    const deletedCount = isPast ? local.store.changes.filesChangedAfter(read.revision) : 0;
    // A read that holds few keys still needs a slot if it visits many.
    const work = read ? Math.min(visitedKeys(read, count + deletedCount), UNSLOTTED_KEYS_MAX + 1) : 0;
    total += read ? Math.max(heldKeys(read, count + deletedCount), work) : count;
  }
  return total;
}
