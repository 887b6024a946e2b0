// Tests that a restart aligns the state machine, configuration and log at the same index.

import { describe, expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType, EMPTY_CONF_STATE, type ConfState } from "../types.ts";
import { bytes, Cluster, LogMachine, text, type Member } from "../../test/support/node-cluster.ts";

const votersOf = (...ids: string[]): ConfState => ({ ...EMPTY_CONF_STATE, voters: ids.map(parseNodeId) });

/** Starts a single-member leader that applies "a", takes a snapshot and applies "b". */
async function singleLeader(): Promise<{ one: Cluster; leader: Member; snapshotIndex: number }> {
  const one = new Cluster(1);
  onTestFinished(() => one.stop());
  const leader = await one.elect();
  leader.node.submit(bytes("a"));
  await one.settle();
  const { appliedIndex: index, appliedConfState: confState } = leader.node;
  await leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });
  leader.node.submit(bytes("b"));
  await one.settle();
  return { one, leader, snapshotIndex: index };
}

async function change(
  { one, leader }: { one: Cluster; leader: Member },
  id: string,
  type = 0,
): Promise<void> {
  const kind = type === 0 ? ConfChangeType.AddLearner : ConfChangeType.RemoveNode;
  const changed = leader.node.changeMembership({ type: kind, nodeId: parseNodeId(id), context: null });
  const settled = changed.catch(() => null); // the state machine may reject it
  await one.settle();
  await settled;
}

describe("starting from a snapshot", () => {
  test("M-01: restores the snapshot and applies the entries after it", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();

    const again = one.start(leader.id, leader.disk);
    await one.tick(40);

    expect(again.machine.restored.map(({ data }) => text(data))).toEqual(["state"]);
    expect(again.machine.values).toEqual(["b"]);
  });

  test("M-01: ignores a non-promise return value from restore", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();
    const machine = new LogMachine();
    let sum = 0;
    machine.restore = ({ data }) => (sum = data?.length ?? 0);

    one.start(leader.id, leader.disk, { machine });
    await one.tick(40);

    expect(sum).toBe("state".length);
    expect(machine.values).toEqual(["b"]);
  });

  test("M-02: skips the restore if the state machine already includes the snapshot", async () => {
    const { one, leader, snapshotIndex: applied } = await singleLeader();
    await one.stop();

    const again = one.start(leader.id, leader.disk, {
      raft: { id: leader.id, random: () => 0, applied },
    });
    await one.tick(40);

    expect(again.machine.restored).toEqual([]);
    expect(again.machine.values).toEqual(["b"]);
  });

  test("M-01: restores a state machine that is older than the snapshot", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();

    const again = one.start(leader.id, leader.disk, { raft: { id: leader.id, random: () => 0, applied: 1 } });

    expect(again.machine.restored).toHaveLength(1);
  });

  test.each([0, 1])(
    "prefers the snapshot's configuration to that of a state machine at index %d",
    async (applied) => {
      const { one, leader } = await singleLeader();
      await one.stop();

      const raft = { id: leader.id, random: () => 0, applied, confState: EMPTY_CONF_STATE };
      const again = one.start(leader.id, leader.disk, { raft });

      expect(again.node.status().config).toEqual(votersOf("1"));
    },
  );

  test("starts if the snapshot reached the disk before the commit index", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();
    const memory = leader.disk.load();
    memory.setHardState({ ...memory.initialState().hardState, commit: 1 });

    const again = one.start(leader.id, leader.disk, { memory });
    await one.tick(40);

    expect(again.machine.values).toEqual(["b"]);
  });

  test("fails if the storage kept stale entries after newer ones", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();
    const memory = leader.disk.load();
    memory.append([{ type: 0, term: leader.node.term - 1, index: memory.lastIndex() + 1, data: null }]);

    expect(() => one.start(leader.id, leader.disk, { memory })).toThrow("the storage must truncate the log");
  });

  test("fails if restore throws", async () => {
    const { one, leader } = await singleLeader();
    await one.stop();
    const machine = new LogMachine();
    machine.restore = () => {
      throw new Error("unreadable");
    };

    const start = (): unknown => one.start(leader.id, leader.disk, { machine });

    expect(start).toThrow(expect.objectContaining({ code: "E_FATAL", cause: new Error("unreadable") }));
  });
});

