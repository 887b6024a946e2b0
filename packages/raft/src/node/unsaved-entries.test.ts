import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { bytes, Cluster, TestDisk, text, type Member } from "../../test/support/node-cluster.ts";
import { parseNodeId } from "../codec/index.ts";
import { isEntries } from "../log.ts";
import { Message, MessageType } from "../message.ts";
import { ConfChangeType, EntryType } from "../types.ts";
import type { AsyncNodeOptions } from "./options.ts";

const ROOMY = { maxUnsavedBytes: 2 ** 26 };
const ROLES = ["leader", "follower"] as const;

async function started(options: Partial<AsyncNodeOptions> = ROOMY, size = 3): Promise<Cluster> {
  const group = new Cluster(size, options);
  onTestFinished(() => group.stop());
  await group.elect();
  await group.tick(2);
  return group;
}

/** Holds the disk of a member, and returns the member once its save counts as slow. */
async function stall(group: Cluster, role: (typeof ROLES)[number]): Promise<Member> {
  const member = role === "leader" ? group.leader : group.followers()[0]!;
  member.disk.hold();
  group.leader.node.submit(bytes("first"));
  await group.settle();
  await group.tick(1);
  return member;
}

function savedValues({ disk }: Member): string[] {
  const memory = disk.load();
  const entries = memory.entries(memory.firstIndex(), memory.lastIndex() + 1, Infinity);
  return isEntries(entries) ? entries.map(({ data }) => text(data)) : [];
}

const snapshotOf = ({ node }: Member) =>
  node.createSnapshot({
    index: node.appliedIndex,
    confState: node.appliedConfState,
    data: bytes("state"),
    keepEntries: 0,
  });

test.each(ROLES)("a %s with a hung disk writes and reads, far beyond the window of appends", async (role) => {
  const group = await started();
  const { leader } = group;
  const sick = await stall(group, role);
  const sentCount = sick.sent.length;

  for (let count = 1; count <= 1_500; count++) {
    sick.node.submit(bytes(String(count)));
    await (count % 50 === 0 ? group.tick(1) : group.settle());
    expect(sick.machine.values.at(-1)).toBe(String(count));
  }
  const [index] = await Promise.all([sick.node.read(), group.settle()]);

  expect(index).toBe(leader.node.appliedIndex);
  expect(group.leader).toBe(leader);
  expect(sick.sent.slice(sentCount).filter(({ type }) => type === MessageType.AppResp)).toEqual([]);
  sick.disk.release();
  await group.tick(1);
  expect(savedValues(sick)).toEqual(savedValues(group.followers()[1]!));
  expect(leader.node.status().progress?.[sick.id]?.match).toBe(index);
});

test.each(ROLES)("by default, a %s applies nothing that it has not saved", async (role) => {
  expect((await stall(await started({}), role)).machine.values).toEqual([]);
});

test("holds proposals during a save only until it turns out to be slow", async () => {
  const group = await started();
  const { leader } = group;
  leader.disk.hold();
  for (const value of ["a", "b"]) {
    leader.node.submit(bytes(value));
    await group.settle();
  }
  expect(leader.machine.values).toEqual(["a"]);

  group.clock.time += 5;
  group.clock.fireTimers();
  await group.settle();

  expect(leader.machine.values).toEqual(["a", "b"]);
});

test("a follower at its limit stops applying and receiving, and continues with its disk", async () => {
  const group = await started({ maxUnsavedBytes: 1_000_000 });
  const sick = await stall(group, "follower");

  for (let count = 0; count < 200; count++) {
    group.leader.node.submit(new Uint8Array(100_000));
    await group.tick(1);
  }

  expect(sick.machine.values).toHaveLength(10);
  expect(sick.node.status().lastIndex - sick.node.appliedIndex).toBeLessThan(45);
  sick.disk.release();
  await group.tick(3);
  expect(sick.machine.values).toHaveLength(201);
});

test("a leader at its limit hands over", async () => {
  const group = await started({ maxUnsavedBytes: 1_000_000 });
  const sick = await stall(group, "leader");
  await group.tick(50);
  expect(group.leader).toBe(sick);

  sick.node.submit(new Uint8Array(1_000_000));
  await group.tick(3);

  expect(group.leader).not.toBe(sick);
});

test("heartbeats do not fill the memory of a follower with a hung disk", async () => {
  const group = await started({ maxUnsavedBytes: 1_000_000 });
  const sick = await stall(group, "follower");
  await group.tick(2_500);

  sick.node.submit(bytes("last"));
  await group.tick(1);

  expect(sick.machine.values).toEqual(["first", "last"]);
  sick.disk.release();
  await group.tick(1);
  expect(sick.disk.load().initialState().hardState.commit).toBe(sick.node.appliedIndex);
});

