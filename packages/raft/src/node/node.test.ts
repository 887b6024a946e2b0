import { describe, expect, onTestFinished, test, vi } from "vitest";
import { encodeConfChange, parseNodeId } from "../codec/index.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { Message, MessageType } from "../message.ts";
import { ConfChangeType, EntryType, Role, type NodeId } from "../types.ts";
import { bytes, Cluster, TestDisk, text, TICK_MS, type Member } from "../../test/support/node-cluster.ts";
import { systemClock } from "./clock.ts";
import { MemoryStable } from "./memory-stable.ts";
import { runNode } from "./node.ts";
import type { NodeOptions } from "./options.ts";

async function cluster(size: number, options: Partial<NodeOptions> = {}): Promise<Cluster> {
  const group = new Cluster(size, options);
  onTestFinished(() => group.stop());
  await group.settle();
  return group;
}

const types = (member: Member): number[] => member.sent.map((message) => message.type);
const submitAll = (member: Member, ...data: string[]): string[] =>
  data.map((one) => member.node.submit(bytes(one)));

const add = (id: string): { type: 0; nodeId: NodeId; context: null } => ({
  type: ConfChangeType.AddNode,
  nodeId: parseNodeId(id),
  context: null,
});

describe("durability", () => {
  test("L-08: a follower acknowledges entries only after saving them", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const follower = three.member("2");
    follower.disk.hold();
    follower.sent.length = 0;

    leader.node.submit(bytes("a"));
    await three.settle();

    expect(follower.disk.inFlight).toBe(1);
    expect(types(follower)).not.toContain(MessageType.AppResp);
    follower.disk.release();
    await three.settle();
    expect(types(follower)).toContain(MessageType.AppResp);
  });

  test("L-08: sends a vote only after saving it, but a vote request immediately", async () => {
    const three = await cluster(3);
    for (const member of three.members.values()) member.disk.hold();

    three.member("1").node.campaign();
    await three.settle();

    const voter = three.member("2");
    expect(types(three.member("1"))).toContain(MessageType.Vote);
    expect(voter.disk.batches.at(-1)).toMatchObject({ hardState: { vote: "1" }, mustSync: true });
    expect(types(voter)).not.toContain(MessageType.VoteResp);
    voter.disk.release();
    await three.settle();
    expect(types(voter)).toContain(MessageType.VoteResp);
  });

  test("a candidate with all other votes becomes leader only once its own vote is durable", async () => {
    const three = await cluster(3);
    const { node, disk } = three.member("1");
    disk.hold();

    node.campaign();
    await three.settle();

    expect(types(three.member("2"))).toContain(MessageType.VoteResp);
    expect(types(three.member("3"))).toContain(MessageType.VoteResp);
    expect(node.role).toBe(Role.Candidate);
    disk.release();
    await three.settle();
    expect(node.role).toBe(Role.Leader);
  });

  test("a single member applies and responds only after saving", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();

    const proposed = leader.node.propose(bytes("a"));
    await one.settle();

    expect(leader.disk.inFlight).toBe(1);
    expect(leader.machine.values).toEqual([]);
    leader.disk.release();
    await one.settle();
    expect(leader.machine.values).toEqual(["a"]);
    expect(await proposed).toMatchObject({ result: "applied a" });
  });

  test("L-09: a leader sends entries while its own save is in flight", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    leader.disk.hold();
    leader.sent.length = 0;

    leader.node.submit(bytes("a"));
    await three.settle();

    expect(leader.disk.inFlight).toBe(1);
    expect(leader.sent.filter(({ entries }) => entries.length > 0).map(({ to }) => to)).toEqual(["2", "3"]);
  });

  test("the leader counts its own copy only once it is durable", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    three.cut(three.member("3"));
    leader.disk.hold();

    leader.node.submit(bytes("a"));
    await three.settle();

    expect(types(three.member("2")).at(-1)).toBe(MessageType.AppResp);
    expect(leader.machine.values).toEqual([]);
    leader.disk.release();
    await three.settle();
    expect(leader.machine.values).toEqual(["a"]);
  });

  test("L-07: a failed save permanently stops the node from sending", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    leader.disk.hold();
    const inLog = leader.node.propose(bytes("a"));
    await three.settle();
    const queued = leader.node.propose(bytes("b"));
    const errors: unknown[] = [];
    leader.node.on("error", (error) => errors.push(error));
    leader.sent.length = 0;

    leader.disk.fail(new Error("no space left"));

    await expect(inLog).rejects.toMatchObject({ code: "E_UNKNOWN" });
    await expect(queued).rejects.toMatchObject({ code: "E_FATAL" });
    expect(leader.fatal).toMatchObject([{ code: "E_FATAL", cause: { message: "no space left" } }]);
    expect(errors).toEqual(leader.fatal);
    await three.tick(30);
    expect(leader.sent).toEqual([]);
    expect(leader.node.submit(bytes("c"))).toBe("stopped");
    await expect(leader.node.propose(bytes("c"))).rejects.toMatchObject({
      code: "E_FATAL",
      cause: { cause: { message: "no space left" } },
    });
    expect(leader.node.status()).toMatchObject({ isFailed: true });
    expect(leader.fatal).toHaveLength(1);
    expect(three.leader).not.toBe(leader);
  });
});

function failing(): never {
  throw new Error("a mistake in the state machine");
}

