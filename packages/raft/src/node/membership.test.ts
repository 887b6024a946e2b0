// Tests membership changes and leadership transfer through the driver.

import { describe, expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType, Role, type ConfState } from "../types.ts";
import { bytes, Cluster, LogMachine, TestDisk, type Member } from "../../test/support/node-cluster.ts";
import type { NodeOptions } from "./options.ts";

async function startWithLeader(
  size: number,
  options: Partial<NodeOptions> = {},
): Promise<{ group: Cluster; leader: Member }> {
  const group = new Cluster(size, options);
  onTestFinished(() => group.stop());
  const leader = await group.elect();
  leader.node.submit(bytes("a"));
  await group.settle();
  return { group, leader };
}

const remove = (id: string): { type: 1; nodeId: ConfState["voters"][number]; context: null } => ({
  type: ConfChangeType.RemoveNode,
  nodeId: parseNodeId(id),
  context: null,
});

/** Records a promise's outcome so that a test can inspect it synchronously. */
function watch<T>(promise: Promise<T>): { outcome: unknown } {
  const seen: { outcome: unknown } = { outcome: "pending" };
  promise.then(
    (value) => (seen.outcome = value),
    (error: unknown) => (seen.outcome = error),
  );
  return seen;
}

describe("addMember", () => {
  test("M-09: adds a learner and promotes it once it has caught up", async () => {
    const { group, leader } = await startWithLeader(3);
    const seen: string[] = [];
    leader.node.on("membership", ({ voters, learners }) =>
      seen.push(`${voters.join(" ")} / ${learners.join(" ")}`),
    );
    const four = parseNodeId("4");
    const added = watch(leader.node.addMember(four, { context: bytes("four") }));
    await group.tick(5);
    expect(added.outcome).toBe("pending");

    const member = group.start(four, new TestDisk());
    await group.tick(5);

    expect(added.outcome).toMatchObject({ voters: ["1", "2", "3", "4"], learners: [] });
    expect(seen).toEqual(["1 2 3 / 4", "1 2 3 4 / "]);
    expect(member.machine.values).toEqual(["a"]);
    expect(member.machine.changes.at(-1)?.context).toEqual(bytes("four"));
  });

  test("rejects if the learner is removed while catching up", async () => {
    const { group, leader } = await startWithLeader(3);
    const added = watch(leader.node.addMember(parseNodeId("4")));
    await group.tick(5);

    void leader.node.changeMembership(remove("4"));
    await group.tick(5);

    expect(added.outcome).toMatchObject({
      code: "E_CONF_CHANGE",
      message: "4 was removed before it caught up",
    });
  });

  test("rejects if the node stops", async () => {
    const { group, leader } = await startWithLeader(3);
    const added = watch(leader.node.addMember(parseNodeId("4")));
    await group.tick(5);
    expect(added.outcome).toBe("pending");

    await leader.node.stop();
    await group.tick(2);

    expect(added.outcome).toMatchObject({ code: "E_STOPPED" });
  });

  test("times out on an unresponsive learner and resumes when called again", async () => {
    const { group, leader } = await startWithLeader(3);
    const four = parseNodeId("4");
    const added = watch(leader.node.addMember(four, { timeoutMs: 1_000 }));
    await group.tick(15);
    expect(added.outcome).toMatchObject({
      code: "E_UNAVAILABLE",
      message: "4 is still a learner: it has not responded. Call addMember again to retry",
    });

    group.start(four, new TestDisk());
    const again = watch(leader.node.addMember(four));
    await group.tick(5);
    const once = watch(leader.node.addMember(four));
    await group.settle();

    expect(again.outcome).toMatchObject({ voters: ["1", "2", "3", "4"] });
    expect(once.outcome).toEqual(again.outcome);
  });

  test("rejects if the node loses leadership", async () => {
    const { group, leader } = await startWithLeader(3);
    const added = watch(leader.node.addMember(parseNodeId("4")));
    await group.tick(2);

    group.member("2").node.campaign();
    void leader.node.transferLeader(parseNodeId("2"));
    await group.tick(3);

    expect(added.outcome).toMatchObject({ code: "E_PROPOSAL_DROPPED", details: { lead: "2" } });
  });
});