test("a vote that is merged with later requests is still fsynced before it is sent", async () => {
  const group = await started();
  const sick = await stall(group, "follower");
  await group.tick(1_100);
  const other = group.followers()[1]!;
  sick.disk.releaseOnce();
  await group.settle();
  await group.tick(1_100);
  for (const { disk } of group.members.values()) disk.hold();

  void group.leader.node.transferLeader(other.id).catch(() => null);
  await group.settle();
  await group.tick(1);
  sick.disk.releaseOnce();
  await group.settle();

  expect(sick.disk.batches.at(-1)).toMatchObject({ hardState: { vote: other.id }, mustSync: true });
  expect(sick.sent.filter(({ type, to }) => type === MessageType.VoteResp && to === other.id)).toEqual([]);
});

test("a follower with a hung disk catches up after any loss of messages, compaction or change of leader", async () => {
  const fault = fc.constantFrom("reset", "silent loss", "compaction", "new leader", "burst");
  const property = fc.property(fc.array(fault, { minLength: 1, maxLength: 5 }), async (faults) => {
    // Five members, so that the others can elect a leader while they have a quorum to spare.
    const group = await started(ROOMY, 5);
    const sick = await stall(group, "follower");
    for (const kind of ["burst", ...faults]) {
      const { leader } = group;
      if (kind === "reset" || kind === "silent loss") group.cut(sick);
      // Several appends are needed to send these again.
      for (let count = kind === "burst" ? 3 : 1; count > 0; count--)
        leader.node.submit(new Uint8Array(600_000));
      await group.settle();
      if (kind === "reset") leader.node.reportUnreachable(sick.id);
      else if (kind === "compaction") await group.tick(1).then(() => snapshotOf(leader));
      else if (kind === "new leader")
        void leader.node.transferLeader(group.followers().find((one) => one !== sick)!.id);
      await group.settle();
      group.heal();
      await group.tick(4);

      sick.node.submit(bytes(kind));
      await group.settle();
      expect(sick.machine.values.at(-1)).toBe(kind);
    }
    expect([sick.fatal, sick.machine.restored]).toEqual([[], []]);
    sick.disk.release();
    await group.tick(2);
    expect(group.leader.node.status().progress?.[sick.id]?.match).toBe(sick.node.appliedIndex);
  });
  await fc.assert(property, { numRuns: sampled(60), examples: [[["compaction", "reset", "silent loss"]]] });
});

test("a follower that crashes with unsaved entries receives them again", async () => {
  const group = await started();
  const sick = await stall(group, "follower");
  group.leader.node.submit(bytes("second"));
  await group.tick(2);

  const disk = await TestDisk.copyOf(sick.disk);
  void sick.node.stop();
  sick.disk.fail(new Error("power loss"));
  const restarted = group.start(sick.id, disk, ROOMY);
  group.leader.node.reportUnreachable(sick.id);
  await group.tick(3);

  expect(savedValues(restarted).slice(-2)).toEqual(["first", "second"]);
});

const needsSave = ({ data }: { data: Uint8Array | null }) => text(data) === "barrier";
const RULES = { isAllowed: () => true, needsSave, isThrottled: () => false };

const LEARNER = {
  id: parseNodeId("9"),
  type: ConfChangeType.AddLearner,
  nodeId: parseNodeId("4"),
  context: null,
};

test.each([
  ["a configuration change", ({ node }: Member) => node.submitConfChange(LEARNER)],
  ["an entry that the rules name", ({ node }: Member) => node.submit(bytes("barrier"))],
])("%s waits for the disk, and so do the entries after it", async (_name, submit) => {
  const group = await started({ ...ROOMY, unsavedRules: RULES });
  const sick = await stall(group, "follower");
  const index = sick.node.appliedIndex;

  submit(group.leader);
  await group.settle();
  group.leader.node.submit(bytes("later"));
  await group.tick(3);
  expect(sick.node.appliedIndex).toBe(index);

  sick.disk.release();
  await group.tick(1);
  await stall(group, "follower");
  expect(sick.machine.values.slice(-2)).toEqual(["later", "first"]);
});

test("whatever a member has saved, its next stall delays no entry", async () => {
  const values = fc.array(fc.constantFrom("plain", "barrier"), { maxLength: 4 });
  const property = fc.property(values, fc.constantFrom(...ROLES), async (earlier, role) => {
    const group = await started({ ...ROOMY, unsavedRules: RULES });
    for (const value of earlier) {
      const { disk } = await stall(group, role);
      group.leader.node.submit(bytes(value));
      await group.tick(1);
      disk.release();
      await group.tick(1);
    }

    const { machine } = await stall(group, role);

    expect(machine.values).toEqual([...earlier.flatMap((value) => ["first", value]), "first"]);
  });
  await fc.assert(property, { numRuns: 20, examples: [[["barrier"], "follower"]] });
});

