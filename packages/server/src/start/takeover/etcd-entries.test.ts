// Tests which of etcd's raft entries a database may lack.

import { EntryType, type Entry } from "@kv/raft";
import { expect, test } from "vitest";
import { encodeRequest } from "../../entries/v2/request-codec.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { COMPARE, DELETE_RANGE_REQUEST, PUT_REQUEST } from "../../entries/v3/key-messages.ts";
import { encodeFrame } from "../../entries/v3/protobuf.ts";
import { message } from "../../entries/v3/schema.ts";
import { newStore, put } from "../../../test/support/etcd-snapshot.ts";
import { catchUp, ETCD_REQUEST, isInert } from "./etcd-entries.ts";

const [USED, EMPTY, NEW] = ["000000000000000a", "000000000000000b", "000000000000000c"];

const entryOf = (data: Uint8Array): Entry => ({ index: 1, term: 1, type: EntryType.Normal, data });
const v3 = (request: object) => entryOf(Buffer.from(encodeFrame(ETCD_REQUEST, request).subarray(5)));
const putOf = (key: string, lease: string | null = null) => ({ ...PUT_REQUEST.empty(), key, lease });
const deleteOf = (key: string) => ({ deleteRange: { ...DELETE_RANGE_REQUEST.empty(), key } });
const create = (key: string) => ({
  txn: { compare: [{ ...COMPARE.empty(), key }], success: [{ requestPut: putOf(key) }], failure: [] },
});

function filledStore() {
  const store = newStore();
  for (const id of [USED, EMPTY]) store.leases.grantFlat(id, 60, null, 0);
  put(store, { key: "a", lease: USED });
  return store;
}

test.each([
  ["a put", { put: putOf("a") }, false],
  ["a put with a missing lease", { put: putOf("a", NEW) }, true],
  ["a delete", deleteOf("a"), false],
  ["a delete of nothing", deleteOf("b"), true],
  ["a transaction that writes", create("b"), false],
  ["a failed transaction", create("a"), true],
  ["a revocation that deletes keys", { revoke: { id: USED } }, false],
  ["an AuthEnable that the database lacks", { authEnable: {} }, false],
])("knows whether the database is complete after %s", (_, request, isComplete) => {
  expect([isInert(v3(request)), catchUp(filledStore(), v3(request), false)]).toStrictEqual([
    false,
    isComplete,
  ]);
});

test("does not evaluate a transaction on v2 keys", () => {
  expect(catchUp(filledStore(), v3(create("a")), true)).toBe(false);
});

test("grants and revokes leases without keys", () => {
  const store = filledStore();
  for (const request of [
    { grant: { id: NEW, ttl: 1 } },
    { grant: { id: USED, ttl: 5 } },
    { revoke: { id: EMPTY } },
  ])
    expect(catchUp(store, v3(request), false)).toBe(true);

  expect(store.leases.all()).toMatchObject([
    { id: USED, ttl: 60 },
    { id: NEW, ttl: 2 },
  ]);
});

test.each([1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204, 1999])(
  "never skips an account change or an unknown request: field %i",
  (field) => {
    const schema = message<object>({ request: [field, "string"] });
    const entry = entryOf(encodeFrame(schema, { request: "x" }).subarray(5));

    expect([isInert(entry), catchUp(filledStore(), entry, false)]).toStrictEqual([false, false]);
  },
);

test("never skips a membership change, a v2 write or a malformed entry", () => {
  const v2 = (...request: Parameters<typeof newRequest>) => entryOf(encodeRequest(newRequest(...request)));
  const writes = [
    { ...v3({}), type: EntryType.ConfChange },
    v2("DELETE", "/1/a"),
    v2("PUT", "/2/enabled"),
    entryOf(Buffer.of(26, 9)),
  ];

  expect(writes.filter(isInert)).toStrictEqual([]);
  expect([v2("SYNC", ""), v2("QGET", "/1"), v2("PUT", "/0/version")].every(isInert)).toBe(true);
});