describe("a removed member", () => {
  test("M-10: emits the removed event", async () => {
    const { group, leader } = await startWithLeader(4);
    const removed: ConfState[] = [];
    group.member("4").node.on("removed", (confState) => removed.push(confState));

    const changed = watch(leader.node.changeMembership(remove("4")));
    await group.tick(3);

    expect(changed.outcome).toMatchObject({ voters: ["1", "2", "3"] });
    expect(removed).toMatchObject([{ voters: ["1", "2", "3"] }]);
  });

  test("M-10: learns of its removal after a partition heals", async () => {
    const { group, leader } = await startWithLeader(4);
    const removed: ConfState[] = [];
    const four = group.member("4");
    four.node.on("removed", (confState) => removed.push(confState));
    group.cut(four);
    const changed = watch(leader.node.changeMembership(remove("4")));
    for (let i = 0; i < 20; i++) leader.node.submit(bytes(`${i}`));
    await group.tick(30);
    expect(changed.outcome).toMatchObject({ voters: ["1", "2", "3"] });
    expect(removed).toEqual([]);

    group.heal();
    await group.tick(50);

    expect(removed).toMatchObject([{ voters: ["1", "2", "3"] }]);
    expect(leader.node.role).toBe(Role.Leader);
  });
});

describe("transferLeader", () => {
  test("M-11: succeeds immediately after a membership change", async () => {
    const { group, leader } = await startWithLeader(4);
    const next = parseNodeId("2");
    const done = watch(
      leader.node.changeMembership(remove("4")).then(() => leader.node.transferLeader(next)),
    );

    await group.settle();

    expect(done.outcome).toBeUndefined();
    expect(group.leader.id).toBe("2");
  });

  test("M-11: rejects an ineligible transferee immediately", async () => {
    const { group, leader } = await startWithLeader(3);
    const change = { type: ConfChangeType.AddLearner, nodeId: parseNodeId("4"), context: null };
    const added = watch(leader.node.changeMembership(change));
    await group.settle();
    expect(added.outcome).toMatchObject({ learners: ["4"] });

    await expect(leader.node.transferLeader(parseNodeId("4"))).rejects.toThrow(
      "4 cannot lead: it is a learner",
    );
    await expect(leader.node.transferLeader(parseNodeId("9"))).rejects.toThrow(
      "9 cannot lead: it is not a member",
    );
    leader.node.setCompat("etcd2");
    await expect(leader.node.transferLeader(parseNodeId("2"))).rejects.toThrow("etcd 2.x members");
  });

  test("M-11: includes the cause in a timeout error", async () => {
    const { group, leader } = await startWithLeader(3);
    group.cut(group.member("2"));
    leader.node.submit(bytes("b"));
    await group.tick(22);

    const asked = watch(leader.node.transferLeader(parseNodeId("2"), { timeoutMs: 200 }));
    await group.tick(3);

    expect(asked.outcome).toMatchObject({
      code: "E_UNAVAILABLE",
      message: "timed out before 2 became leader: it is not responding",
    });
  });
});

describe("createSnapshot", () => {
  test("M-12: rejects a call from inside the state machine", async () => {
    const machine = new LogMachine();
    const group = new Cluster(1, { machine });
    onTestFinished(() => group.stop());
    const { node } = await group.elect();
    const outcomes: { outcome: unknown }[] = [];
    const take = (): void => {
      const { appliedIndex: index, appliedConfState: confState } = node;
      outcomes.push(watch(node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 })));
    };
    machine.apply = () => {
      take();
      queueMicrotask(take);
      return [];
    };

    node.submit(bytes("a"));
    await group.settle();

    expect(outcomes.map(({ outcome }) => outcome)).toMatchObject([
      { code: "E_BUSY", message: /after `apply` has returned/ },
      undefined,
    ]);
  });
});

test.each([
  ["removal", ConfChangeType.RemoveNode],
  ["demotion", ConfChangeType.AddLearner],
])("rejects the %s of the last voter before it reaches the state machine", async (_, type) => {
  const { group, leader } = await startWithLeader(1);
  const changeCount = leader.machine.changes.length;

  const changed = watch(leader.node.changeMembership({ type, nodeId: leader.id, context: null }));
  await group.settle();

  expect(changed.outcome).toMatchObject({ code: "E_CONF_CHANGE", message: "removed all voters" });
  expect(leader.machine.changes).toHaveLength(changeCount);
});

test.each([{ nodeId: "m1" }, { id: "0f-a1" }, { id: undefined }, { type: "AddNode" }, { context: "url" }])(
  "submitConfChange throws on %o and the node keeps running",
  async (slip) => {
    const { group, leader } = await startWithLeader(1);
    const change = Object.assign({ id: parseNodeId("7") }, remove("2"), slip);

    expect(() => leader.node.submitConfChange(change)).toThrow(expect.objectContaining({ code: "E_CONFIG" }));
    leader.node.submit(bytes("b"));
    await group.settle();

    expect(leader.machine.values).toEqual(["a", "b"]);
  },
);
