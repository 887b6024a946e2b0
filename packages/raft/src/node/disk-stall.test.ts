import { expect, onTestFinished, test } from "vitest";
import { bytes, Cluster, text } from "../../test/support/node-cluster.ts";

async function three(): Promise<Cluster> {
  const group = new Cluster(3);
  onTestFinished(() => group.stop());
  await group.elect();
  await group.tick(2);
  return group;
}

test("a leader with a stalled disk steps down and redirects proposals during the stall", async () => {
  const group = await three();
  const oldLeader = group.leader;
  oldLeader.disk.hold();
  oldLeader.node.submit(bytes("a"));

  await group.tick(10);
  expect(group.leader).toBe(oldLeader);
  await group.tick(3);

  const { leader } = group;
  expect(leader).not.toBe(oldLeader);
  const rejected = oldLeader.node.propose(bytes("b"));
  const expected = { code: "E_PROPOSAL_DROPPED", details: { lead: leader.id } };
  await Promise.all([expect(rejected).rejects.toMatchObject(expected), group.tick(1)]);
  const proposed = leader.node.propose(bytes("b"));
  await group.tick(1);
  expect((await proposed).result).toBe("applied b");
});

test("a leader steps down if the stall limit coincides with the quorum check", async () => {
  const group = await three();
  await group.tick(7); // the stall limit is reached in the tick that clears the activity flags
  const oldLeader = group.leader;
  oldLeader.disk.hold();
  oldLeader.node.submit(bytes("a"));
  await group.settle(); // the save begins before the next tick

  await group.tick(13);

  expect(group.leader).not.toBe(oldLeader);
});

test("retries a failed leadership transfer", async () => {
  const group = await three();
  const oldLeader = group.leader;
  oldLeader.disk.hold();
  oldLeader.node.submit(bytes("a"));
  await group.settle(); // the save begins before the next tick
  await group.tick(10);
  group.cut(oldLeader); // drops the TimeoutNow
  await group.tick(1);
  group.heal();

  await group.tick(30);

  expect(group.leader).not.toBe(oldLeader);
});

test("a leader steps down if a save of the hard state alone stalls", async () => {
  const group = await three();
  const oldLeader = group.leader;
  oldLeader.disk.hold();
  for (const { disk } of group.followers()) disk.hold();
  oldLeader.node.submit(bytes("a"));
  await group.settle();
  oldLeader.disk.releaseOnce();
  await group.settle();
  for (const { disk } of group.followers()) disk.release();
  await group.settle();
  expect(oldLeader.disk.batches.at(-1)?.entries).toEqual([]);

  await group.tick(14);

  expect(group.leader).not.toBe(oldLeader);
});

test("a leader keeps leading while all disks are stalled", async () => {
  const group = await three();
  const { leader } = group;
  for (const { disk } of group.members.values()) disk.hold();
  leader.node.submit(bytes("a"));

  await group.tick(300);

  expect(group.leader).toBe(leader);
  expect(leader.node.leader).toBe(leader.id);
});

test("a leader keeps leading after a stall of all disks ends", async () => {
  const group = await three();
  const { leader } = group;
  for (const { disk } of group.members.values()) disk.hold();
  leader.node.submit(bytes("a"));
  await group.tick(14);

  for (const { disk } of group.members.values()) disk.release();
  await group.tick(3);

  expect(group.leader).toBe(leader);
});

test("repeated slow saves do not count as a stall", async () => {
  const group = await three();
  const { leader } = group;
  leader.disk.hold();

  for (let i = 0; i < 3; i++) {
    leader.node.submit(bytes(String(i)));
    await group.tick(9);
    leader.disk.releaseOnce();
    await group.settle();
  }

  expect(group.leader).toBe(leader);
  expect(leader.machine.entries.map(({ data }) => text(data))).toContain("1");
});

const SIZES = [2, 3, 4, 5].flatMap((size) =>
  Array.from({ length: size }, (_, working) => ({ size, working })),
);

test.each(SIZES)(
  "a stalled leader of $size steps down only if the $working followers whose disks work are a quorum",
  async ({ size, working }) => {
    const group = new Cluster(size);
    onTestFinished(() => group.stop());
    const leader = await group.elect();
    await group.tick(2);
    const { term } = leader.node.status();
    for (const { disk } of [leader, ...group.followers().slice(working)]) disk.hold();
    leader.node.submit(bytes("a"));

    await group.tick(40);

    expect(leader.node.status().term > term).toBe(working > size / 2);
  },
);
