import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { decodeEntry, kindOf, type Proposal } from "../entries/kinds.ts";
import { newRequest, type Request } from "../entries/v2/request.ts";
import { PUT_REQUEST } from "../entries/v3/key-messages.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import { DirectorySweeper } from "./directory-sweeper.ts";

const DIRECTORY = { dir: true, value: "", expiration: null, refresh: false };
const RECURSIVE = { dir: true, recursive: true };
const PATH = "/1/a/b";

function setUp(pending: Proposal[] = []) {
  const store = new Store({ namespaces: ["/1"], now: () => 0n });
  const raft = { term: 1 as number | null, submitted: [] as Request[] };
  const sweeper = new DirectorySweeper({
    store,
    clock: { defer() {} },
    auth: { mayWrite: () => true },
    leaderTerm: () => raft.term,
    unapplied: () => pending.map((request) => kindOf(request).encode({ ...request, idLow: 1 })),
    submit: (data) => raft.submitted.push(decodeEntry(data) as Request),
  });
  store.set(PATH, DIRECTORY);
  sweeper.add(PATH, "alice");
  const sweep = () => (sweeper.sweep(), raft.submitted.splice(0));
  return { store, raft, sweep };
}

test("a new leader deletes a directory and then its parent, but never recursively", () => {
  const { store, raft, sweep } = setUp();
  raft.term = null;
  expect(sweep()).toEqual([]);
  raft.term = 2;
  for (const path of [PATH, "/1/a"]) {
    expect(sweep()).toMatchObject([{ method: "DELETE", path, dir: true, recursive: false }]);
    store.delete(path, RECURSIVE);
  }
  expect(sweep()).toEqual([]);
});

test.each([true, false])("what a client has put in the directory's place stays (directory: %s)", (dir) => {
  const { store, sweep } = setUp();
  store.delete(PATH, RECURSIVE);
  store.set(PATH, { ...DIRECTORY, dir });
  expect(sweep()).toEqual([]);
});

test.each([
  newRequest("PUT", `${PATH}/`),
  newRequest("POST", "/1/a"),
  newV3Request({
    txn: { compare: [], success: [], failure: [{ requestPut: { ...PUT_REQUEST.empty(), key: "/a/b" } }] },
  }),
])("the delete waits while a pending $method could create a file at its path", (request) => {
  const pending = [request];
  const { sweep } = setUp(pending);
  expect(sweep()).toEqual([]);
  pending[0] = newRequest("PUT", "/1/a/other");
  expect(sweep()).toHaveLength(1);
});
