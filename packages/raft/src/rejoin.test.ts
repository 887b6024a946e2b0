// A cluster starts as member 1 alone and grows to three. Member 1 loses its disk, is removed, and is added
// again under the same ID.

import { describe, expect, test } from "vitest";
import { id, TestCluster, TestNode } from "../test/support/cluster.ts";
import { MessageType } from "./message.ts";
import { ConfChangeType, EMPTY_CONF_STATE, Role, type ConfChange } from "./types.ts";

/** One entry per append, so that the link can break after any entry. */
const SETUP = { voters: [], maxSizePerMsg: 0, maxInflightMsgs: 1, stepDownOnRemoval: true } as const;
const LONGER_THAN_AN_ELECTION = 30;

function change(cluster: TestCluster, leader: string, type: ConfChange["type"], nodeId: string): void {
  cluster.node(leader).raw.proposeConfChange({ id: "7", type, nodeId: id(nodeId), context: null });
  cluster.settle();
}

/** Returns the cluster after member 1 was added again, before it has received anything. Member 2 leads. */
function readded(): TestCluster {
  const cluster = new TestCluster(["1", "2", "3"].map((one) => new TestNode({ ...SETUP, id: one })));
  cluster.node("1").raw.bootstrap([{ id: id("1") }]);
  cluster.settle();
  cluster.campaign("1");
  for (const value of ["a", "b"]) cluster.propose("1", value);
  for (const one of ["2", "3"]) change(cluster, "1", ConfChangeType.AddNode, one);
  cluster.isolate("1");
  cluster.nodes.set(id("1"), new TestNode({ ...SETUP, id: "1" }));
  cluster.campaign("2");
  change(cluster, "2", ConfChangeType.RemoveNode, "1");
  change(cluster, "2", ConfChangeType.AddNode, "1");
  return cluster;
}

/** Exchanges messages between the leader and member 1 until that has `count` entries, then a heartbeat. */
function replay(cluster: TestCluster, count: number): void {
  const [joiner, leader] = [cluster.node("1"), cluster.node("2")];
  const exchange = (isAllowed: (type: MessageType) => boolean): void => {
    for (const one of leader.drain()) if (one.to === joiner.id && isAllowed(one.type)) joiner.raw.step(one);
    for (const one of joiner.drain()) leader.raw.step(one);
  };
  leader.raw.tick();
  for (let i = 0; i < 100 && joiner.raw.status().lastIndex < count; i++) exchange(() => true);
  leader.raw.tick();
  exchange((type) => type === MessageType.Heartbeat);
}

function expectNoCampaign(node: TestNode): void {
  for (let i = 0; i < LONGER_THAN_AN_ELECTION; i++) {
    node.raw.tick();
    expect(node.drain()).toEqual([]);
  }
  expect(node.raw.role).toBe(Role.Follower);
}

describe("a member that is added again under its old ID", () => {
  test.for([1, 2, 3, 4, 5, 6, 7, 8])("does not campaign if its link breaks after %i entries", (count) => {
    const cluster = readded();

    replay(cluster, count);

    expect(cluster.node("1").raw.status().lastIndex).toBe(count);
    expectNoCampaign(cluster.node("1"));
  });

  test.for([1, 2, 3, 4, 5, 6])("does not campaign if it restarts after %i entries", (count) => {
    const cluster = readded();
    replay(cluster, count);

    const restarted = new TestNode({ ...SETUP, id: "1", restartFrom: cluster.node("1").storage });

    expectNoCampaign(restarted);
  });

  test("can be elected once it has caught up", () => {
    const cluster = readded();
    cluster.heal();
    cluster.node("2").raw.tick();
    cluster.settle();
    cluster.isolate("2");

    cluster.campaign("1");

    expect(cluster.node("1").raw.role).toBe(Role.Leader);
    expect(cluster.node("1").raw.confState.voters).toEqual(["1", "2", "3"]);
  });

  test("does not campaign after restoring a snapshot in which it is the only voter", () => {
    const cluster = readded();
    const { storage } = cluster.node("2");
    storage.createSnapshot(4, { ...EMPTY_CONF_STATE, voters: [id("1")] }, null);
    storage.compact(4);

    replay(cluster, 1);

    expect(cluster.node("1").raw.confState.voters).toEqual(["1"]);
    expectNoCampaign(cluster.node("1"));
  });
});