test("prints a fatal error if there is no handler", async () => {
  const print = vi.spyOn(console, "error").mockImplementation(() => undefined);
  const id = parseNodeId("1");
  const node = runNode({
    raft: { id, random: () => 0 },
    memory: new MemoryStorage(),
    stable: new MemoryStable(),
    transport: { send: () => undefined },
    machine: { apply: failing, applyConfChange: (change) => change, restore: failing },
    clock: systemClock,
    tickMs: 1,
    bootstrap: [{ id }],
  });

  await expect(node.propose(bytes("a"))).rejects.toThrow();
  await node.stop();

  expect(print.mock.calls).toMatchObject([
    [{ code: "E_FATAL", cause: { message: "a mistake in the state machine" } }],
  ]);
  print.mockRestore();
});

test.each([undefined, Promise.resolve()])(
  "fails with a clear error if applyConfChange returns %s",
  async (returned) => {
    const print = vi.spyOn(console, "error").mockImplementation(() => undefined);
    const id = parseNodeId("1");
    const node = runNode({
      raft: { id, random: () => 0 },
      memory: new MemoryStorage(),
      stable: new MemoryStable(),
      transport: { send: () => undefined },
      machine: { apply: () => [], applyConfChange: () => returned as never, restore: failing },
      clock: systemClock,
      tickMs: 1,
      bootstrap: [{ id }],
    });

    await expect(node.propose(bytes("a"))).rejects.toThrow();
    await node.stop();

    expect(print.mock.calls[0]?.[0].cause.message).toContain("applyConfChange must return the change");
    print.mockRestore();
  },
);

test.each([
  ["succeeds", (disk: TestDisk) => disk.release()],
  ["fails", (disk: TestDisk) => disk.fail(new Error("no space left"))],
])("a failed node sends nothing when its save %s, and reports the failure once", async (_, settle) => {
  const three = await cluster(3);
  const leader = await three.elect();
  const follower = three.member("2");
  follower.disk.hold();
  leader.node.submit(bytes("a"));
  await three.settle();
  follower.node.on("leader", () => {
    throw new Error("broken listener");
  });
  follower.node.step(new Message(MessageType.Heartbeat, follower.id, three.ids[2], leader.node.term + 1));
  await three.settle();
  follower.sent.length = 0;

  settle(follower.disk);
  await three.tick(3);

  expect(follower.fatal).toMatchObject([{ code: "E_FATAL" }]);
  expect(follower.sent).toEqual([]);
});

describe("batching", () => {
  test("L-06: batches proposals that arrive during a save", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();
    leader.disk.batches.length = 0;

    submitAll(leader, "a");
    await one.settle();
    submitAll(leader, "b", "c");
    await one.settle();
    submitAll(leader, "d");
    await one.settle();
    leader.disk.releaseOnce();
    await one.settle();

    const saved = leader.disk.batches.map(({ entries }) => entries.map(({ data }) => text(data)));
    expect(saved).toEqual([["a"], ["b", "c", "d"]]);
    expect(leader.disk.inFlight).toBe(1);
  });

  test("sends one message per follower for all proposals made during a save", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    leader.disk.hold();
    submitAll(leader, "a");
    await three.settle();
    leader.sent.length = 0;

    submitAll(leader, "b");
    await three.settle();
    submitAll(leader, "c");
    await three.settle();
    leader.disk.release();
    await three.settle();

    const appends = leader.sent.filter(({ type, entries }) => type === MessageType.App && entries.length > 0);
    expect(appends.map(({ to, entries }) => [to, entries.length])).toEqual([
      ["2", 2],
      ["3", 2],
    ]);
  });

  test("applies committed entries while the next batch is being written", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();
    submitAll(leader, "a");
    await one.settle();
    submitAll(leader, "b");

    leader.disk.releaseOnce();
    await one.settle();

    expect(leader.disk.batches.at(-1)?.entries.map(({ data }) => text(data))).toEqual(["b"]);
    expect(leader.disk.inFlight).toBe(1);
    expect(leader.machine.values).toEqual(["a"]);
  });

  test("processes acknowledgements during a later save", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    for (const follower of three.followers()) follower.disk.hold();
    const first = leader.node.propose(bytes("a"));
    await three.settle();
    leader.disk.hold();
    const second = leader.node.propose(bytes("b"));
    await three.settle();
    expect(leader.disk.inFlight).toBe(1);

    for (const follower of three.followers()) follower.disk.release();
    await three.settle();

    expect(leader.disk.inFlight).toBe(1);
    expect(leader.machine.values).toEqual(["a"]); // b also has a quorum, but is not durable locally
    expect(await first).toMatchObject({ result: "applied a" });
    leader.disk.release();
    expect(await second).toMatchObject({ result: "applied b" });
  });

  test("a follower saves entries received during a save without further input", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const follower = three.member("2");
    three.cut(three.member("3"));
    leader.disk.hold();
    follower.disk.hold();
    const { term, lastIndex } = follower.node.status();
    for (const added of [1, 2]) {
      const append = new Message(MessageType.App, follower.id, leader.id, term);
      append.index = lastIndex + added - 1;
      append.logTerm = term;
      append.entries = [{ term, index: lastIndex + added, type: EntryType.Normal, data: null }];
      follower.node.step(append);
      await three.settle();
    }
    follower.disk.batches.length = 0;

    follower.disk.releaseOnce();
    await three.settle();

    expect(follower.disk.batches.map(({ entries }) => entries.map(({ index }) => index))).toEqual([
      [lastIndex + 2],
    ]);
  });

  test("heartbeats continue while all disks are slow, and no follower campaigns", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const { term } = leader.node;
    for (const { disk } of three.members.values()) disk.hold();
    submitAll(leader, "a");

    await three.tick(50);

    expect(leader.disk.inFlight).toBe(1);
    for (const { node } of three.members.values())
      expect([node.leader, node.term]).toEqual([leader.id, term]);
  });

  test("a follower applies committed entries only once they are durable locally", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const late = three.member("3");
    three.cut(late);
    submitAll(leader, "a", "b");
    await three.settle();
    three.heal();
    late.disk.hold();

    await three.tick(2);

    expect(leader.machine.values).toEqual(["a", "b"]);
    expect(late.disk.inFlight).toBe(1);
    expect(late.machine.values).toEqual([]);
    late.disk.release();
    await three.tick(1);
    expect(late.machine.values).toEqual(["a", "b"]);
  });

  test("sends one message per follower for the submissions of one iteration", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    leader.sent.length = 0;

    submitAll(leader, "a", "b", "c");
    three.clock.runDeferred();

    const appends = leader.sent.filter(({ type, entries }) => type === MessageType.App && entries.length > 0);
    expect(appends.map(({ to, entries }) => [to, entries.length])).toEqual([
      ["2", 3],
      ["3", 3],
    ]);
  });

  test("a leader sends a single entry first and saves it with mayBlock in the next iteration", async () => {
    const three = await cluster(3);
    const { node, disk, sent } = await three.elect();
    disk.batches.length = 0;
    sent.length = 0;

    node.submit(bytes("x"));
    three.clock.runDeferred();

    expect(sent.map(({ entries }) => entries.length)).toEqual([1, 1]);
    expect(disk.batches).toEqual([]);
    three.clock.runDeferred();
    expect(disk.batches).toMatchObject([{ entries: [{ data: bytes("x") }], mayBlock: true }]);
  });

  test("saves a commit index change without an fsync", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.batches.length = 0;

    submitAll(leader, "a");
    await one.settle();

    expect(leader.disk.batches.map(({ entries, mustSync }) => [entries.length, mustSync])).toEqual([
      [1, true],
      [0, false],
    ]);
  });
});

