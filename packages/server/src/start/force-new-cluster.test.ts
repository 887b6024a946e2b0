import { EntryType, type ConfState, type Entry } from "@kv/raft";
import { decodeConfChange, encodeConfChange, parseNodeId } from "@kv/raft/codec";
import { expect, test } from "vitest";
import { buildSingleMemberLog } from "./force-new-cluster.ts";

const A = parseNodeId("a");
const B = parseNodeId("b");
const C = parseNodeId("c");
const ADD = 0;
const REMOVE = 1;
const UPDATE = 2;

function normal(index: number): Entry {
  return { type: EntryType.Normal, term: 3, index, data: null };
}

function change(index: number, type: 0 | 1 | 2, nodeId: typeof A): Entry {
  const data = encodeConfChange({ id: "0", type, nodeId, context: null });
  return { type: EntryType.ConfChange, term: 3, index, data };
}

function confState(...voters: (typeof A)[]): ConfState {
  return { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
}

function described(entries: readonly Entry[]): unknown[] {
  return entries.map(({ term, index, data }) => {
    const { id, type, nodeId } = decodeConfChange(data ?? new Uint8Array());
    return { term, index, id, type, nodeId };
  });
}

const HARD_STATE = { term: 3, vote: B, commit: 7 };

test("appends removals of all other members after the last write, in ID order", () => {
  const log = {
    hardState: HARD_STATE,
    entries: [change(5, ADD, C), normal(6), change(7, UPDATE, B), normal(8)],
  };

  const alone = buildSingleMemberLog(B, log, confState(A, B));

  expect(described(alone.appended)).toEqual([
    { term: 3, index: 9, id: "0", type: REMOVE, nodeId: A },
    { term: 3, index: 10, id: "0", type: REMOVE, nodeId: C },
  ]);
  expect(alone.entries).toEqual([...log.entries, ...alone.appended]);
  expect(alone.hardState).toEqual({ term: 3, vote: B, commit: 10 });
});

test("drops an uncommitted removal of this member", () => {
  const log = { hardState: HARD_STATE, entries: [normal(7), change(8, REMOVE, B)] };

  const alone = buildSingleMemberLog(B, log, confState(A, B));

  expect(described(alone.appended)).toEqual([{ term: 3, index: 8, id: "0", type: REMOVE, nodeId: A }]);
});

test("adds a restored member, which its log does not name, after the removals", () => {
  const alone = buildSingleMemberLog(B, { hardState: HARD_STATE, entries: [normal(7)] }, confState(A));

  expect(described(alone.appended)).toMatchObject([
    { index: 8, type: REMOVE, nodeId: A },
    { index: 9, type: ADD, nodeId: B },
  ]);
  const { context } = decodeConfChange(alone.appended[1]?.data ?? new Uint8Array());
  expect(Buffer.from(context ?? []).toString()).toBe(
    '{"id":11,"peerURLs":["http://localhost:7001","http://localhost:2380"]}',
  );
});

test("removes a removed last member again, because raft kept it as a voter", () => {
  const data = encodeConfChange({ id: "7", type: REMOVE, nodeId: A, context: null });
  const entries = [change(6, ADD, A), { ...normal(7), type: EntryType.ConfChange, data }];

  const alone = buildSingleMemberLog(B, { hardState: HARD_STATE, entries }, null);

  expect(described(alone.appended)).toMatchObject([
    { index: 8, id: "0", type: REMOVE, nodeId: A },
    { index: 9, type: ADD, nodeId: B },
  ]);
});

test.each([
  [["http://10.0.0.7:2380"], ["http://10.0.0.7:2380"]],
  // The flag's default.
  [
    ["http://localhost:2380", "http://localhost:7001"],
    ["http://localhost:7001", "http://localhost:2380"],
  ],
])("a restored backup configured with %j gets the peer URLs %j", (configured, peerURLs) => {
  const alone = buildSingleMemberLog(B, { hardState: HARD_STATE, entries: [] }, confState(A), configured);

  const { context } = decodeConfChange(alone.appended[1]?.data ?? new Uint8Array());
  expect(JSON.parse(Buffer.from(context ?? []).toString())).toStrictEqual({ id: 11, peerURLs });
});

test("appends nothing for a single member, and keeps its acknowledged writes", () => {
  const log = { hardState: HARD_STATE, entries: [change(6, ADD, B), normal(7), normal(8)] };

  const alone = buildSingleMemberLog(B, log, null);

  expect(alone).toEqual({ hardState: { ...HARD_STATE, commit: 8 }, entries: log.entries, appended: [] });
});

test("drops an uncommitted addition of a second member", () => {
  const log = {
    hardState: HARD_STATE,
    entries: [change(6, ADD, B), normal(7), change(8, ADD, C), normal(9)],
  };

  const alone = buildSingleMemberLog(B, log, null);

  expect(alone).toEqual({ hardState: HARD_STATE, entries: log.entries.slice(0, 2), appended: [] });
});

test("uses term 1 if the log has no term", () => {
  const alone = buildSingleMemberLog(
    A,
    { hardState: { term: 0, vote: parseNodeId("0"), commit: 0 }, entries: [] },
    null,
  );

  expect(alone.appended.map(({ term, index }) => ({ term, index }))).toEqual([{ term: 1, index: 1 }]);
  expect(alone.hardState).toMatchObject({ term: 1, commit: 1 });
});

test.each([
  ["a voter", A, [[REMOVE, C]]],
  [
    "the learner",
    C,
    [
      [ADD, C],
      [REMOVE, A],
    ],
  ],
])("with a learner in the cluster, %s becomes the only voter", (_who, own, expected) => {
  const log = { hardState: HARD_STATE, entries: [normal(7)] };

  const { appended } = buildSingleMemberLog(own, log, { ...confState(A), learners: [C] });

  expect(described(appended)).toMatchObject(expected.map(([type, nodeId]) => ({ type, nodeId })));
});
