// The entry kind of transactions and lease operations. Hot path.

import type { EntryKind } from "../entry-kind.ts";
import { isClusterMetadata } from "../v2/v2-kind.ts";
import { txnBytes } from "../write-cost.ts";
import { decodeTxnRequest, encodeTxnRequest, isTxnEntry } from "./txn-codec.ts";
import type { TxnRequest } from "./txn-request.ts";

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
  // Quotas are exempt, so that an operator can set one while the budget is full.
  isBudgeted: ({ writes, leaseOps }) =>
    writes.some(({ op, path }) => op !== "delete" && !isClusterMetadata(path)) ||
    leaseOps.some(({ op }) => op === "grant"),
  costBytes: txnBytes,
  overwrites: ({ writes }) =>
    writes.filter(({ op }) => op === "set").map(({ path, value }) => ({ path, val: value })),
  describe: ({ method, checks, leaseOps, writes }) => ({
    method,
    checkCount: checks.length,
    operations: [
      ...leaseOps.map(({ op, lease }) => ({ op, target: lease })),
      ...writes.map(({ op, path }) => ({ op, target: path })),
    ],
  }),
};
