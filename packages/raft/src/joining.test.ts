// Members that join in the wrong way: with a log of their own, with an empty disk under a used id.

import { describe, expect, test } from "vitest";
import { entryAt, id, message, TestCluster, TestNode } from "./cluster.test.support.ts";
import { MessageType } from "./message.ts";
import { ConfChangeType, type ConfChange } from "./types.ts";

const { App, Vote } = MessageType;

const add = (nodeId: string): ConfChange => ({
  id: "7",
  type: ConfChangeType.AddNode,
  nodeId: id(nodeId),
  context: null,
});

/** A member that begins a cluster with these others. */
function founder(self: string, members: string, maxSizePerMsg = 1_000_000): TestNode {
  const node = new TestNode({ id: self, voters: [], checkQuorum: true, preVote: true, maxSizePerMsg });
  node.raw.bootstrap(members.split(" ").map((one) => ({ id: id(one) })));
  return node;
}

/** A cluster of members 1, 2 and 3, led by 1, with entries. */
function cluster(others: readonly TestNode[], maxSizePerMsg?: number): TestCluster {
  const founders = ["1", "2", "3"].map((one) => founder(one, "1 2 3", maxSizePerMsg));
  const made = new TestCluster([...founders, ...others]);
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

describe("a member that joins", () => {
  test("catches up if it is empty", () => {
    const made = cluster([new TestNode({ id: "4", voters: [] })]);

    addFour(made);

    expect(made.node("4").raw.applied).toBe(made.node("1").raw.applied);
  });

  test("M-07: with the bootstrap list of everybody fails, and names both terms", () => {
    const made = cluster([founder("4", "1 2 3 4")]);

    expect(() => addFour(made)).toThrow(
      /entry 4 conflicts with a committed entry: it is of term 1 here and of term 2 there/,
    );
    expect(made.node("4").raw.failure).not.toBeNull();
  });

  test("with a list as long as the first one gets no entries by asking for votes, and so no votes later", () => {
    const four = founder("4", "1 2 4");
    const made = cluster([four]);

    made.campaign("4");
    made.campaign("4"); // in the leader's term by now

    expect(four.terms()).toEqual([1, 1, 1]);
  });

  test("M-08: with the log of another cluster fails, also if the terms are the same", () => {
    const four = founder("4", "4 5 6");
    four.drain();

    const entries = [entryAt(4, 2)];
    const append = message(App, { from: "1", to: "4", term: 2, index: 3, logTerm: 1, entries });

    expect(() => four.raw.step(append)).toThrow("leader 1 was never a member of the cluster that");
  });

  test.for([1, 2, 3])("M-08: fails if it leads a cluster of its own, %i terms old", (termCount) => {
    const four = founder("4", "4");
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
    "M-08: fails if the first members of its log are others (%i bytes a message)",
    (size) => {
      const four = founder("4", "1 2 4");
      const made = cluster([four], size);

      expect(() => addFour(made)).toThrow("entry 3 conflicts with a committed entry: both are of term 1");
      expect(four.raw.failure).not.toBeNull();
    },
  );
});

describe("M-13: an id that has acknowledged entries, with empty storage", () => {
  test.for([true, false])("is said to be that (with a bootstrap list: %s)", (hasList) => {
    const made = cluster([]);
    const empty = hasList ? founder("3", "1 2 3") : new TestNode({ id: "3", voters: [] });
    made.nodes.set(empty.id, empty);

    const beat = (): void => {
      made.node("1").raw.tick();
      made.settle();
    };

    expect(beat).toThrow(
      /leader 1 knows, this member has acknowledged entry 7, but it was started with empty storage/,
    );
    expect(empty.raw.failure).not.toBeNull();
  });
});
