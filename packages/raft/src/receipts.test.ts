// The leader's handling of receipts: heartbeat responses that report entries which the follower is still saving.

import { expect, test } from "vitest";
import { bytes, id, message, snapshotAt, TestNode, type NodeSetup } from "../test/support/cluster.ts";
import { MemoryStorage } from "./memory-storage.ts";
import { MessageType } from "./message.ts";
import { ProgressState } from "./progress.ts";

const { App, AppResp, HeartbeatResp, Snap } = MessageType;
const { Probe, Replicate, Snapshot } = ProgressState;

/** Returns a leader of two nodes that has probed node 2 and then appended six entries. Each append has one entry. */
function leader(setup: NodeSetup = {}): TestNode {
  const limits = { maxInflightMsgs: 2, maxSizePerMsg: 0 };
  const node = new TestNode({ voters: ["1", "2"], term: 1, ...limits, ...setup }).lead();
  for (let i = 0; i < 6; i++) node.raw.propose(bytes("x"));
  node.drain();
  return node;
}

/** Delivers a response of node 2, and returns the indexes of the entries that the leader then sends. */
function respond(node: TestNode, type: MessageType, fields: Parameters<typeof message>[1]): number[] {
  node.raw.step(message(type, { from: "2", to: "1", term: node.raw.term, ...fields }));
  return node.drain().flatMap((one) => (one.type === App ? one.entries.map(({ index }) => index) : []));
}

const receipt = (node: TestNode, index: number): number[] => respond(node, HeartbeatResp, { index });
const peer = (node: TestNode) => node.raw.status().progress?.[id("2")];

test("a receipt ends a probe, and frees the window only through its index", () => {
  const node = leader();

  expect(receipt(node, 1)).toEqual([2, 3]);
  expect(peer(node)).toMatchObject({ state: Replicate });
  expect(receipt(node, 1)).toEqual([]);
  expect(receipt(node, 2)).toEqual([4]);
  expect(receipt(node, 4)).toEqual([5, 6]);
});

test("only an acknowledgement counts towards a commit", () => {
  const node = leader();

  for (const index of [1, 3, 5, 7]) receipt(node, index);
  expect([node.raw.commit, peer(node)?.match]).toEqual([0, 0]);

  respond(node, AppResp, { index: 3 });
  expect([node.raw.commit, peer(node)?.match]).toEqual([3, 3]);
});

test("a receipt below the probed index repeats the probe, and sends nothing more", () => {
  const node = leader({ log: [1, 1, 1] });

  expect(receipt(node, 2)).toEqual([4]);
  expect(peer(node)).toMatchObject({ state: Probe, match: 0, next: 4, paused: true });
});

test("a receipt beyond the leader's log is ignored", () => {
  const node = leader();

  expect(receipt(node, 8)).toEqual([1]);
  expect(peer(node)).toMatchObject({ state: Probe, next: 1 });
});

test("a receipt does not end the wait for a snapshot", () => {
  const storage = new MemoryStorage();
  storage.applySnapshot(snapshotAt(10, 1, ["1", "2"]));
  storage.setHardState({ term: 1, vote: id("1"), commit: 10 });
  const node = leader({ restartFrom: storage });
  node.raw.step(message(AppResp, { from: "2", to: "1", term: node.raw.term, index: 10, reject: true }));
  expect(node.drain().map(({ type }) => type)).toEqual([Snap]);

  expect(receipt(node, 10)).toEqual([]);
  expect(peer(node)).toMatchObject({ state: Snapshot, match: 0 });
});

test("a probe resumes after the receipt, unless the follower has lost those entries", () => {
  const node = leader();
  for (const index of [1, 3]) receipt(node, index);

  node.raw.reportUnreachable(id("2"));
  expect(receipt(node, 0)).toEqual([4]);

  expect(respond(node, AppResp, { index: 3, reject: true, rejectHint: 0 })).toEqual([1]);
  expect(respond(node, AppResp, { index: 1 })).toEqual([2, 3]);
});
