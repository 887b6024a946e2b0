// Leadership transfer (group H of raft-tests.md).

import { describe, expect, test } from "vitest";
import { MessageType } from "./message.ts";
import {
  bytes,
  entryAt,
  id,
  message,
  TestCluster,
  TestNode,
  type NodeSetup,
} from "../test/support/cluster.ts";
import { NONE, Role } from "./types.ts";

const { App, AppResp, Heartbeat, TimeoutNow, TransferLeader, Vote } = MessageType;

function leader(setup: NodeSetup = {}): TestNode {
  const node = new TestNode(setup).lead();
  node.drain();
  acknowledge(node, "2");
  acknowledge(node, "3");
  node.drain();
  return node;
}

function acknowledge(node: TestNode, from: string): void {
  const { term, lastIndex: index } = node.raw.status();
  node.raw.step(message(AppResp, { from, to: "1", term, index }));
}

test("H-01: transfers to an up-to-date follower in one round", () => {
  const cluster = TestCluster.of(3, { preVote: true, checkQuorum: true });
  cluster.campaign("1");

  cluster.node("1").raw.transferLeader(id("2"));
  cluster.settle();

  expect(cluster.node("2").raw.role).toBe(Role.Leader);
  expect([cluster.node("1").raw.lead, cluster.node("1").raw.term]).toEqual(["2", 2]);
});

test("H-02: catches a lagging transferee up before sending TimeoutNow", () => {
  const node = leader();
  node.raw.propose(bytes("x"));
  node.drain();

  node.raw.transferLeader(id("2"));
  expect(node.drain().map((one) => one.type)).not.toContain(TimeoutNow);

  acknowledge(node, "2");
  expect(
    node
      .drain()
      .filter((one) => one.type === TimeoutNow)
      .map((one) => one.to),
  ).toEqual(["2"]);
});

test("H-03: sends a snapshot first if the transferee needs one", () => {
  const cluster = TestCluster.of(3);
  cluster.campaign("1");
  cluster.isolate("3");
  for (let i = 0; i < 5; i++) cluster.propose("1", `${i}`);
  const lead = cluster.node("1");
  lead.storage.createSnapshot(lead.raw.applied, lead.raw.confState, null);
  lead.storage.compact(lead.raw.applied);
  cluster.heal();

  lead.raw.transferLeader(id("3"));
  lead.raw.tick();
  cluster.settle();

  expect(cluster.node("3").storage.snapshot().meta.index).toBe(6);
  expect(cluster.node("3").raw.role).toBe(Role.Leader);
});

test.for([
  ["H-04: the leader itself", "1"],
  ["H-05: a non-member", "9"],
  ["H-06, J-12: a learner", "4"],
] as const)("%s is ignored as a transferee", ([, target]) => {
  const node = leader({ learners: ["4"] });

  node.raw.transferLeader(id(target));

  expect([node.raw.status().transferee, node.drain()]).toEqual([NONE, []]);
  expect(node.raw.propose(bytes("x")).ok).toBe(true);
});

test("H-07: a follower forwards a transfer request to the leader", () => {
  const cluster = TestCluster.of(3);
  cluster.campaign("1");

  cluster.node("3").raw.transferLeader(id("2"));
  const sent = cluster.node("3").drain();
  expect(sent).toMatchObject([{ type: TransferLeader, to: "1", from: "2" }]);
  cluster.node("1").raw.step(sent[0]!);
  cluster.settle();

  expect(cluster.node("2").raw.role).toBe(Role.Leader);
});

test("H-08, H-09, H-11, J-14: drops proposals for one election timeout, which a repeated request does not extend", () => {
  const node = leader();
  node.raw.transferLeader(id("2"));
  node.raw.tick(5);
  expect(node.raw.propose(bytes("x")).ok).toBe(false);
  const change = { id: "0", type: 0, nodeId: id("4"), context: null } as const;
  expect(node.raw.proposeConfChange(change).ok).toBe(false);

  node.raw.transferLeader(id("2"));
  node.raw.tick(5);

  expect(node.raw.status().transferee).toBe(NONE);
  expect(node.raw.propose(bytes("x")).ok).toBe(true);
});

test("H-10: a request for another transferee replaces the first", () => {
  const node = leader();
  node.raw.transferLeader(id("2"));
  node.drain();

  node.raw.transferLeader(id("3"));

  expect(node.raw.status().transferee).toBe("3");
  expect(node.drain()).toMatchObject([{ type: TimeoutNow, to: "3" }]);
});

test.for([
  ["H-12: removing the", 1],
  ["H-13: demoting the", 3],
] as const)("%s transferee aborts the transfer", ([, type]) => {
  const node = leader();
  node.raw.transferLeader(id("2"));

  node.raw.applyConfChange({ id: "0", type, nodeId: id("2"), context: null });

  expect(node.raw.status().transferee).toBe(NONE);
});

