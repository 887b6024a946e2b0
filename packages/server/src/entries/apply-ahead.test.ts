import { EntryType, parseNodeId, type Entry } from "@kv/raft";
import { describe, expect, test } from "vitest";
import { attributesPath, tokenProofPath } from "../cluster/cluster.ts";
import { kindOf, type Proposal } from "./kinds.ts";
import { changesAccounts, needsSave } from "./summary.ts";
import { newTxnRequest } from "./txn/txn-request.ts";
import { newRequest } from "./v2/request.ts";

const entryWith = (data: Uint8Array | null): Entry => ({ term: 1, index: 1, type: EntryType.Normal, data });
const entryOf = (request: Proposal): Entry => entryWith(kindOf(request).encode(request));
const write = (op: "set" | "delete", path: string) =>
  ({ op, path, value: "", ttl: 0, lease: null, owner: null, recursive: false }) as const;

describe.each([
  ["/2", "accounts"],
  ["/2/enabled", "accounts"],
  ["/2/users/a", "accounts"],
  ["/2/roles/a", "accounts"],
  ["/0/token_key", "accounts"],
  ["/0/version", "cluster"],
  [attributesPath(parseNodeId("1f")), "cluster"],
  [tokenProofPath(parseNodeId("1f")), "cluster"],
  ["/0/last_backup", "other"],
  ["/2/revoking-00000000000000ff", "other"],
  ["/1/0/members/1f/attributes", "other"],
  ["/1/2/users/a", "other"],
])("%s belongs to %s", (path, part) => {
  test.each([
    ["PUT", newRequest("PUT", path)],
    ["DELETE", newRequest("DELETE", path)],
    ["a transaction's set", newTxnRequest({ writes: [write("set", "/1/a"), write("set", path)] })],
    ["a transaction's delete", newTxnRequest({ writes: [write("delete", path), write("set", "/1/a")] })],
  ])("%s waits for the member's own disk unless that is other", (_, request) => {
    const entry = entryOf(request);

    expect([needsSave(entry), changesAccounts(entry)]).toEqual([part !== "other", part === "accounts"]);
  });

  const check = { path, exists: true, value: null, modifiedIndex: null, createdIndex: null };
  test.each([
    ["a quorum read", newRequest("QGET", path)],
    ["a value", { ...newRequest("PUT", "/1/a"), val: path }],
    ["a guard", newTxnRequest({ checks: [check], writes: [write("set", "/1/a")] })],
  ])("%s does not wait", (_, request) => {
    const entry = entryOf(request);

    expect([needsSave(entry), changesAccounts(entry)]).toEqual([false, false]);
  });
});

test("an empty entry does not wait, and a malformed one does", () => {
  const cut = entryOf(newRequest("PUT", "/2/users/a")).data!.subarray(0, 14);

  expect([null, new Uint8Array(0), cut].map((data) => needsSave(entryWith(data)))).toEqual([
    false,
    false,
    true,
  ]);
});