describe("a cluster", () => {
  test("fails over and applies every entry once and in order on all members", async () => {
    const three = await cluster(3);
    const first = await three.elect();
    submitAll(first, "a", "b");
    await three.settle();
    three.cut(first);
    await three.tick(40);
    const second = three.leader;
    submitAll(second, "c");
    await three.settle();
    three.heal();
    await three.tick(10);

    expect(second).not.toBe(first);
    for (const { machine, node } of three.members.values()) {
      expect(machine.values).toEqual(["a", "b", "c"]);
      expect(machine.entries.map(({ index }) => index)).toEqual(machine.entries.map((_, i) => i + 1));
      expect(node.appliedIndex).toBe(machine.entries.length);
      expect(node.leader).toBe(second.id);
    }
  });

  test("restarts from durable state", async () => {
    const three = await cluster(3);
    submitAll(await three.elect(), "a", "b");
    await three.tick(1);
    const term = three.leader.node.term;

    await three.stop();
    for (const { id, disk } of three.members.values()) three.start(id, disk);
    await three.tick(40);

    expect(three.leader.node.term).toBeGreaterThan(term);
    for (const { machine } of three.members.values()) expect(machine.values).toEqual(["a", "b"]);
  });

  test("a follower forwards submissions to the leader", async () => {
    const three = await cluster(3);
    await three.elect();

    expect(submitAll(three.member("2"), "a")).toEqual(["ok"]);
    await three.tick(1);

    for (const { machine } of three.members.values()) expect(machine.values).toEqual(["a"]);
  });

  test("a forwarded submission does not overtake those that the leader holds during a save", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    leader.disk.hold();
    submitAll(leader, "saving");
    await three.settle();

    submitAll(leader, "held");
    submitAll(three.member("2"), "forwarded");
    await three.settle();
    leader.disk.release();
    await three.tick(1);

    expect(leader.machine.values).toEqual(["saving", "held", "forwarded"]);
  });

  test("lists the uncommitted and the queued submissions as unapplied", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    submitAll(leader, "applied");
    await three.settle();
    three.cut(leader);
    submitAll(leader, "first", "second");
    await three.settle();
    submitAll(leader, "queued");
    expect(leader.node.unappliedData().map(text)).toEqual(["first", "second", "queued"]);
  });

  test("transfers leadership, and times out if the transferee is unreachable", async () => {
    const three = await cluster(3);
    const leader = await three.elect();

    const transferred = leader.node.transferLeader(three.member("2").id);
    await three.settle();

    await transferred;
    expect(three.leader).toBe(three.member("2"));
    const impossible = three.leader.node.transferLeader(three.member("1").id, { timeoutMs: 500 });
    three.cut(three.member("1"));
    const rejected = expect(impossible).rejects.toMatchObject({ code: "E_UNAVAILABLE" });
    await three.tick(6);
    await rejected;
  });

  test("emits a leader event with the term", async () => {
    const three = await cluster(3);
    const events: unknown[] = [];
    const undo = three.member("2").node.on("leader", (event) => events.push(event));

    await three.elect();
    const { term } = three.leader.node;
    undo();
    three.cut(three.member("1"));
    await three.tick(40);

    expect(events.at(-1)).toEqual({ lead: "1", role: Role.Follower, term });
  });
});

