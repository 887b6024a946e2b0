import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, type Member } from "../../test/support/node-cluster.ts";
import { MessageType } from "../message.ts";

const DATA = Uint8Array.of(1);

/** Returns a cluster whose followers have had no client for `writes` commits. Only a test advances its clock. */
async function unwatchedCluster(writes = 110) {
  const readers = { arePresent: false };
  const cluster = new Cluster(3, { hasReaders: () => readers.arePresent });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.elect();
  const write = async (member: Member = leader): Promise<void> => {
    expect(member.node.submit(DATA)).toBe("ok");
    await cluster.settle();
  };
  const wait = async (ms: number): Promise<void> => {
    cluster.clock.time += ms;
    cluster.clock.fireTimers();
    await cluster.settle();
  };
  const lagOf = (member: Member): number => leader.machine.entries.length - member.machine.entries.length;
  for (let n = 0; n < writes; n++) await write();
  return { cluster, leader, readers, write, wait, lagOf };
}

test("a sequential writer costs each follower one append per write, and the last commit follows after 2 ms", async () => {
  const { cluster, leader, write, wait, lagOf } = await unwatchedCluster();
  leader.sent.length = 0;

  for (let n = 0; n < 10; n++) await write();

  expect(leader.sent.filter(({ type }) => type === MessageType.App)).toHaveLength(20);
  await wait(1);
  expect(cluster.followers().map(lagOf)).toEqual([1, 1]);
  await wait(1);
  expect(cluster.followers().map(lagOf)).toEqual([0, 0]);
});

test("a follower hears at once until it has had no client for 100 acknowledgements", async () => {
  const { cluster, lagOf } = await unwatchedCluster(40);

  expect(cluster.followers().map(lagOf)).toEqual([0, 0]);
});

test("a follower with a client never waits for a timer", async () => {
  const step = fc.constantFrom("forward", "read", "watch", "write", "many writes", "wait");
  const property = fc.property(fc.array(step, { maxLength: 6 }), async (steps) => {
    const { cluster, readers, write, wait, lagOf } = await unwatchedCluster();
    const follower = cluster.member("2");
    for (const kind of steps) {
      readers.arePresent = kind === "watch";
      if (kind === "forward") await write(follower);
      else if (kind === "wait") await wait(2);
      else if (kind === "read") await Promise.all([follower.node.read(), cluster.settle()]);
      else for (let n = kind === "many writes" ? 110 : 1; n > 0; n--) await write();

      expect(lagOf(follower)).toBeLessThanOrEqual(kind.includes("write") ? 1 : 0);
    }
  });
  await fc.assert(property, { numRuns: 25 });
});

test("a follower that withdraws its offer after the commit gets the held notice", async () => {
  const { cluster, readers, write, lagOf } = await unwatchedCluster();
  const follower = cluster.member("2");
  readers.arePresent = true;
  follower.disk.hold();
  await write();

  follower.disk.release();
  await cluster.settle();

  expect(lagOf(follower)).toBe(0);
});

test("a leader that stops sends the notices that it holds", async () => {
  const { cluster, leader, lagOf } = await unwatchedCluster();
  const followers = cluster.followers();

  await leader.node.stop();
  await cluster.settle();

  expect(followers.map(lagOf)).toEqual([0, 0]);
});

test("a leader that fails sends no notice, and keeps no timer", async () => {
  const { cluster, leader, write, wait } = await unwatchedCluster();
  leader.machine.apply = () => {
    throw new Error("the disk is full");
  };
  await write();
  leader.sent.length = 0;

  expect(cluster.clock.timerCount).toBe(2); // the followers' ticks
  await wait(2);

  expect(leader.fatal).toHaveLength(1);
  expect(leader.sent).toEqual([]);
});
