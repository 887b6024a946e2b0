// Recovery from power loss in the middle of a write. etcd's WAL stores a batch's entries before its hard
// state, so entries can be on disk without their term or commit index.

import { expect, test } from "vitest";
import { id as idOf, TestCluster, TestNode, TestStorage } from "../test/support/cluster.ts";
import { encodeConfChange } from "./codec/index.ts";
import { MemoryStorage } from "./memory-storage.ts";
import { RawNode } from "./raw-node.ts";
import { ConfChangeType, EMPTY_CONF_STATE, EntryType, NONE, Role, type Entry, type NodeId } from "./types.ts";

const id = "1" as NodeId;
const peer = "2" as NodeId;

function tornStorage(): MemoryStorage {
  const storage = new MemoryStorage();
  storage.applySnapshot({
    meta: {
      index: 5,
      term: 1,
      confState: { voters: [id, peer], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
    },
    data: null,
  });
  storage.setHardState({ term: 1, vote: peer, commit: 5 });
  storage.append([{ term: 3, index: 6, type: EntryType.Normal, data: null }]);
  return storage;
}

test("starts in the last entry's term if the hard state after it was lost", () => {
  const node = new RawNode({ id, storage: tornStorage(), random: () => 0 });

  node.tick();

  expect(node.status()).toMatchObject({ term: 3, vote: NONE, role: Role.Follower, lastIndex: 6, commit: 5 });
});

test("persists the recovered term in the first Ready", () => {
  const node = new RawNode({ id, storage: tornStorage(), random: () => 0 });

  expect(node.hasReady()).toBe(true);
  expect(node.ready()).toMatchObject({ hardState: { term: 3, vote: NONE, commit: 5 }, mustSync: true });
});

function addition(index: number, nodeId: string): Entry {
  const change = { id: idOf(`${index}`), type: ConfChangeType.AddNode, nodeId: idOf(nodeId), context: null };
  return { term: 1, index, type: EntryType.ConfChange, data: encodeConfChange(change) };
}

/**
 * Returns the storage of a cluster that grew from three to five voters, with the given persisted commit
 * index.
 */
function grownStorage(commit: number): TestStorage {
  const storage = new TestStorage({ ...EMPTY_CONF_STATE, voters: ["1", "2", "3"].map(idOf) });
  storage.append([
    { term: 1, index: 1, type: EntryType.Normal, data: null },
    addition(2, "4"),
    addition(3, "5"),
  ]);
  storage.setHardState({ term: 1, vote: NONE, commit });
  return storage;
}

test("treats a configuration change followed by another as committed, even if the commit index was lost", () => {
  const node = new TestNode({ id: "2", restartFrom: grownStorage(1) });

  node.drain();

  expect(node.raw.status()).toMatchObject({ commit: 2, config: { voters: ["1", "2", "3", "4"] } });
});

test("does not infer commitment from bootstrap entries", () => {
  const storage = new TestStorage(EMPTY_CONF_STATE);
  storage.append(["1", "2"].map((nodeId, i) => addition(i + 1, nodeId)));
  const node = new TestNode({ id: "1", restartFrom: storage });

  node.drain();
  node.raw.campaign();

  expect(node.raw.status()).toMatchObject({ commit: 0, role: Role.Follower, config: { voters: [] } });
});

test("a member that lost its commit index is not elected by a quorum from before both changes", () => {
  const sound = ["1", "4", "5"].map((one) => new TestNode({ id: one, restartFrom: grownStorage(3) }));
  const torn = ["2", "3"].map((one) => new TestNode({ id: one, restartFrom: grownStorage(1) }));
  const cluster = new TestCluster([...sound, ...torn]);
  for (const { id: one } of sound)
    for (const { id: other } of torn) cluster.cut.add(`${one}>${other}`).add(`${other}>${one}`);
  cluster.settle();

  cluster.campaign("1");
  cluster.campaign("2");

  expect(cluster.node("1").raw.role).toBe(Role.Leader);
  expect(cluster.node("2").raw.role).not.toBe(Role.Leader);
});
