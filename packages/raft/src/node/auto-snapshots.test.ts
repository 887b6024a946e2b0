// Tests automatic snapshots and log retention for lagging members.

import { describe, expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType } from "../types.ts";
import { MessageType } from "../message.ts";
import { ProgressState } from "../progress.ts";
import type { SnapshotPolicy } from "./auto-snapshots.ts";
import { bytes, Cluster, LogMachine, TestDisk, text, type Member } from "../../test/support/node-cluster.ts";

type Numbers = Omit<SnapshotPolicy, "take" | "onError">;

/** Starts three members. Member 1 is the leader and has the snapshot policy. */
async function withPolicy(
  numbers: Numbers,
  more: Partial<SnapshotPolicy> = {},
): Promise<{
  cluster: Cluster;
  leader: Member;
  errors: unknown[];
  write: (...data: string[]) => Promise<void>;
}> {
  const cluster = new Cluster(3);
  onTestFinished(() => cluster.stop());
  const errors: unknown[] = [];
  const machine = new LogMachine();
  const { id, disk } = cluster.member("1");
  cluster.start(id, disk, {
    machine,
    bootstrap: cluster.ids.map((member) => ({ id: member })),
    snapshots: {
      take: () => bytes(machine.values.join(" ")),
      onError: (error) => errors.push(error),
      ...numbers,
      ...more,
    },
  });
  const leader = await cluster.elect();
  const write = async (...data: string[]): Promise<void> => {
    for (const one of data) leader.node.submit(bytes(one));
    await cluster.settle();
  };
  return { cluster, leader, errors, write };
}