describe("membership", () => {
  test("L-16: a change resolves with the new configuration, and apply sees every entry", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    submitAll(leader, "a");

    const changed = leader.node.changeMembership(add("2"));
    await one.settle();

    expect((await changed).voters).toEqual(["1", "2"]);
    expect(leader.node.appliedConfState.voters).toEqual(["1", "2"]);
    expect(leader.machine.changes.map(({ nodeId }) => nodeId)).toEqual(["1", "2"]);
    expect(leader.machine.entries.map(({ type }) => type)).toEqual([
      EntryType.ConfChange,
      EntryType.Normal,
      EntryType.Normal,
      EntryType.ConfChange,
    ]);
  });

  test("a change that the state machine rejects has no effect", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.machine.rejectsChanges = true;

    const changed = leader.node.changeMembership(add("2"));
    const rejected = expect(changed).rejects.toMatchObject({ code: "E_CONF_CHANGE" });
    await one.settle();

    await rejected;
    expect(leader.node.appliedConfState.voters).toEqual(["1"]);
  });

  test("L-16: rejects the second of two concurrent changes", async () => {
    const one = await cluster(1);
    const leader = await one.elect();

    const first = leader.node.changeMembership(add("2"));
    const second = leader.node.changeMembership(add("3"));
    const rejected = expect(second).rejects.toMatchObject({ code: "E_CONF_CHANGE" });
    await one.settle();

    expect((await first).voters).toEqual(["1", "2"]);
    await rejected;
  });

  test("applies a joint change and leaves the joint configuration automatically", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    three.start(parseNodeId("4"), new TestDisk());
    const configurations: unknown[] = [];
    leader.node.on("membership", ({ voters, votersOutgoing }) =>
      configurations.push([voters, votersOutgoing]),
    );

    const changed = leader.node.changeMembershipJointly([
      { type: ConfChangeType.AddNode, nodeId: parseNodeId("4") },
      { type: ConfChangeType.RemoveNode, nodeId: parseNodeId("3") },
    ]);
    await three.tick(5);

    const joint = [
      ["1", "2", "4"],
      ["1", "2", "3"],
    ];
    const { voters, votersOutgoing } = await changed;
    expect([voters, votersOutgoing]).toEqual(joint);
    expect(configurations).toEqual([joint, [["1", "2", "4"], []]]);
    expect(three.member("4").node.appliedConfState.voters).toEqual(["1", "2", "4"]);
  });

  test("rejects a joint change that is empty, removes all voters or is made in etcd2 mode", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    const removeAll = [{ type: ConfChangeType.RemoveNode, nodeId: leader.id }];

    await expect(leader.node.changeMembershipJointly([])).rejects.toMatchObject({ code: "E_CONFIG" });
    const noVoters = expect(leader.node.changeMembershipJointly(removeAll)).rejects.toMatchObject({
      code: "E_CONF_CHANGE",
    });
    await one.settle();
    await noVoters;
    leader.node.setCompat("etcd2");
    const modern = expect(
      leader.node.changeMembershipJointly([{ type: ConfChangeType.AddNode, nodeId: parseNodeId("2") }]),
    ).rejects.toMatchObject({ code: "E_CONF_CHANGE" });
    await one.settle();
    await modern;

    expect(leader.node.appliedConfState.voters).toEqual(["1"]);
  });

  test("applies a corrupt change as a no-op", async () => {
    const three = await cluster(3);
    await three.elect();
    const forwarded = new Message(MessageType.Prop, three.ids[0], three.ids[1]);
    const corrupt = encodeConfChange({ id: "1", ...add("3") }).slice(0, -1);
    forwarded.entries = [{ term: 0, index: 0, type: EntryType.ConfChange, data: corrupt }];

    three.member("1").node.step(forwarded);
    submitAll(three.member("1"), "a");
    await three.tick(1);

    for (const { machine, node } of three.members.values()) {
      expect(machine.values).toEqual(["a"]);
      expect(node.appliedConfState.voters).toEqual(["1", "2", "3"]);
    }
  });
});