describe("starting with a state machine that is ahead of the snapshot", () => {
  test("M-03: includes the membership changes since the snapshot", async () => {
    const single = await singleLeader();
    const { one, leader } = single;
    await change(single, "2");
    await change(single, "3");
    await change(single, "2", 1);
    const { appliedIndex: applied, appliedConfState } = leader.node;
    await one.stop();

    const again = one.start(leader.id, leader.disk, { raft: { id: leader.id, random: () => 0, applied } });

    expect(again.node.appliedConfState).toEqual(appliedConfState);
    expect(again.node.status().config).toEqual({ ...votersOf("1"), learners: ["3"] });
  });

  test("M-04: uses the given configuration if the state machine rejected a change", async () => {
    const single = await singleLeader();
    const { one, leader } = single;
    leader.machine.rejectsChanges = true;
    await change(single, "2");
    const { appliedIndex: applied, appliedConfState: confState } = leader.node;
    await one.stop();

    const raft = { id: leader.id, random: () => 0, applied, confState };
    const again = one.start(leader.id, leader.disk, { raft });

    expect(again.node.status().config).toEqual(votersOf("1"));
  });

  test("fails if the entries since the snapshot are missing", async () => {
    const { one, leader } = await singleLeader();
    const applied = leader.node.appliedIndex;
    await one.stop();
    const memory = leader.disk.load();
    memory.compact(applied);
    memory.correctConfState(votersOf("1"));

    const start = (): unknown =>
      one.start(leader.id, leader.disk, { memory, raft: { id: leader.id, random: () => 0, applied } });

    expect(start).toThrow(/option applied: .* set confState/);
  });
});

test("M-05: corrects a snapshot's wrong configuration, including in the copy sent to peers", async () => {
  const { one, leader, snapshotIndex: applied } = await singleLeader();
  await one.stop();
  const memory = leader.disk.load();
  memory.correctConfState(votersOf("1", "9"));

  const raft = { id: leader.id, random: () => 0, applied, confState: votersOf("1") };
  const again = one.start(leader.id, leader.disk, { memory, raft });
  await one.elect();

  expect(again.node.leader).toBe("1");
  expect(memory.snapshot().meta.confState).toEqual(votersOf("1"));
});

test("rejects an invalid configuration", () => {
  const confState = { ...votersOf("1"), learners: votersOf("1").voters };

  expect(() => new Cluster(1, { raft: { id: parseNodeId("1"), random: () => 0, confState } })).toThrow(
    "option confState: learner 1 is also a voter",
  );
});

test("fails if the state machine rejects a bootstrap member", async () => {
  const machine = new LogMachine();
  machine.rejectsChanges = true;
  const one = new Cluster(1, { machine });
  onTestFinished(() => one.stop());

  await one.tick(5);

  expect(one.member("1").fatal.map(String)).toEqual([expect.stringContaining("rejected bootstrap member 1")]);
});

test.each<[unknown, string]>([
  [JSON.stringify(votersOf("1")), "confState.voters must be an array"],
  [{ voters: ["1"], learners: [] }, "confState.votersOutgoing must be an array"],
  [{ ...EMPTY_CONF_STATE, voters: [1] }, "number is not a valid member ID"],
])("rejects the malformed stored configuration %j", (stored, message) => {
  const raft = { id: parseNodeId("1"), random: () => 0, confState: stored as ConfState };

  expect(() => new Cluster(1, { raft })).toThrow(message);
});

test("treats a null confState as absent", async () => {
  const raft = Object.assign({ id: parseNodeId("1"), random: () => 0 }, { confState: null } as object);
  const one = new Cluster(1, { raft });
  onTestFinished(() => one.stop());

  expect((await one.elect()).node.appliedConfState).toEqual(votersOf("1"));
});
