import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { Cluster, ManualClock, type Member } from "../../test/support/node-cluster.ts";
import { parseNodeId } from "../codec/index.ts";
import { Message, MessageType } from "../message.ts";
import type { Entry } from "../types.ts";
import { CommitNotices } from "./commit-notices.ts";

const DATA = Uint8Array.of(1);
const URGENT = Uint8Array.of(2);

/** Returns a cluster whose followers have had no client for `writes` commits. Only a test advances its clock. */
async function unwatchedCluster(writes = 110) {
  const readers = { arePresent: false };
  const unsavedRules = {
    isAllowed: () => true,
    isThrottled: () => false,
    needsSave: ({ data }: Entry) => data?.[0] === URGENT[0],
  };
  const cluster = new Cluster(3, { hasReaders: () => readers.arePresent, unsavedRules });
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

test("a follower hears at once of an entry that needs a save, whenever it arrives", async () => {
  for (const writes of [48, 49, 50, 51, 110]) {
    const { cluster, leader, lagOf } = await unwatchedCluster(writes);

    leader.node.submit(URGENT);
    await cluster.settle();

    expect(cluster.followers().map(lagOf)).toEqual([0, 0]);
  }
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

test("a leader that steps down sends the notices that it holds", async () => {
  const { cluster, leader, lagOf } = await unwatchedCluster();
  const followers = cluster.followers();
  const response = new Message(MessageType.HeartbeatResp, leader.id);

  leader.node.step(Object.assign(response, { from: cluster.member("2").id, term: leader.node.term + 1 }));
  await cluster.settle();

  expect(leader.node.leader).not.toBe(leader.id);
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

/** The messages after which a follower must learn of each commit immediately. */
const WITHDRAWALS = {
  acknowledgement: { type: MessageType.AppResp },
  // In a rejection, `rejectHint` is a log index, which can equal the offer.
  rejection: { type: MessageType.AppResp, reject: true, rejectHint: 1 },
  proposal: { type: MessageType.Prop },
  read: { type: MessageType.ReadIndex },
};

test("the leader sends appends in order, and holds the latest for under 2 ms and only during an offer", async () => {
  const peers = ["2", "3"].map((id) => parseNodeId(id));
  const action = fc.oneof(
    { weight: 4, arbitrary: fc.constantFrom("offer", "notice", "wait") },
    fc.constantFrom("entries", "reset"),
    fc.constantFrom(...Object.values(WITHDRAWALS)),
  );
  const steps = fc.array(fc.tuple(action, fc.constantFrom(...peers)), { minLength: 100, maxLength: 200 });
  const property = fc.property(steps, (actions) => {
    const clock = new ManualClock();
    const models = new Map(peers.map((id) => [id, { hasOffered: false, given: 0, sent: 0, waitedMs: 0 }]));
    const send = (messages: readonly Message[]): void => {
      for (const { to, commit } of messages) {
        expect(commit).toBeGreaterThan(models.get(to)!.sent);
        Object.assign(models.get(to)!, { sent: commit, waitedMs: 0 });
      }
    };
    const notices = new CommitNotices({ clock, isUrgent: () => false, hasReaders: () => false, send });

    for (const [kind, peer] of actions) {
      const model = models.get(peer)!;
      if (kind === "wait") {
        for (const each of models.values()) if (each.sent < each.given) each.waitedMs++;
        clock.time++;
        clock.fireTimers();
      } else if (kind === "reset") {
        notices.reset();
        for (const each of models.values()) each.hasOffered = false;
      } else if (kind === "notice" || kind === "entries") {
        const append = Object.assign(new Message(MessageType.App, peer), { commit: ++model.given });
        if (kind === "entries") append.entries = [{ term: 1, index: 1, type: 0, data: DATA }];
        send(notices.filter([append]));
        expect(model.sent < model.given).toBe(kind === "notice" && model.hasOffered);
      } else {
        model.hasOffered = kind === "offer";
        const fields = kind === "offer" ? { rejectHint: 1 } : kind;
        notices.received(Object.assign(new Message(MessageType.AppResp), { from: peer }, fields));
      }

      const waiting = [...models.values()].filter(({ sent, given }) => sent < given);
      expect(waiting.filter(({ hasOffered, waitedMs }) => !hasOffered || waitedMs >= 2)).toEqual([]);
    }
  });
  await fc.assert(property, { numRuns: 50, seed: 1 });
});

test("a follower's offer never replaces the hint of a rejection", () => {
  const notices = new CommitNotices({
    clock: new ManualClock(),
    isUrgent: () => false,
    hasReaders: () => false,
    send: () => {},
  });
  const responses = Array.from({ length: 300 }, (_, n) =>
    Object.assign(new Message(MessageType.AppResp), n % 2 === 0 && { reject: true, rejectHint: 7 }),
  );

  const sent = notices.filter(responses);

  expect(new Set(sent.filter(({ reject }) => reject).map(({ rejectHint }) => rejectHint))).toEqual(
    new Set([7]),
  );
  expect(sent.at(-1)?.rejectHint).toBe(1);
});