describe("automatic snapshots", () => {
  test("takes a snapshot every everyEntries entries, with the state at that index", async () => {
    const { leader, write } = await withPolicy({ everyEntries: 5, keepEntries: 0 });
    const first = leader.node.appliedIndex;
    expect(leader.disk.snapshots).toHaveLength(0);

    for (const data of ["a", "b", "c", "d", "e", "f", "g"]) await write(data);

    expect(leader.disk.snapshots.map(({ meta, data }) => [meta.index, text(data)])).toEqual([
      [5, "a"],
      [10, "a b c d e f"],
    ]);
    expect(first).toBe(4);
    expect(leader.disk.snapshots[0]!.meta.confState.voters).toHaveLength(3);
    expect(leader.node.status().metrics.snapshotsTaken).toBe(2);
  });

  test("takes a snapshot after everyBytes bytes", async () => {
    const { leader, write } = await withPolicy({ everyBytes: 1000 });
    await write("x".repeat(600));
    expect(leader.disk.snapshots).toHaveLength(0);

    await write("y".repeat(600));

    expect(leader.disk.snapshots).toHaveLength(1);
  });

  test("waits longer between snapshots of a large state, unless an interval is set", async () => {
    const state = new Uint8Array(30_000 * 2_048);
    const counts: number[] = [];
    for (const numbers of [{}, { everyEntries: 10_000 }]) {
      const { leader, write } = await withPolicy(numbers, { take: () => state });
      for (let i = 0; i < 45; i++) await write(...Array.from({ length: 1_000 }, () => "x"));
      counts.push(leader.disk.snapshots.length);
    }

    expect(counts).toEqual([2, 4]);
  });

  test("limits the default keepEntries in bytes", async () => {
    const { leader, write } = await withPolicy({ everyBytes: 5_000, keepBytes: 3_000 });

    for (let i = 0; i < 50; i++) await write("x".repeat(1_000));

    const { firstIndex, lastIndex } = leader.node.status();
    expect(lastIndex - firstIndex).toBeLessThan(8);
  });

  test("sends at most 4 MiB of the retained entries to a member that does not respond", async () => {
    const { cluster, leader, write } = await withPolicy({});
    const slow = cluster.member("3");
    cluster.cut(slow);

    for (let i = 0; i < 8; i++) await write("x".repeat(1024 * 1024));

    expect(leader.node.status().progress?.[slow.id]).toMatchObject({ inflight: 4, paused: true });
  });

  test("counts bytes applied before a restart of a persistent state machine", async () => {
    const snapshots = { take: () => bytes("state"), onError: () => {}, everyBytes: 1000 };
    const one = new Cluster(1, { snapshots });
    onTestFinished(() => one.stop());
    const { id, disk } = await one.elect();
    for (let starts = 0; starts < 3; starts++) {
      const { node } = one.leader;
      node.submit(bytes("x".repeat(400)));
      await one.settle();
      expect(disk.snapshots).toHaveLength(starts < 2 ? 0 : 1);
      const { appliedIndex: applied } = node;
      await one.stop();
      one.start(id, disk, { snapshots, raft: { id, random: () => 0, applied } });
      await one.elect();
    }
    expect(disk.snapshots).toHaveLength(1);
  });

  test("replaces a snapshot that has a single voter when the cluster grows", async () => {
    const snapshots = { take: () => bytes("state"), onError: () => {}, everyBytes: 100 };
    const cluster = new Cluster(1, { snapshots });
    onTestFinished(() => cluster.stop());
    const { node, disk } = await cluster.elect();
    node.submit(bytes("x".repeat(100)));
    await cluster.settle();
    const { id } = cluster.start(parseNodeId("2"), new TestDisk());

    node.submitConfChange({ id: "7", type: ConfChangeType.AddNode, nodeId: id, context: null });
    await cluster.tick(3);

    expect(disk.snapshots.map(({ meta }) => meta.confState.voters)).toEqual([["1"], ["1", "2"]]);
  });

  test("retains entries until a lagging member has caught up", async () => {
    const { cluster, leader, write } = await withPolicy({ everyEntries: 5, keepEntries: 1 });
    const slow = cluster.member("3");
    cluster.cut(slow);
    for (let i = 0; i < 30; i++) await write(`${i}`);
    expect(leader.node.status().firstIndex).toBeLessThanOrEqual(5);

    cluster.heal();
    await cluster.tick(5);
    expect(slow.machine.restored).toEqual([]);
    expect(slow.node.appliedIndex).toBe(leader.node.appliedIndex);
    for (let i = 0; i < 6; i++) await write(`${i}`);

    expect(leader.node.status().firstIndex).toBeGreaterThan(30);
  });

  test("retains at most keepBytes for an unreachable member", async () => {
    const { cluster, leader, write } = await withPolicy({ everyEntries: 5, keepEntries: 0, keepBytes: 7200 });
    const away = cluster.member("3");
    cluster.cut(away);

    for (let i = 0; i < 50; i++) await write("x".repeat(100));

    const { firstIndex, lastIndex } = leader.node.status();
    expect(lastIndex - firstIndex).toBeLessThanOrEqual(25);
    cluster.heal();
    await cluster.tick(10);
    expect(away.machine.restored).toHaveLength(1);
    expect(away.node.appliedIndex).toBe(leader.node.appliedIndex);
  });

  test("counts per-entry overhead against keepBytes", async () => {
    const { cluster, leader, write } = await withPolicy({
      everyEntries: 5,
      keepEntries: 0,
      keepBytes: 7_000,
    });
    cluster.cut(cluster.member("3"));

    for (let i = 0; i < 100; i++) await write("x");

    const { firstIndex, lastIndex } = leader.node.status();
    expect(lastIndex - firstIndex).toBeLessThanOrEqual(35);
  });

  test.each([
    ["retains the entries after a snapshot that is being sent", 4000, 1, false],
    ["retains the entries after a delivered snapshot that is still being written", 4000, 1, true],
    ["sends a second snapshot if the entries after the first exceed keepBytes", 2500, 2, false],
  ])("%s", async (_, keepBytes, snapshotCount, isDelivered) => {
    const { cluster, leader, write } = await withPolicy({ everyEntries: 5, keepEntries: 0, keepBytes });
    const late = cluster.member("3");
    cluster.cut(late);
    for (let i = 0; i < 20; i++) await write("x".repeat(100));
    const step = late.node.step.bind(late.node);
    let isSent = false;
    late.node.step = (message) => {
      // Stall the write of the first snapshot.
      if (message.type === MessageType.Snap && !isSent) {
        isSent = true;
        late.disk.hold();
      }
      step(message);
    };
    cluster.heal();
    await cluster.tick(2);
    expect(leader.node.status().progress?.[late.id]?.state).toBe(ProgressState.Snapshot);
    if (isDelivered) leader.node.reportSnapshot(late.id, true);

    for (let i = 0; i < 6; i++) await write("y".repeat(100));
    late.disk.release();
    await cluster.tick(5);

    expect(leader.disk.snapshots.length).toBeGreaterThan(4);
    expect(late.machine.restored).toHaveLength(snapshotCount);
    expect(late.node.appliedIndex).toBe(leader.node.appliedIndex);
  });

  test("reports a failed snapshot to onError and retries later", async () => {
    let isBroken = true;
    const take = (): Promise<Uint8Array> =>
      isBroken ? Promise.reject(new RangeError("Invalid string length")) : Promise.resolve(bytes("state"));
    const { leader, errors, write } = await withPolicy({ everyEntries: 5 }, { take });
    for (let i = 0; i < 4; i++) await write(`${i}`);
    expect(errors).toEqual([new RangeError("Invalid string length")]);
    expect(leader.disk.snapshots).toHaveLength(0);
    isBroken = false;

    for (let i = 0; i < 5; i++) await write(`${i}`);

    expect(errors).toHaveLength(1);
    expect(leader.disk.snapshots).toHaveLength(1);
    expect(leader.fatal).toEqual([]);
  });

  test("takes one snapshot at a time, at the index where take was called", async () => {
    const written = Promise.withResolvers<Uint8Array>();
    let callCount = 0;
    const take = (): Promise<Uint8Array> => {
      callCount++;
      return written.promise;
    };
    const { leader, write } = await withPolicy({ everyEntries: 5, keepEntries: 0 }, { take });
    for (const data of ["a", "b", "c", "d", "e", "f", "g"]) await write(data);
    expect(leader.disk.snapshots).toHaveLength(0);
    expect(callCount).toBe(1);

    written.resolve(bytes("a"));
    await write("h");

    expect(leader.disk.snapshots[0]!.meta.index).toBe(5);
  });

  test.each(["bytes", "chunks"])(
    "captures a consistent state from an asynchronous take that returns %s",
    async (form) => {
      const machine = new LogMachine();
      const answered = Promise.withResolvers<void>();
      const count = (): Uint8Array => bytes(String(machine.values.length));
      const chunks = async function* (): AsyncGenerator<Uint8Array> {
        yield await Promise.resolve(count());
      };
      const take = (): ReturnType<SnapshotPolicy["take"]> =>
        answered.promise.then(() => (form === "bytes" ? count() : chunks()));
      const one = new Cluster(1, { machine, snapshots: { take, onError: () => {}, everyEntries: 5 } });
      onTestFinished(() => one.stop());
      const { node, disk } = await one.elect();
      const before = node.appliedIndex;
      for (let i = 0; i < 200; i++) node.submit(bytes("x"));
      await one.settle();

      answered.resolve();
      await one.settle();

      const { meta, data } = disk.snapshots[0]!;
      expect(Number(text(data))).toBe(meta.index - before);
      expect(machine.values).toHaveLength(200);
    },
  );

  test("captures a consistent state from a generator while more entries are applied", async () => {
    const machine = new LogMachine();
    const take = async function* (): AsyncGenerator<Uint8Array> {
      yield await Promise.resolve(bytes(String(machine.values.length)));
    };
    const errors: unknown[] = [];
    const onError = (error: unknown): unknown => errors.push(error);
    const one = new Cluster(1, { machine, snapshots: { take, onError, everyEntries: 5 } });
    onTestFinished(() => one.stop());
    const { node, disk } = await one.elect();
    const before = node.appliedIndex;

    for (let i = 0; i < 200; i++) node.submit(bytes("x"));
    await one.settle();

    const { meta, data } = disk.snapshots[0]!;
    expect(meta.index).toBeLessThan(node.appliedIndex);
    expect(Number(text(data))).toBe(meta.index - before);
    expect(errors).toEqual([]);
  });

  test.each([{ everyEntries: 0 }, { everyBytes: -1 }, { keepEntries: Number.NaN }])(
    "rejects the policy %o",
    (numbers) => {
      const start = (): unknown =>
        new Cluster(1, { snapshots: { take: () => bytes(""), onError: () => {}, ...numbers } });

      expect(start).toThrow(expect.objectContaining({ code: "E_CONFIG" }));
    },
  );
});
