// Misconfigured joins: a member with its own bootstrapped log, or with empty storage under a used ID.

import { describe, expect, test } from "vitest";
import { entryAt, id, message, TestCluster, TestNode } from "../test/support/cluster.ts";
import { MessageType } from "./message.ts";
import { ConfChangeType, type ConfChange } from "./types.ts";

const { App, Vote } = MessageType;

const add = (nodeId: string): ConfChange => ({
  id: "7",
  type: ConfChangeType.AddNode,
  nodeId: id(nodeId),
  context: null,
});

/** Returns a node bootstrapped with the given members. */
function bootstrapped(self: string, members: string, maxSizePerMsg = 1_000_000): TestNode {
  const node = new TestNode({ id: self, voters: [], checkQuorum: true, preVote: true, maxSizePerMsg });
  node.raw.bootstrap(members.split(" ").map((one) => ({ id: id(one) })));
  return node;
}

/** Returns a cluster of nodes 1, 2 and 3, led by 1, with a few committed entries. */
function cluster(others: readonly TestNode[], maxSizePerMsg?: number): TestCluster {
  const members = ["1", "2", "3"].map((one) => bootstrapped(one, "1 2 3", maxSizePerMsg));
  const made = new TestCluster([...members, ...others]);
  made.settle();
  made.campaign("1");
  for (const value of ["a", "b", "c"]) made.propose("1", value);
  return made;
}

function addFour(made: TestCluster): void {
  made.node("1").raw.proposeConfChange(add("4"));
  made.settle();
  for (let i = 0; i < 3; i++) {
    made.node("1").raw.tick();
    made.settle();
  }
}

describe("a joining member", () => {
  test("catches up if its storage is empty", () => {
    const made = cluster([new TestNode({ id: "4", voters: [] })]);

    addFour(made);

    expect(made.node("4").raw.applied).toBe(made.node("1").raw.applied);
  });

  test("M-07: fails and reports both terms if it was bootstrapped with all members", () => {
    const made = cluster([bootstrapped("4", "1 2 3 4")]);

    expect(() => addFour(made)).toThrow(
      /entry 4 conflicts with a committed entry: local term 1, leader's term 2/,
    );
    expect(made.node("4").raw.failure).not.toBeNull();
  });

  test("receives no entries by campaigning if it was bootstrapped but never added", () => {
    const four = bootstrapped("4", "1 2 4");
    const made = cluster([four]);

    made.campaign("4");
    made.campaign("4"); // it has reached the leader's term by now

    expect(four.terms()).toEqual([1, 1, 1]);
  });

  test("M-08: fails if its log is from another cluster, even if the terms match", () => {
    const four = bootstrapped("4", "4 5 6");
    four.drain();

    const entries = [entryAt(4, 2)];
    const append = message(App, { from: "1", to: "4", term: 2, index: 3, logTerm: 1, entries });

    expect(() => four.raw.step(append)).toThrow("leader 1 was never a member of the cluster that");
  });

  test.for([1, 2, 3])("M-08: fails if it has led its own cluster for %i terms", (termCount) => {
    const four = bootstrapped("4", "4");
    four.drain();
    for (let i = 0; i < termCount; i++) {
      if (i > 0) four.raw.step(message(Vote, { from: "9", to: "4", term: four.raw.term + 1 }));
      four.lead();
    }
    const made = cluster([]);
    made.nodes.set(four.id, four);

    expect(() => addFour(made)).toThrow(/was never a member|conflicts with a committed entry/);
    expect(four.raw.failure).not.toBeNull();
  });

  test.for([0, 1_000_000])(
    "M-08: fails if its bootstrap entries name other members (maxSizePerMsg %i)",
    (size) => {
      const four = bootstrapped("4", "1 2 4");
      const made = cluster([four], size);

      expect(() => addFour(made)).toThrow("entry 3 conflicts with a committed entry: both have term 1");
      expect(four.raw.failure).not.toBeNull();
    },
  );
});

describe("M-13: a member that restarts with empty storage under a used ID", () => {
  test.for([true, false])("fails and reports the cause (bootstrapped: %s)", (hasList) => {
    const made = cluster([]);
    const empty = hasList ? bootstrapped("3", "1 2 3") : new TestNode({ id: "3", voters: [] });
    made.nodes.set(empty.id, empty);

    const beat = (): void => {
      made.node("1").raw.tick();
      made.settle();
    };

    expect(beat).toThrow(
      /according to leader 1, this member has acknowledged entry 7, but it was started with empty storage/,
    );
    expect(empty.raw.failure).not.toBeNull();
  });
});