test("a leader that cannot save a configuration change hands over", async () => {
  const group = await started();
  const sick = await stall(group, "leader");

  sick.node.submitConfChange(LEARNER);
  await group.tick(14);

  expect(group.leader).not.toBe(sick);
});

test("a leader hands over if a removal that it cannot save leaves it without its previous quorum", async () => {
  const group = await started(ROOMY, 4);
  const sick = await stall(group, "leader");
  const leaving = group.followers().at(-1)!;

  sick.node.submitConfChange({ ...LEARNER, type: ConfChangeType.RemoveNode, nodeId: leaving.id });
  await group.settle();
  group.cut(leaving);
  await group.tick(40);

  group.leader.node.submit(bytes("after"));
  await group.tick(1);
  expect(group.leader.machine.values.at(-1)).toBe("after");
});

/** Starts three members, each of which is throttled while its ID is in the returned set. */
async function throttleable(): Promise<{ group: Cluster; throttled: Set<string> }> {
  const group = new Cluster(0);
  onTestFinished(() => group.stop());
  const throttled = new Set<string>();
  const bootstrap = ["1", "2", "3"].map((id) => ({ id: parseNodeId(id) }));
  for (const { id } of bootstrap) {
    const unsavedRules = { ...RULES, isThrottled: () => throttled.has(id) };
    group.start(id, new TestDisk(), { ...ROOMY, bootstrap, unsavedRules });
  }
  await group.elect();
  await group.tick(2);
  return { group, throttled };
}

test.each([
  ["works", "works", true],
  ["hangs", "works", true],
  ["works", "hangs", false],
  ["works", "is throttled", false],
  ["hangs", "is throttled", false],
])("if a throttled leader's disk %s and a follower %s, it hands over: %s", async (own, other, handsOver) => {
  const { group, throttled } = await throttleable();
  const { leader } = group;
  const follower = group.followers()[1]!;
  throttled.add(leader.id);
  if (own === "hangs") leader.disk.hold();
  if (other === "hangs") follower.disk.hold();
  else if (other === "is throttled") throttled.add(follower.id);

  for (let ticks = 1; ticks <= 30; ticks++) {
    await group.tick(1);
    if (ticks <= 10) expect(group.leader).toBe(leader);
    if (ticks === 14) expect(group.leader !== leader).toBe(handsOver);
    group.leader.node.submit(bytes("small"));
  }

  expect(group.leader !== leader).toBe(handsOver);
});

test("a leader that is throttled repeatedly, but only briefly, keeps leading", async () => {
  const { group, throttled } = await throttleable();
  const { leader } = group;

  for (let round = 0; round < 4; round++) {
    throttled.add(leader.id);
    await group.tick(9);
    throttled.clear();
    await group.tick(1);
  }

  expect(group.leader).toBe(leader);
});

test("a throttled follower with a hung disk stops applying, so that its clients move", async () => {
  const { group, throttled } = await throttleable();
  const sick = await stall(group, "follower");

  throttled.add(sick.id);
  group.leader.node.submit(bytes("second"));
  await group.tick(2);

  expect(sick.machine.values).toEqual(["first"]);
});

test("a snapshot follows the save of its last entry", async () => {
  const group = await started();
  const sick = await stall(group, "follower");
  sick.node.submit(bytes("second"));
  await group.tick(1);
  const snapshot = snapshotOf(sick);

  sick.disk.releaseOnce();
  await group.settle();
  expect(sick.disk.snapshots).toEqual([]);

  sick.disk.release();
  await snapshot;
  expect(sick.disk.load().snapshot().meta.index).toBe(sick.node.appliedIndex);
});

test("a snapshot never gets the term of an overwritten entry, even if the leader's snapshot is pending", async () => {
  const group = await started();
  const sick = group.leader;
  const from = group.followers()[0]!.id;
  const { term, appliedIndex: index, appliedConfState: confState } = sick.node;
  const receive = (type: MessageType, fields: Partial<Message>): Promise<void> => {
    sick.node.step(Object.assign(new Message(type), { from, to: sick.id, term: term + 1 }, fields));
    return group.settle();
  };
  group.cut(sick);
  sick.node.submit(bytes("overwritten"));
  await group.settle();
  sick.disk.hold();
  await receive(MessageType.Heartbeat, {});
  const entry = { term: term + 1, index: index + 1, type: EntryType.Normal, data: bytes("committed") };
  await receive(MessageType.App, { index, logTerm: term, entries: [entry], commit: entry.index });
  expect(sick.machine.values).toEqual(["committed"]);
  const meta = { index: index + 10, term: term + 1, confState };
  await receive(MessageType.Snap, { snapshot: { meta, data: bytes("newer") } });

  const snapshot = snapshotOf(sick).catch(() => null);
  sick.disk.release();
  await Promise.all([snapshot, group.settle()]);

  expect(sick.disk.snapshots.filter((saved) => saved.meta.term !== entry.term)).toEqual([]);
  expect(sick.disk.load().snapshot().meta).toEqual(meta);
});