describe("awaited proposals", () => {
  test("L-02: returns results in log order", async () => {
    const one = await cluster(1);
    const leader = await one.elect();

    const all = Promise.all(["a", "b", "c"].map((data) => leader.node.propose(bytes(data))));
    await one.settle();

    const proposed = await all;
    expect(proposed.map(({ result }) => result)).toEqual(["applied a", "applied b", "applied c"]);
    expect(proposed.map(({ index }) => index - proposed[0]!.index)).toEqual([0, 1, 2]);
  });

  test("L-04: after a leader change, rejects an overwritten proposal and resolves a surviving one", async () => {
    const three = await cluster(3);
    const first = await three.elect();
    const kept = first.node.propose(bytes("kept"));
    first.disk.hold();
    three.clock.runDeferred();
    await three.settle();
    three.cut(first);
    first.disk.release();
    const overwritten = first.node.propose(bytes("overwritten"));
    await three.settle();
    const lost = expect(overwritten).rejects.toMatchObject({ code: "E_LOST" });
    await three.tick(40);
    submitAll(three.leader, "other");
    await three.settle();

    three.heal();
    await three.tick(10);

    await lost;
    expect(await kept).toMatchObject({ result: "applied kept" });
    expect(first.machine.values).toEqual(["kept", "other"]);
  });

  test("L-05: rejects with E_UNKNOWN on timeout and tolerates a later commit", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    for (const follower of three.followers()) three.cut(follower);

    const proposed = leader.node.propose(bytes("a"), { timeoutMs: 3 * TICK_MS });
    const unknown = expect(proposed).rejects.toMatchObject({ code: "E_UNKNOWN" });
    await three.tick(3);
    await unknown;
    three.heal();
    await three.tick(3);

    expect(leader.machine.values).toEqual(["a"]);
  });

  test("without a leader, propose waits and submit drops", async () => {
    const three = await cluster(3);
    const member = three.member("1");

    const proposed = member.node.propose(bytes("a"));
    expect(submitAll(member, "b")).toEqual(["dropped"]);
    await three.elect();

    expect(await proposed).toMatchObject({ result: "applied a" });
    expect(member.machine.values).toEqual(["a"]);
  });

  test("rejects with E_PROPOSAL_DROPPED if no leader is elected before the timeout", async () => {
    const three = await cluster(3);
    for (const member of three.members.values()) three.cut(member);

    const proposed = three.member("1").node.propose(bytes("a"), { timeoutMs: TICK_MS });
    const dropped = expect(proposed).rejects.toMatchObject({ code: "E_PROPOSAL_DROPPED" });
    await three.tick(1);

    await dropped;
  });

  test("a follower rejects a proposal with the leader's ID", async () => {
    const three = await cluster(3);
    await three.elect();

    const proposed = three.member("2").node.propose(bytes("a"));
    const dropped = expect(proposed).rejects.toMatchObject({
      code: "E_PROPOSAL_DROPPED",
      details: { lead: "1" },
    });
    await three.settle();

    await dropped;
  });

  test("L-03: a follower applies its forwarded submission and redirects an awaited proposal", async () => {
    const three = await cluster(3);
    await three.elect();
    const follower = three.member("2");

    follower.node.submit(bytes("forwarded"));
    const rejected = follower.node.propose(bytes("awaited")).catch((error: unknown) => error);
    await three.tick(1);

    expect(follower.machine.values).toEqual(["forwarded"]);
    const error = await rejected;
    expect(error).toMatchObject({ code: "E_PROPOSAL_DROPPED", details: { lead: "1" } });
    const proposed = three.leader.node.propose(bytes("awaited"));
    await three.tick(1);
    const { index } = await proposed;
    expect(follower.machine.entries.find((entry) => entry.index === index)?.data).toEqual(bytes("awaited"));
  });

  test("rejects with E_UNKNOWN if a snapshot replaces the proposal's index", async () => {
    const three = await cluster(3);
    const first = await three.elect();
    three.cut(first);
    const proposed = first.node.propose(bytes("a"), { timeoutMs: 1_000 * TICK_MS });
    const unknown = expect(proposed).rejects.toMatchObject({ code: "E_UNKNOWN", message: /snapshot/ });
    await three.tick(40);
    const second = three.leader;
    submitAll(second, "b", "c");
    await three.settle();
    const { appliedIndex: index, appliedConfState: confState } = second.node;
    await second.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });

    three.heal();
    await three.tick(10);

    await unknown;
    expect(first.machine.restored).toHaveLength(1);
  });

  test("matches results correctly when proposals and submissions share a batch", async () => {
    const one = await cluster(1);
    const leader = await one.elect();

    submitAll(leader, "a", "b");
    const proposed = leader.node.propose(bytes("c"));
    submitAll(leader, "d");
    await one.settle();

    expect(await proposed).toMatchObject({ result: "applied c" });
    expect(leader.machine.values.toSorted()).toEqual(["a", "b", "c", "d"]);
  });

  test("drops queued submissions when the leader is lost", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    for (const follower of three.followers()) three.cut(follower);
    let lastIndex = 0;
    while (leader.node.role === Role.Leader) {
      ({ lastIndex } = leader.node.status());
      submitAll(leader, "a");
      await three.tick(1);
    }

    expect(leader.node.status()).toMatchObject({ lastIndex, droppedProposals: 1, queuedProposals: 0 });
  });

  test("emits dropped events for submissions whose term ends during a save", async () => {
    const three = await cluster(3);
    await three.elect();
    const follower = three.member("2");
    const dropped: string[] = [];
    follower.node.on("dropped", (data) => dropped.push(...data.map(text)));
    follower.node.on("droppedChanges", (changes) => dropped.push(...changes.map(({ id }) => id)));
    follower.disk.hold();
    submitAll(three.leader, "keeps the disk of the follower busy");
    await three.settle();
    expect(submitAll(follower, "a")).toEqual(["ok"]);
    expect(follower.node.submitConfChange({ ...add("4"), id: "7" })).toBe("ok");

    void three.leader.node.transferLeader(parseNodeId("3"));
    await three.tick(2);
    expect(three.leader.id).toBe("3");
    expect(submitAll(follower, "b")).toEqual(["ok"]);
    follower.disk.release();
    await three.tick(2);

    expect(dropped).toEqual(["a", "7"]);
    expect(follower.machine.values.slice(1)).toEqual(["b"]);
  });

  test.each(["data", "a membership change"])(
    "%s forwarded in an earlier term is never appended",
    async (what) => {
      const three = await cluster(3);
      const first = await three.elect();
      const follower = three.member("2");
      three.cut(first); // the proposal is delivered late, below
      if (what === "data") submitAll(follower, "a");
      else follower.node.submitConfChange({ ...add("4"), id: "7" });
      await three.settle();
      const late = follower.sent.find(({ type }) => type === MessageType.Prop)!;
      await three.tick(40);
      three.heal();
      await three.tick(3);

      expect(first.node.role).toBe(Role.Follower);
      first.node.step(late); // a follower must not forward it
      await three.tick(1);
      void three.leader.node.transferLeader(first.id);
      await three.tick(3);
      first.node.step(late);
      await three.tick(3);

      expect(first.node.role).toBe(Role.Leader);
      expect(follower.machine.values).toEqual([]);
      expect(follower.node.appliedConfState.voters).toHaveLength(3);
    },
  );

  test("rejects with the abort reason, including for an already aborted signal", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    const controller = new AbortController();
    leader.disk.hold();
    const proposed = leader.node.propose(bytes("a"), { signal: controller.signal });
    await one.settle();

    controller.abort(new Error("enough"));

    await expect(proposed).rejects.toThrow("enough");
    await expect(leader.node.propose(bytes("b"), { signal: controller.signal })).rejects.toThrow("enough");
  });

  test("L-13: reports busy while the queue is full, then recovers", async () => {
    const one = await cluster(1, { maxQueuedProposals: 2 });
    const leader = await one.elect();

    expect(submitAll(leader, "a", "b", "c")).toEqual(["ok", "ok", "busy"]);
    await expect(leader.node.propose(bytes("d"))).rejects.toMatchObject({ code: "E_BUSY" });
    await one.settle();

    expect(submitAll(leader, "e")).toEqual(["ok"]);
    await one.settle();
    expect(leader.machine.values).toEqual(["a", "b", "e"]);
  });
});

