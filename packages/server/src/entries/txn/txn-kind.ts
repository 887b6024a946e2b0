// The entry kind of transactions and lease operations.

import { mayWriteAhead, mentionsInternalPath } from "../apply-ahead.ts";
import { changeOf } from "../changes.ts";
import type { EntryKind, GuardedWrite } from "../entry-kind.ts";
import { isClusterMetadata } from "../v2/v2-kind.ts";
import { decodeTxnRequest, encodeTxnRequest, isTxnEntry } from "./txn-codec.ts";
import { newTxnRequest, type TxnRequest } from "./txn-request.ts";

/** The caller checks a request's limits before proposing it, and must not reuse the request. */
export const TXN_KIND: EntryKind<TxnRequest> = {
  level: 1,
  matches: isTxnEntry,
  encode: encodeTxnRequest,
  decode: decodeTxnRequest,
  prepare: (request) => request,
  adjustTimes(request, clock) {
    if (request.time !== 0n) request.time = clock.adjustForClockSkew(request.time);
  },
  mayApplyAhead(data) {
    const request = mentionsInternalPath(data) ? decodeTxnRequest(data) : null;
    return request === null || request.writes.every(({ path }) => mayWriteAhead(path));
  },
  // Quotas, users, roles and lease fences are exempt, so that an operator can change them while the budget is full.
  isBudgeted: ({ writes, leaseOps }) =>
    writes.some(({ op, path }) => op !== "delete" && !isClusterMetadata(path) && !path.startsWith("/2/")) ||
    leaseOps.some(({ op }) => op === "grant"),
  branchesOf: ({ writes }) => [{ changes: writes.map(({ op, path, value }) => changeOf(op, path, value)) }],
  grantOwnersOf: ({ leaseOps }) => leaseOps.filter(({ op }) => op === "grant").map(({ owner }) => owner),
  guard(request, guards): GuardedWrite<TxnRequest> | null {
    if (guards.length === 0) return null;
    return {
      entry: newTxnRequest({ ...request, checks: [...request.checks, ...guards] }),
      finish(outcome) {
        const { failure } = outcome.txn;
        return failure?.part === "check" && failure.position >= request.checks.length ? null : outcome;
      },
    };
  },
  describe: ({ method, checks, leaseOps, writes }) => ({
    method,
    checkCount: checks.length,
    operations: [
      ...leaseOps.map(({ op, lease }) => ({ op, target: lease })),
      ...writes.map(({ op, path }) => ({ op, target: path })),
    ],
  }),
};