test("H-14: a higher term ends both the leadership and the transfer", () => {
  const node = leader();
  node.raw.transferLeader(id("2"));

  node.raw.step(message(Vote, { from: "3", to: "1", term: 5, index: 9, logTerm: 4 }));

  expect([node.raw.role, node.raw.status().transferee]).toEqual([Role.Follower, NONE]);
});

test("H-15: a non-member ignores TimeoutNow", () => {
  const node = new TestNode({ id: "4", term: 1 });

  node.raw.step(message(TimeoutNow, { from: "1", to: "4", term: 1 }));

  expect(node.raw.role).toBe(Role.Follower);
});

test("H-16, H-17, J-13: the transferee skips PreVote and overrides vote leases", () => {
  const setup = { preVote: true, checkQuorum: true, term: 1 };
  const target = new TestNode({ ...setup, id: "2" });
  target.raw.step(message(Heartbeat, { from: "1", to: "2", term: 1 }));
  target.raw.step(message(TimeoutNow, { from: "1", to: "2", term: 1 }));
  const votes = target.drain().filter((one) => one.type === Vote);
  expect(votes.map((one) => [one.to, one.term])).toEqual([
    ["1", 2],
    ["3", 2],
  ]);

  const other = new TestNode({ ...setup, id: "3" });
  other.raw.step(message(Heartbeat, { from: "1", to: "3", term: 1 }));
  other.drain();
  other.raw.step(votes[1]!);

  expect(other.drain()).toMatchObject([{ reject: false, term: 2 }]);
});

test("H-18: ignores TimeoutNow from an older term", () => {
  const node = new TestNode({ term: 3 });

  node.raw.step(message(TimeoutNow, { from: "2", to: "1", term: 2 }));

  expect([node.raw.role, node.raw.term]).toEqual([Role.Follower, 3]);
});

test("H-19: a transferee with an unapplied configuration change does not campaign", () => {
  const node = new TestNode({ term: 1 });
  const entries = [{ ...entryAt(1, 1), type: 1 as const }];
  node.raw.step(message(App, { from: "2", to: "1", term: 1, entries, commit: 1 }));

  node.raw.step(message(TimeoutNow, { from: "2", to: "1", term: 1 }));

  expect(node.raw.role).toBe(Role.Follower);
});

test("H-20: a campaigning transferee responds to the old leader's heartbeat with its term and continues", () => {
  const node = new TestNode({ checkQuorum: true, term: 1 });
  node.raw.step(message(TimeoutNow, { from: "2", to: "1", term: 1 }));
  node.drain();

  node.raw.step(message(Heartbeat, { from: "2", to: "1", term: 1 }));

  expect(node.raw.role).toBe(Role.Candidate);
  expect(node.drain()).toMatchObject([{ type: AppResp, to: "2", term: 2 }]);
});

function clusterOfThree(setup: Parameters<typeof TestCluster.of>[1]): TestCluster {
  const cluster = TestCluster.of(3, setup);
  cluster.campaign("1");
  return cluster;
}

describe("stepDown", () => {
  test("transfers leadership to the active voter with the longest log", () => {
    const cluster = clusterOfThree({});
    cluster.isolate("2");
    cluster.node("1").raw.propose(new Uint8Array([1]));
    cluster.settle();

    expect(cluster.node("1").raw.stepDown()).toBe(true);
    cluster.settle();

    expect(cluster.node("3").raw.role).toBe(Role.Leader);
  });

  test("in a mixed cluster, transfers only to a member that supports it", () => {
    const cluster = clusterOfThree({ compat: "etcd2", supportsTransfer: (member) => member === "3" });

    cluster.node("1").raw.stepDown();

    expect(cluster.node("1").drain()).toMatchObject([{ type: MessageType.TimeoutNow, to: "3" }]);
  });

  test("among etcd 2.x members, sends nothing and lets a follower campaign first", () => {
    const cluster = clusterOfThree({ compat: "etcd2" });
    const { raw } = cluster.node("1");

    raw.stepDown();
    raw.tick(19);

    expect([raw.role, raw.term, cluster.node("1").drain()]).toEqual([Role.Follower, 1, []]);
  });

  test("does nothing on a follower, or if the other active voters do not form a quorum", () => {
    const cluster = TestCluster.of(3);
    cluster.isolate("3");
    cluster.campaign("1");

    expect(["1", "2"].map((member) => cluster.node(member).raw.stepDown())).toEqual([false, false]);
    expect(cluster.node("1").raw.role).toBe(Role.Leader);
  });
});