describe("reads", () => {
  test("L-15: resolves once all previously committed entries are applied", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const follower = three.member("3");
    three.cut(follower);
    submitAll(leader, "a");
    await three.settle();
    three.heal();

    const read = follower.node.read().then((index) => [index, ...follower.machine.values]);
    await three.tick(3);

    expect(await read).toEqual([leader.node.appliedIndex, "a"]);
  });

  test("L-15: reads share a result only within one iteration, with the same timeout and without a signal", async () => {
    const three = await cluster(3);
    const { node } = await three.elect();
    const options = { timeoutMs: 5 * TICK_MS };
    const first = node.read(options);
    const others = [
      node.read(options),
      node.read({ ...options, signal: new AbortController().signal }),
      node.read({ timeoutMs: 6 * TICK_MS }),
    ];
    await three.settle();
    for (const follower of three.followers()) three.cut(follower);
    const sent = node.read(options);
    await three.settle();
    const later = node.read(options);

    expect(others.map((read) => read === first)).toEqual([true, false, false]);
    expect(later).not.toBe(sent);
    await Promise.all([Promise.allSettled([sent, later]), three.tick(6), ...others]);
  });

  test("L-15: a partitioned leader confirms no read, and a follower retries with a new context", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    for (const follower of three.followers()) three.cut(follower);
    const cutOff = leader.node.read({ timeoutMs: 2 * TICK_MS });
    const unavailable = expect(cutOff).rejects.toMatchObject({ code: "E_UNAVAILABLE" });
    await three.tick(2);
    await unavailable;

    const follower = three.member("2");
    const lost = follower.node.read({ timeoutMs: 100 * TICK_MS });
    await three.settle();
    three.heal();
    await three.tick(30);

    expect(await lost).toBeGreaterThan(0);
    const names = follower.sent
      .filter(({ type }) => type === MessageType.ReadIndex)
      .map(({ entries }) => text(entries[0]!.data));
    expect(names.length).toBeGreaterThan(1);
    expect(new Set(names).size).toBe(names.length);
  });
});

test("sends no request for a read that timed out while there was no leader", async () => {
  const three = await cluster(3);
  const { node, sent } = three.member("2");
  const ended = expect(node.read({ timeoutMs: TICK_MS })).rejects.toMatchObject({ code: "E_UNAVAILABLE" });
  await three.tick(2);
  await ended;

  await three.elect();

  expect(node.leader).toBe("1");
  expect(sent.filter(({ type }) => type === MessageType.ReadIndex)).toEqual([]);
});

