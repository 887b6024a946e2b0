import { describe, expect, test } from "vitest";
import { Ledger } from "../../test/support/ledger.ts";
import { parseNodeId } from "../codec/index.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { MemoryStable, systemClock } from "../node/index.ts";
import { TestCluster } from "../testing/index.ts";
import { MessageType } from "../message.ts";
import { runReplica, type MemberRecord, type ReplicaDriver } from "./index.ts";

type Cluster = TestCluster<string, number, Ledger>;

const FOREVER = { timeoutMs: Number.POSITIVE_INFINITY };

async function started(): Promise<{ cluster: Cluster; leader: string; follower: string }> {
  const cluster: Cluster = new TestCluster({ machine: () => new Ledger() });
  await cluster.run(3_000);
  const leader = cluster.leader!;
  return { cluster, leader, follower: cluster.ids.find((id) => id !== leader)! };
}

describe("stop", () => {
  test.for(["leader", "follower"] as const)(
    "lets a %s's commands finish, and rejects new ones",
    async (role) => {
      const { cluster, ...ids } = await started();
      const replica = cluster.replica(ids[role]);
      const results = Promise.all(["a", "b", "c"].map((line) => replica.propose(line)));

      const stopping = replica.stop();

      await expect(replica.propose("late")).rejects.toMatchObject({ code: "E_STOPPED" });
      await cluster.wait(stopping);
      expect((await results).toSorted((a, b) => a - b)).toEqual([1, 2, 3]);
    },
  );

  test("resends a command if the leader crashes meanwhile", async () => {
    const { cluster, leader, follower } = await started();
    const replica = cluster.replica(follower);
    cluster.crash(leader);

    expect(await cluster.wait(Promise.all([replica.propose("a"), replica.stop()]))).toEqual([1, undefined]);
  });

  test("does not wait forever for a quorum", async () => {
    const { cluster, follower } = await started();
    const replica = cluster.replica(follower);
    cluster.partition([follower]);

    const [result] = await cluster.wait(Promise.allSettled([replica.propose("a", FOREVER), replica.stop()]));

    expect(result).toMatchObject({ reason: { code: "E_UNKNOWN" } });
  });
});

describe("ready", () => {
  test("waits for the commands that a restarted member has missed, beyond the default timeout", async () => {
    const { cluster, leader, follower } = await started();
    cluster.partition([follower]);
    cluster.restart(follower);
    await cluster.propose(leader, "missed");
    const lines = cluster
      .replica(follower)
      .ready()
      .then(() => [...cluster.machine(follower).lines]);

    await cluster.run(20_000);
    cluster.heal();

    expect(await cluster.wait(lines)).toEqual(["missed"]);
  });

  test("does not mistake a removed member of the same name for this one", async () => {
    const [a, old, next] = [member("a", "1"), member("b", "2"), member("b", "3")];
    const replicas = new Map<string, ReplicaDriver<string, number>>();
    const start = (self: MemberRecord, bootstrap?: MemberRecord[]): ReplicaDriver<string, number> => {
      const replica = runReplica({
        self,
        ...(bootstrap === undefined ? {} : { bootstrap }),
        machine: new Ledger(),
        memory: new MemoryStorage(),
        stable: new MemoryStable(),
        transport: { send: (messages) => messages.forEach((one) => replicas.get(one.to)?.step(one)) },
        clock: systemClock,
        random: (n) => Math.floor(Math.random() * n),
        heartbeatMs: 10,
        onSnapshotError: (error) => expect.unreachable(String(error)),
      });
      replicas.set(self.nodeId, replica);
      return replica;
    };
    await using first = start(a, [a, old]);
    await using predecessor = start(old, [a, old]);
    await predecessor.transferLeader("a", FOREVER);
    await first.removeMember("b", FOREVER);
    await first.addMember(next, FOREVER);
    await using second = start(next);
    // Deliver only the first two entries, which add the initial members.
    const step = second.step.bind(second);
    second.step = (message) => {
      if (message.type !== MessageType.App) step(message);
      else step(Object.assign(message, { entries: message.entries.filter(({ index }) => index <= 2) }));
    };
    await expect.poll(() => second.members, { timeout: 60_000 }).toContainEqual({ ...old, isLearner: false });

    await expect(second.ready({ timeoutMs: 0 })).rejects.toThrow("timed out before b became a voter");
    await expect(first.transferLeader("b", FOREVER)).rejects.toThrow("b cannot lead: it is a learner");
    await Promise.all([expect(second.ready()).rejects.toMatchObject({ code: "E_STOPPED" }), second.stop()]);
  });
});

test("transferLeader works on a follower, and reports an unknown or unreachable member", async () => {
  const { cluster, leader, follower } = await started();
  const replica = cluster.replica(follower);
  const other = cluster.ids.find((id) => id !== leader && id !== follower)!;

  await cluster.wait(replica.transferLeader(other));

  expect([cluster.leader, replica.leader]).toEqual([other, other]);
  await expect(cluster.wait(replica.transferLeader("x"))).rejects.toMatchObject({ code: "E_CONFIG" });
  cluster.crash(leader);
  await expect(cluster.wait(replica.transferLeader(leader))).rejects.toMatchObject({
    code: "E_UNAVAILABLE",
    message: `${leader} did not become the leader`,
  });
});

test("metrics reports the lag of each follower, and the pending commands", async () => {
  const { cluster, leader, follower } = await started();
  const other = cluster.ids.find((id) => id !== leader && id !== follower)!;
  const { appliedIndex } = cluster.replica(leader).metrics();
  cluster.partition([follower]);

  void cluster.replica(follower).propose("waits", FOREVER);
  for (const line of ["a", "b"]) await cluster.propose(leader, line);

  const metrics = cluster.replica(leader).metrics();
  expect(metrics.followerLag).toEqual({ [follower]: 2, [other]: 0 });
  expect(metrics).toMatchObject({ commitIndex: appliedIndex + 2, pendingCommands: 0 });
  expect(cluster.replica(follower).metrics()).toMatchObject({ appliedIndex, pendingCommands: 1 });
});

function member(id: string, nodeId: string): MemberRecord {
  return { id, nodeId: parseNodeId(nodeId), address: id };
}