test("a stop saves everything that was applied, and cancels a snapshot that waits for it", async () => {
  const group = await started();
  const sick = await stall(group, "leader");
  sick.node.submit(bytes("second"));
  await group.tick(1);
  const snapshot = snapshotOf(sick);

  const stopped = sick.node.stop();
  await expect(snapshot).rejects.toMatchObject({ code: "E_STOPPED" });
  sick.disk.release();
  await stopped;

  expect(savedValues(sick).slice(-2)).toEqual(["first", "second"]);
});

test("a stop saves what was applied, even if the leader's snapshot is pending", async () => {
  const group = await started();
  const sick = await stall(group, "follower");
  group.leader.node.submit(bytes("second"));
  await group.tick(1);
  const { term, appliedIndex, appliedConfState: confState } = sick.node;
  const snapshot = { meta: { index: appliedIndex + 10, term, confState }, data: bytes("newer") };
  sick.node.step(
    Object.assign(new Message(MessageType.Snap), { from: group.leader.id, to: sick.id, term, snapshot }),
  );
  await group.settle();

  const stopped = sick.node.stop();
  sick.disk.release();
  await stopped;

  expect(sick.machine.values).toEqual(["first", "second"]);
  expect(savedValues(sick).slice(-2)).toEqual(["first", "second"]);
});

test.each([
  [1, true],
  [3, false],
])("with %i voters, whether an fsync may block the event loop is %s", async (size, mayBlock) => {
  const group = await started(ROOMY, size);

  group.leader.node.submit(bytes("a"));
  await group.tick(1);

  const batches = [...group.members.values()].flatMap(({ disk }) => disk.batches);
  expect(batches.some((batch) => batch.mayBlock)).toBe(mayBlock);
});

test.each([
  [{ maxUnsavedBytes: -1 }, "finite number"],
  [{ maxUnsavedBytes: Infinity }, "finite number"],
  [{ ...ROOMY, raft: { id: parseNodeId("1"), random: () => 0, applied: 0 } }, "persistent state machine"],
])("rejects %j", (options, message) => {
  expect(() => new Cluster(1, options)).toThrow(message);
});

const step = fc.tuple(
  fc.constantFrom(
    "submit",
    "submit",
    "submit",
    "tick",
    "hold",
    "once",
    "release",
    "cut",
    "heal",
    "crash",
    "campaign",
  ),
  fc.constantFrom("1", "2", "3"),
);

test("whatever a member has applied is on a quorum's disks, and all members end up with it", async () => {
  const property = fc.property(fc.array(step, { minLength: 40, maxLength: 80 }), async (steps) => {
    const group = new Cluster(3, ROOMY);
    await group.elect();
    let longest: string[] = [];
    for (const [at, [action, id]] of steps.entries()) {
      const member = group.member(id);
      if (action === "submit") member.node.submit(bytes(`v${at}`));
      else if (action === "tick") await group.tick(4);
      else if (action === "hold") member.disk.hold();
      else if (action === "once") member.disk.releaseOnce();
      else if (action === "release") member.disk.release();
      else if (action === "cut") group.cut(member);
      else if (action === "heal") group.heal();
      else if (action === "campaign") member.node.campaign();
      else {
        const disk = await TestDisk.copyOf(member.disk);
        void member.node.stop();
        member.disk.fail(new Error("power loss"));
        group.start(member.id, disk, ROOMY);
      }
      await group.settle();
      const members = [...group.members.values()];
      for (const { values } of members.map(({ machine }) => machine)) {
        if (values.length > longest.length) longest = values;
        expect(values).toEqual(longest.slice(0, values.length));
      }
      const last = longest.at(-1) ?? "";
      expect(members.filter((one) => savedValues(one).includes(last)).length).toBeGreaterThan(
        last === "" ? -1 : 1,
      );
    }
    group.heal();
    for (const { disk } of group.members.values()) disk.release();
    await group.tick(60);
    for (const { machine, fatal } of group.members.values())
      expect([fatal, machine.values.slice(0, longest.length)]).toEqual([[], longest]);
    await group.stop();
  });
  await fc.assert(property, { numRuns: sampled(100) });
});
