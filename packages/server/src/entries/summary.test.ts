import { EntryType, type Entry } from "@kv/raft";
import { expect, test } from "vitest";
import { summarize } from "../stored/index.ts";
import { summarizeRequest } from "./summary.ts";
import { kindOf, type Proposal } from "./kinds.ts";
import { newTxnRequest } from "./txn/txn-request.ts";
import { newRequest } from "./v2/request.ts";

const LEASE = "00000000000000ab";
const RENEWAL = newTxnRequest({ leaseOps: [{ op: "renew", lease: LEASE, ttl: 0, owner: null }] });

function entryOf(request: Proposal, end?: number): Entry {
  return { type: EntryType.Normal, term: 1, index: 1, data: kindOf(request).encode(request).slice(0, end) };
}

test("describes a v2 request without its value", () => {
  const entry = entryOf({ ...newRequest("PUT", "/1/a"), val: "é" });

  expect(summarizeRequest(entry)).toStrictEqual({
    method: "PUT",
    path: "/1/a",
    valueBytes: 2,
    expiration: null,
  });
});

test("describes a transaction, which `summarize` classifies as v3", () => {
  const entry = entryOf(RENEWAL);
  const summary = { checkCount: 0, operations: [{ op: "renew", target: LEASE }] };

  expect(summarizeRequest(entry)).toStrictEqual({ method: "TXN", ...summary });
  expect(summarize(entry)).toStrictEqual({ kind: "v3" });
});

test("returns null for a truncated entry", () => {
  expect(summarizeRequest(entryOf(RENEWAL, -1))).toBeNull();
});