describe("snapshots", () => {
  test("L-12: a lagging member restores the snapshot and resumes replication", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const late = three.member("3");
    three.cut(late);
    submitAll(leader, "a", "b", "c");
    await three.settle();
    const index = leader.node.appliedIndex;
    const events: unknown[] = [];
    late.node.on("snapshot", (meta) => events.push(meta));

    await leader.node.createSnapshot({
      index,
      confState: leader.node.appliedConfState,
      data: bytes("state"),
      keepEntries: 0,
    });
    three.heal();
    await three.tick(3);
    leader.node.reportSnapshot(late.id, true);
    submitAll(leader, "d");
    await three.tick(2);

    expect(leader.disk.snapshots).toMatchObject([{ meta: { index } }]);
    expect(late.disk.batches.some(({ snapshot }) => snapshot?.meta.index === index)).toBe(true);
    expect(late.machine.restored.map(({ data }) => text(data))).toEqual(["state"]);
    expect(events).toMatchObject([{ index }]);
    expect(late.machine.values).toEqual(["d"]);
    expect(late.node.appliedConfState.voters).toEqual(["1", "2", "3"]);
    expect(late.disk.load().snapshot().meta.index).toBe(index);
  });

  test("L-12: a snapshot waits for the current save and retains keepEntries entries", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    submitAll(leader, "a", "b", "c", "d");
    await one.settle();
    const index = leader.node.appliedIndex;
    const confState = leader.node.appliedConfState;
    leader.disk.hold();
    submitAll(leader, "e");
    await one.settle();

    const created = leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 2 });

    expect(leader.disk.snapshots).toEqual([]);
    await expect(
      leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 2 }),
    ).rejects.toMatchObject({ code: "E_BUSY" });
    leader.disk.releaseOnce();
    await one.settle();
    expect(leader.disk.snapshots).toMatchObject([{ meta: { index, term: leader.node.term } }]);
    expect(leader.node.status().firstIndex).toBe(1);
    leader.disk.release();
    await created;
    expect(leader.node.status().firstIndex).toBe(index - 1);
    await expect(
      leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 2 }),
    ).rejects.toMatchObject({ code: "E_SNAP_OUT_OF_DATE" });
    await expect(
      leader.node.createSnapshot({ index: 1000, confState, data: bytes("state"), keepEntries: 2 }),
    ).rejects.toMatchObject({ code: "E_UNAVAILABLE" });
  });

  test("a snapshot from the leader supersedes a waiting local one", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const late = three.member("3");
    const own = { index: late.node.appliedIndex, confState: late.node.appliedConfState };
    three.cut(late);
    submitAll(leader, "a", "b");
    await three.settle();
    const { appliedIndex: index, appliedConfState: confState } = leader.node;
    await leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });
    three.heal();
    late.disk.hold();
    await three.tick(2);
    expect(late.disk.batches.at(-1)?.snapshot?.meta.index).toBe(index);

    const created = late.node.createSnapshot({ ...own, data: bytes("old"), keepEntries: 0 });
    late.disk.release();
    await created;
    await three.tick(2);

    expect(late.fatal).toEqual([]);
    expect(late.disk.snapshots).toEqual([]);
    expect(late.node.status().firstIndex).toBe(index + 1);
  });

  test("a failed snapshot write is fatal", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();
    const { appliedIndex: index, appliedConfState: confState } = leader.node;

    const created = leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });
    leader.disk.fail(new Error("no space left"));

    await expect(created).rejects.toMatchObject({ code: "E_FATAL" });
    expect(leader.fatal).toHaveLength(1);
  });

  test("a member that restarts from a snapshot applies only the entries after it", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    submitAll(leader, "a");
    await one.settle();
    const { appliedIndex: index, appliedConfState: confState } = leader.node;
    await leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });
    submitAll(leader, "b");
    await one.settle();
    await one.stop();

    const again = one.start(leader.id, leader.disk);
    await one.tick(40);

    expect(again.node.appliedConfState.voters).toEqual(["1"]);
    expect(again.machine.values).toEqual(["b"]);
    expect(again.machine.entries[0]!.index).toBe(index + 1);
  });
});

describe("ticks", () => {
  test("L-10: after a pause, steps received messages before missed ticks and starts no election", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const follower = three.member("2");
    const { term } = leader.node;
    three.cut(follower);
    await three.tick(follower.node.status().randomizedElectionTimeout - 3);
    three.heal();

    three.clock.time += 10_000;
    three.clock.fireTimers();
    follower.node.step(new Message(MessageType.Heartbeat, follower.id, leader.id, term));
    await three.settle();

    expect(types(follower)).not.toContain(MessageType.PreVote);
    expect(follower.node.status()).toMatchObject({ term, lead: leader.id, electionElapsed: 5 });
  });

  test("L-10: a pause counts as at most half an election timeout", async () => {
    const three = await cluster(3);
    await three.elect();
    const follower = three.member("2");
    three.cut(follower);
    await three.settle();
    expect(follower.node.status().electionElapsed).toBe(0);

    three.clock.time += 10_000;
    three.clock.fireTimers();
    await three.settle();

    expect(follower.node.status().electionElapsed).toBe(5);
  });

  test("a node that campaigns again while saving its vote wins without waiting for a tick", async () => {
    const one = await cluster(1);
    const { node, disk } = one.member("1");
    disk.hold();
    node.campaign();
    await one.settle();
    expect(disk.inFlight).toBe(1);

    node.campaign();
    await one.settle();
    disk.release();
    await one.settle();

    expect(node.role).toBe(Role.Leader);
  });

  test("initialTicks speeds up the first election", async () => {
    const one = await cluster(1, { initialTicks: 9 });

    await one.tick(11);

    expect(one.leader.id).toBe("1");
  });
});

