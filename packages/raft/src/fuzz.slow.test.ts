// Corrupt and forged messages: a short run of the fuzzer in scripts/fuzz.mjs, and individual cases.

import { expect, test } from "vitest";
import { entriesOf, entryAt, message, snapshotAt, TestNode } from "../test/support/cluster.ts";
import { fuzz } from "../test/support/fuzz.ts";
import { MessageType } from "./message.ts";
import { Role } from "./types.ts";

const { App, AppResp, Heartbeat, Prop, Snap } = MessageType;

const MESSAGE_COUNT = 20_000;

test.for([1, 2, 3])(
  "fuzzing with seed %i causes only documented errors and violates no invariant",
  (seed) => {
    const outcomes = fuzz(seed, MESSAGE_COUNT);

    // The run must cover every outcome: accepted, rejected and fatal.
    expect([...outcomes.keys()].toSorted()).toEqual([
      "E_FATAL",
      "E_FORGED",
      "E_LOCAL_MSG",
      "E_PEER_NOT_FOUND",
      "E_PROPOSAL_DROPPED",
      "rejected by the codec",
      "taken",
    ]);
  },
);

test.for([
  ["have a gap", [entryAt(2, 2), entryAt(4, 2), entryAt(4, 2)]],
  ["repeat an index", [entryAt(2, 2), entryAt(2, 2), entryAt(4, 2)]],
  ["have decreasing terms", [entryAt(2, 2), entryAt(3, 1)]],
  ["have a lower term than the previous entry", [entryAt(2, 0)]],
  ["are from a future term", [entryAt(2, 3)]],
] as const)("ignores an append whose entries %s", ([, entries]) => {
  const node = new TestNode({ log: [1], term: 2 });
  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 2 }));
  node.drain();

  node.raw.step(message(App, { from: "2", to: "1", term: 2, index: 1, logTerm: 1, entries }));

  expect([node.drain(), node.terms()]).toEqual([[], [1]]);
});

test("does not install a snapshot from a future term", () => {
  const node = new TestNode({ log: [1], term: 2 });

  node.raw.step(message(Snap, { from: "2", to: "1", term: 2, snapshot: snapshotAt(9, 3, ["1", "2"]) }));

  expect(node.drain()).toMatchObject([{ type: AppResp, index: 0 }]);
  expect(node.raw.status().lastIndex).toBe(1);
});

test("fails instead of overflowing the term", () => {
  const node = new TestNode({ log: [1], term: 1 });
  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: Number.MAX_SAFE_INTEGER }));
  node.drain();

  expect(() => node.raw.tick(20)).toThrow(
    expect.objectContaining({ code: "E_FATAL", message: "there is no term above 9007199254740991" }),
  );
});

test("fails instead of overflowing the log index", () => {
  const node = new TestNode({ log: [1], term: 2 });
  const snapshot = snapshotAt(Number.MAX_SAFE_INTEGER, 2, ["1"]);
  node.raw.step(message(Snap, { from: "2", to: "1", term: 2, snapshot }));
  node.drain();

  node.raw.campaign();
  expect(() => node.drain()).toThrow(
    expect.objectContaining({ code: "E_FATAL", message: "there is no index above 9007199254740991" }),
  );
});

test("ignores the term of a proposal", () => {
  const leader = new TestNode({ voters: ["1"] }).lead();
  leader.drain();
  expect(leader.raw.role).toBe(Role.Leader);

  const entries = entriesOf([0]);
  expect(leader.raw.step(message(Prop, { from: "2", to: "1", term: 9, entries }))).toEqual({ ok: true });

  expect([leader.raw.role, leader.raw.term]).toEqual([Role.Leader, 1]);
  expect(leader.terms()).toEqual([1, 1]);
});

test("ignores an acknowledgement beyond the leader's log", () => {
  const leader = new TestNode().lead();
  leader.drain();

  for (const from of ["2", "3"]) {
    leader.raw.step(message(AppResp, { from, to: "1", term: 1, index: Number.MAX_SAFE_INTEGER }));
  }

  expect(leader.raw.commit).toBe(0);
  expect(leader.raw.status().progress).toMatchObject({ "2": { match: 0 }, "3": { match: 0 } });
});
