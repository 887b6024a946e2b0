// Tests that the driver reports all elapsed time to the core before it serves a lease read.

import { expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { Message, MessageType } from "../message.ts";
import { EntryType } from "../types.ts";
import { systemClock } from "./clock.ts";
import { bytes, Cluster, TestDisk, TICK_MS, type Member } from "../../test/support/node-cluster.ts";

const ELECTION_TICKS = 10;

/** Starts three members with lease reads. Member 1 is the leader and holds a lease. */
async function leaseCluster(initialTicks = 0): Promise<{ readonly three: Cluster; readonly leader: Member }> {
  const three = new Cluster(0);
  onTestFinished(() => three.stop());
  const ids = ["1", "2", "3"].map(parseNodeId);
  for (const [i, id] of ids.entries()) {
    three.start(id, new TestDisk(), {
      raft: { id, random: (n) => Math.min(4 * i, n - 1), readOnly: "lease" },
      bootstrap: ids.map((one) => ({ id: one })),
      initialTicks,
    });
  }
  await three.tick(ELECTION_TICKS + 2);
  return { three, leader: three.member("1") };
}

/** Creates a read request forwarded by member 2. */
function forwarded(leader: Member): Message {
  const message = new Message(MessageType.ReadIndex, leader.id, parseNodeId("2"));
  message.entries = [{ term: 0, index: 0, type: EntryType.Normal, data: bytes("r") }];
  return message;
}

function answerCount(leader: Member): number {
  return leader.sent.filter(({ type }) => type === MessageType.ReadIndexResp).length;
}

test("a partitioned leader serves reads while its lease is valid", async () => {
  const { three, leader } = await leaseCluster();
  three.cut(leader);

  leader.node.step(forwarded(leader));
  const read = leader.node.read();
  await three.settle();

  expect(answerCount(leader)).toBe(1);
  expect(await read).toBe(leader.node.status().commit);
});

test("a leader serves no read from a lease that expired during a pause", async () => {
  const { three, leader } = await leaseCluster();
  three.cut(leader);

  three.clock.time += ELECTION_TICKS * TICK_MS;
  leader.node.step(forwarded(leader));
  await three.settle();

  expect(answerCount(leader)).toBe(0);
});

test("a save that completes after a pause does not release reads under an expired lease", async () => {
  const { three, leader } = await leaseCluster();
  leader.disk.hold();
  leader.node.submit(bytes("x"));
  await three.settle();
  three.cut(leader);
  let isAnswered = false;
  leader.node.read().then(
    () => (isAnswered = true),
    () => {}, // rejected when the test stops the node
  );

  three.clock.time += ELECTION_TICKS * TICK_MS;
  leader.disk.release();
  // The save completes before the loop's next iteration.
  await new Promise<void>((resolve) => systemClock.defer(resolve));

  expect(isAnswered).toBe(false);
});

test("initialTicks does not shorten the vote embargo after a start", async () => {
  const { three } = await leaseCluster(ELECTION_TICKS - 1);

  const elections = three.member("1").sent.filter(({ type }) => type === MessageType.PreVote);

  expect(three.member("1").node.term).toBe(2);
  expect(elections).toHaveLength(2);
});