describe("external faults", () => {
  test("L-14: drops and counts misaddressed and excess messages", async () => {
    const one = await cluster(1, { maxQueuedMessages: 1 });
    const { node } = one.member("1");
    const [id] = one.ids;
    const other = parseNodeId("3");

    node.step(new Message(MessageType.Heartbeat, other, other, 1));
    node.step(new Message(MessageType.Heartbeat, id, id, 1));
    expect(node.status().droppedMessages).toBe(2);
    node.step(new Message(MessageType.Hup, id, other, 1));
    node.step(new Message(MessageType.AppResp, id, other, 1));
    expect(node.status().droppedMessages).toBe(3);
    await one.settle();

    expect(node.status().droppedMessages).toBe(4);
    expect(node.status().isFailed).toBe(false);
  });

  test("drops, counts and reports a forged commit index", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    const { node } = three.member("2");
    const reported: Message[] = [];
    node.on("forged", (message) => reported.push(message));
    const heartbeat = new Message(MessageType.Heartbeat, node.id, leader.id, node.term);
    heartbeat.commit = 1_000;

    node.step(heartbeat);
    await three.settle();
    submitAll(leader, "a");
    await three.tick(2);

    expect(reported).toEqual([heartbeat]);
    expect(node.status()).toMatchObject({ isFailed: false, droppedMessages: 1 });
    expect(three.member("2").machine.values).toEqual(["a"]);
  });

  test("fails if the state machine throws", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.machine.apply = () => {
      throw new Error("broken machine");
    };

    submitAll(leader, "a");
    await one.settle();

    expect(leader.fatal).toMatchObject([{ code: "E_FATAL", cause: { message: "broken machine" } }]);
    expect(one.clock.timerCount).toBe(0);
  });

  test("fails on a commit index beyond its log right after a restart", async () => {
    const three = await cluster(3);
    await three.elect();
    const { id, disk, node } = three.member("2");
    await node.stop();
    const follower = three.start(id, disk);
    const heartbeat = new Message(MessageType.Heartbeat, follower.id, three.ids[0], three.leader.node.term);
    heartbeat.commit = 1_000;

    follower.node.step(heartbeat);
    await three.settle();

    expect(follower.fatal).toMatchObject([{ code: "E_FATAL" }]);
  });
});

describe("stop", () => {
  test("L-11, J-38: finishes the current save, rejects pending requests, closes the disk and is idempotent", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();
    const inLog = leader.node.propose(bytes("a"));
    await one.settle();
    const queued = leader.node.propose(bytes("b"));
    const read = leader.node.read();

    const stopped = [leader.node.stop(), leader.node.stop()];
    const outcomes = Promise.allSettled([inLog, queued, read]);
    expect(leader.node.submit(bytes("c"))).toBe("stopped");
    await one.settle();
    expect(leader.disk.isClosed).toBe(false);
    leader.disk.release();
    await Promise.all(stopped);

    expect(await outcomes).toMatchObject([
      { reason: { code: "E_UNKNOWN" } },
      { reason: { code: "E_STOPPED" } },
      { reason: { code: "E_STOPPED" } },
    ]);
    expect(leader.disk.isClosed).toBe(true);
    expect(leader.disk.load().lastIndex()).toBe(leader.node.status().lastIndex);
    await expect(leader.node.propose(bytes("d"))).rejects.toMatchObject({ code: "E_STOPPED" });
    await expect(leader.node.read()).rejects.toMatchObject({ code: "E_STOPPED" });
    expect(one.clock.timerCount).toBe(0);
  });

  test("L-11: waits for the snapshot in progress", async () => {
    const one = await cluster(1);
    const leader = await one.elect();
    leader.disk.hold();
    const { appliedIndex: index, appliedConfState: confState } = leader.node;
    const created = leader.node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });

    const stopped = leader.node.stop();
    await one.settle();

    expect(leader.disk.isClosed).toBe(false);
    leader.disk.release();
    await Promise.all([created, stopped]);
    expect(leader.disk.isClosed).toBe(true);
  });

  test("sends no messages afterwards", async () => {
    const three = await cluster(3);
    const leader = await three.elect();
    await leader.node.stop();
    leader.sent.length = 0;

    await three.tick(5);
    leader.node.campaign();
    leader.node.step(new Message(MessageType.Heartbeat, leader.id, three.ids[1], 99));
    await three.settle();

    expect(leader.sent).toEqual([]);
    expect(leader.node.status().isFailed).toBe(false);
  });
});

test("L-17: clusters in one process share no clock, election or failure state", async () => {
  const [one, other] = [await cluster(3), await cluster(3)];

  await one.tick(40);
  submitAll(one.leader, "a");
  await one.settle();
  await other.settle();

  expect(other.leader).toBeUndefined();
  expect([...other.members.values()].map(({ node }) => node.status().electionElapsed)).toEqual([0, 0, 0]);
  const leader = await other.elect("2");
  one.leader.disk.hold();
  submitAll(one.leader, "b");
  await one.settle();
  one.leader.disk.fail(new Error("no space left"));
  submitAll(leader, "c");
  await one.settle();
  await other.settle();
  expect([...other.members.values()].map(({ machine }) => machine.values)).toEqual([["c"], ["c"], ["c"]]);
  expect([...other.members.values()].flatMap(({ fatal }) => fatal)).toEqual([]);
});

test("the in-memory storage mirrors the durable state", async () => {
  const memory = new MemoryStorage();
  const one = await cluster(1, { memory });
  const leader = await one.elect();

  submitAll(leader, "a");
  await one.settle();

  const { commit, term, vote } = leader.node.status();
  expect(memory.initialState().hardState).toEqual({ commit, term, vote });
  expect(memory.lastIndex()).toBe(commit);
});

test("a new in-memory disk loads an empty log", () => {
  expect(new TestDisk().load().lastIndex()).toBe(0);
});
