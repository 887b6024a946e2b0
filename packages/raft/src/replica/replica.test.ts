import { describe, expect, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { MessageType } from "../message.ts";
import { TestDisk } from "../../test/support/node-cluster.ts";
import { systemClock } from "../node/index.ts";
import { TestCluster } from "../testing/index.ts";
import { CommandError, runReplica } from "./index.ts";
import { Ledger } from "../../test/support/ledger.ts";

type Cluster = TestCluster<string, number, Ledger>;

/** Returns a cluster in which every member has opened its session. */
async function started(seed = 1): Promise<{ cluster: Cluster; leader: string; follower: string }> {
  const cluster: Cluster = new TestCluster({ machine: () => new Ledger(), seed });
  await cluster.run(3_000);
  const leader = cluster.leader!;
  return { cluster, leader, follower: cluster.ids.find((id) => id !== leader)! };
}

/** Drops the appends to a member while its proposals still reach the leader. Returns a function that undoes it. */
function dropAppends(cluster: Cluster, id: string): () => void {
  const { node } = cluster.replica(id);
  const step = node.step.bind(node);
  node.step = (message) => {
    if (message.type !== MessageType.App && message.type !== MessageType.Snap) step(message);
  };
  return () => void (node.step = step);
}

describe("propose", () => {
  test("resolves with the result on every member, even if it is called before the first election", async () => {
    const cluster: Cluster = new TestCluster({ machine: () => new Ledger() });

    const positions = await Promise.all(cluster.ids.map((id) => cluster.propose(id, `from ${id}`)));

    await cluster.converge();
    expect(positions.map((at) => cluster.machine("1").lines[at - 1])).toEqual(["from 1", "from 2", "from 3"]);
  });

  test.for([1, 2, 3, 4])(
    "applies each command once despite lost and duplicated messages (seed %i)",
    async (seed) => {
      const { cluster, leader, follower } = await started(seed);
      const lines = Array.from({ length: 40 }, (_, i) => `line ${i}`);
      const proposals: Promise<number>[] = [];
      cluster.degrade({ drop: 0.2, duplicate: 0.5, late: 0.2 });

      for (const [i, line] of lines.entries()) {
        proposals.push(cluster.propose(follower, line, { timeoutMs: 120_000 }));
        await cluster.run(20);
        if (i === 20) cluster.restart(leader);
      }

      const positions = await Promise.all(proposals);
      await cluster.run(2_000); // late duplicates arrive
      await cluster.converge();
      expect(positions.map((at) => cluster.machine(leader).lines[at - 1])).toEqual(lines);
      expect(cluster.machine(leader).lines).toHaveLength(lines.length);
    },
  );

  test("resends a command as soon as there is a new leader", async () => {
    const { cluster, leader, follower } = await started();
    cluster.crash(leader);
    const proposal = cluster.propose(follower, "a");
    await cluster.run(10); // the command is sent to the crashed leader
    for (const id of cluster.ids)
      if (id !== leader) cluster.replica(id).node.reportPeerDown(cluster.replica(id).node.leader);

    await cluster.run(500); // half of the resend interval

    expect(cluster.machine(follower).lines).toEqual(["a"]);
    expect(await proposal).toBe(1);
  });

  test("takes the result from a snapshot that covers the command", async () => {
    const { cluster, leader, follower } = await started();
    const resume = dropAppends(cluster, follower);
    const proposal = cluster.propose(follower, "first", { timeoutMs: 120_000 });
    await cluster.run(100);
    for (let i = 0; i < 25; i++) await cluster.propose(leader, `line ${i}`);
    // A restarted leader has only the entries after its snapshot.
    for (const id of cluster.ids) if (id !== follower) cluster.restart(id);
    resume();

    expect(await proposal).toBe(1);
    expect(cluster.machine(follower).restoreCount).toBe(1);
    await cluster.converge();
    expect(cluster.machine(follower).lines).toHaveLength(26);
  });

  test("returns the first result for a requestId on any member, after snapshots and restarts", async () => {
    const { cluster, leader, follower } = await started();
    await cluster.propose(follower, "once", { requestId: "r" });
    for (let i = 0; i < 25; i++) await cluster.propose(leader, `line ${i}`);
    for (const id of cluster.ids) cluster.restart(id);

    const retries = await Promise.all(
      cluster.ids.map((id) => cluster.propose(id, "once", { requestId: "r" })),
    );

    expect(retries).toEqual([1, 1, 1]);
    expect(cluster.machine(leader).restoreCount).toBe(1);
    expect(cluster.machine(leader).lines).toHaveLength(26);
  });

  test("rejects with the state machine's error, and the cluster keeps running", async () => {
    const { cluster, follower } = await started();

    await expect(cluster.propose(follower, "bad")).rejects.toStrictEqual(new CommandError("bad line"));
    expect(await cluster.propose(follower, "good")).toBe(1);
  });

  test("reports a result that is not JSON", async () => {
    const machine = { apply: () => new Map(), snapshot: () => new Uint8Array(), restore() {} };
    const cluster = new TestCluster({ machine: () => machine, size: 1 });

    await expect(cluster.propose("1", null)).rejects.toMatchObject({
      isApplied: true,
      message: expect.stringContaining("was applied, but its result is invalid: Map"),
    });
  });

  test.for<[unknown, unknown, string]>([
    [{ at: new Date(0) }, undefined, 'Date in "at" is not a JSON value'],
    [[Number.NaN], undefined, "NaN"],
    [[new Uint8Array(1)], undefined, "Uint8Array"],
    [new Uint8Array(4 * 1024 * 1024 + 1), undefined, "exceeds 4 MiB"],
    [1n, undefined, "BigInt"],
    ["é".repeat(2 * 1024 * 1024), undefined, "exceeds 4 MiB"],
    ["a", "", "requestId"],
    ["a", 7, "requestId"],
  ])("rejects invalid input %#", async ([command, requestId, message]) => {
    const cluster: Cluster = new TestCluster({ machine: () => new Ledger(), size: 1 });

    const proposal = cluster.propose("1", command as string, { requestId: requestId as string });

    await expect(proposal).rejects.toMatchObject({
      code: "E_CONFIG",
      message: expect.stringContaining(message),
    });
  });

  test("tells a command that was never sent from one with an unknown outcome", async () => {
    const { cluster, follower } = await started();
    cluster.partition([follower]);

    await expect(cluster.propose(follower, "sent")).rejects.toMatchObject({ code: "E_UNKNOWN" });
    await expect(cluster.propose(follower, "unsent")).rejects.toMatchObject({ code: "E_PROPOSAL_DROPPED" });

    await cluster.converge();
    expect(cluster.machine(follower).lines).toEqual([]);
  });

  test("rejects with E_BUSY while 16,384 commands wait", async () => {
    const replica = new TestCluster({ machine: () => new Ledger() }).replica("1");
    for (let i = 0; i < 16_384; i++) void replica.propose("a");

    await expect(replica.propose("a")).rejects.toMatchObject({ code: "E_BUSY" });
  });
});

describe("membership", () => {
  test.for(["leader", "follower"] as const)("a %s can remove itself, and then stops", async (role) => {
    const { cluster, ...ids } = await started();
    const replica = cluster.replica(ids[role]);
    const others = cluster.ids.filter((id) => id !== replica.id);

    await cluster.wait(replica.removeMember(replica.id));

    expect(await cluster.wait(replica.stopped)).toBe("removed");
    await expect(replica.propose("a")).rejects.toMatchObject({ code: "E_STOPPED" });
    await cluster.propose(others[0]!, "a");
    expect(cluster.replica(others[0]!).members.map(({ id }) => id)).toEqual(others);
  });

  test.for([
    ["1", "1 is the last voter"],
    ["x", "x is not a member"],
  ])("rejects the removal of %s", async ([id, message]) => {
    const cluster: Cluster = new TestCluster({ machine: () => new Ledger(), size: 1 });

    const removal = cluster.wait(cluster.replica("1").removeMember(id!));

    await expect(removal).rejects.toMatchObject({ code: "E_CONF_CHANGE", message });
  });

  test("rejects a removal that would lose quorum, and allows removing the member that is down", async () => {
    const { cluster, leader, follower } = await started();
    const down = cluster.ids.find((id) => id !== leader && id !== follower)!;
    const remove = (id: string): Promise<void> => cluster.wait(cluster.replica(follower).removeMember(id));
    cluster.crash(down);

    await expect(remove(leader)).rejects.toThrow(`would lose quorum: no response from ${down}`);
    await remove(down);

    expect(await cluster.propose(follower, "a")).toBe(1);
  });

  test.for([0, 1])("a leader that stops skips follower %i if that is down", async (position) => {
    const { cluster, leader } = await started();
    const followers = cluster.ids.filter((id) => id !== leader);
    cluster.crash(followers[position]!);

    await cluster.wait(cluster.replica(leader).stop());

    expect(cluster.leader).toBe(followers[1 - position]);
  });

  test("a leader that stops transfers its leadership", async () => {
    const { cluster, leader } = await started();

    await cluster.wait(cluster.replica(leader).stop());

    expect([null, leader]).not.toContain(cluster.leader);
  });
});

test("a disk error rejects pending commands, releases the resources and rejects `stopped`", async () => {
  const self = { id: "a", nodeId: parseNodeId("a"), address: "a" };
  const disk = new TestDisk();
  let stopCount = 0;
  const replica = runReplica({
    self,
    bootstrap: [self],
    machine: new Ledger(),
    memory: disk.load(),
    stable: disk,
    transport: { send() {} },
    clock: systemClock,
    random: () => 0,
    heartbeatMs: 1,
    onSnapshotError() {},
    onStop: async () => void stopCount++,
  });
  await replica.propose("a", { timeoutMs: 25_000 });
  const cause = new Error("EIO");
  disk.save = () => Promise.reject(cause);

  const results = await Promise.allSettled([replica.propose("b", { timeoutMs: Infinity }), replica.stopped]);

  expect(results).toMatchObject([{ reason: { code: "E_UNKNOWN" } }, { reason: { code: "E_FATAL", cause } }]);
  expect([disk.isClosed, stopCount]).toEqual([true, 1]);
  await expect(replica.propose("c")).rejects.toMatchObject({ code: "E_FATAL" });
});
