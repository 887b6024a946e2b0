// Tests that a node stays responsive and consistent with a slow state machine.

import { expect, onTestFinished, test } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { ConfChangeType, type ConfChange, type ConfState, type Entry, type Snapshot } from "../types.ts";
import { bytes, Cluster, LogMachine, text, TICK_MS, type Member } from "../../test/support/node-cluster.ts";
import type { AsyncStateMachine } from "./interfaces.ts";

/** A state machine whose calls complete when the test releases them. */
class HeldMachine implements AsyncStateMachine {
  readonly log = new LogMachine();
  readonly calls: (() => void)[] = [];
  isHeld = true;

  apply(entries: readonly Entry[]): Promise<readonly unknown[]> {
    return this.#later(() => this.log.apply(entries));
  }
  applyConfChange(change: ConfChange): ConfChange {
    return this.log.applyConfChange(change);
  }
  restore(snapshot: Snapshot): Promise<void> {
    return this.#later(() => this.log.restore(snapshot));
  }
  release(): void {
    this.isHeld = false;
    for (const call of this.calls.splice(0)) call();
  }
  #later<Result>(work: () => Result): Promise<Result> {
    return new Promise((resolve) => {
      if (this.isHeld) this.calls.push(() => resolve(work()));
      else resolve(work());
    });
  }
}

function clusterOf(size: number, machineOf: () => AsyncStateMachine): Cluster {
  const cluster = new Cluster(size);
  for (const { id, disk } of cluster.members.values()) {
    cluster.start(id, disk, {
      machine: machineOf(),
      bootstrap: cluster.ids.map((member) => ({ id: member })),
    });
  }
  onTestFinished(() => cluster.stop());
  return cluster;
}

async function electWithHeld(): Promise<{ cluster: Cluster; leader: Member; machines: HeldMachine[] }> {
  const machines: HeldMachine[] = [];
  const cluster = clusterOf(3, () => {
    const machine = new HeldMachine();
    machine.isHeld = false;
    machines.push(machine);
    return machine;
  });
  const leader = await cluster.elect();
  return { cluster, leader, machines };
}

test("the leader keeps leading and committing while the state machine is blocked", async () => {
  const { cluster, leader, machines } = await electWithHeld();
  const { term } = leader.node;
  for (const machine of machines) machine.isHeld = true;
  const first = leader.node.propose(bytes("a"), { timeoutMs: 100 * TICK_MS });
  await cluster.settle();
  const applied = leader.node.appliedIndex;
  const second = leader.node.propose(bytes("b"), { timeoutMs: 100 * TICK_MS });
  const read = leader.node.read({ timeoutMs: 100 * TICK_MS });

  await cluster.tick(50);

  expect(leader.node.term).toBe(term);
  expect(leader.node.leader).toBe(leader.id);
  expect(leader.node.status().commit).toBe(applied + 2);
  expect(leader.node.appliedIndex).toBe(applied);
  await expect(
    leader.node.createSnapshot({
      index: applied,
      confState: leader.node.appliedConfState,
      data: bytes(""),
      keepEntries: 0,
    }),
  ).rejects.toMatchObject({ code: "E_BUSY" });

  for (const machine of machines) machine.release();
  await cluster.settle();
  expect(await first).toEqual({ index: applied + 1, result: "applied a" });
  expect(await second).toEqual({ index: applied + 2, result: "applied b" });
  expect(await read).toBeGreaterThanOrEqual(applied);
  expect(machines[0]!.log.values).toEqual(["a", "b"]);
});

test("a snapshot from the leader waits until earlier entries are applied", async () => {
  const { cluster, leader, machines } = await electWithHeld();
  const late = cluster.member("3");
  const machine = machines[2]!;
  machine.isHeld = true;
  leader.node.submit(bytes("a"));
  await cluster.settle();
  await cluster.tick(1);
  cluster.cut(late);
  leader.node.submit(bytes("b"));
  await cluster.settle();
  const { appliedIndex: index, appliedConfState: confState } = leader.node;
  await leader.node.createSnapshot({ index, confState, data: bytes("a, b"), keepEntries: 0 });
  cluster.heal();
  await cluster.tick(5);

  expect(late.sent.length).toBeGreaterThan(0);
  expect(machine.log.restored).toEqual([]);
  machine.release();
  await cluster.tick(5);

  expect(machine.log.restored.map(({ data }) => text(data))).toEqual(["a, b"]);
  expect(late.node.appliedIndex).toBe(leader.node.appliedIndex);
  expect(late.fatal).toEqual([]);
});

test("reads wait for a slow restore at startup", async () => {
  const cluster = new Cluster(1);
  onTestFinished(() => cluster.stop());
  const { node, disk, id } = await cluster.elect();
  const { appliedIndex: index, appliedConfState: confState } = node;
  await node.createSnapshot({ index, confState, data: bytes("state"), keepEntries: 0 });
  await node.stop();
  const machine = new HeldMachine();
  const again = cluster.start(id, disk, { machine });
  await cluster.tick(30);
  let isRead = false;
  const read = again.node.read({ timeoutMs: 100 * TICK_MS }).then(() => (isRead = true));
  await cluster.tick(5);

  expect(again.node.appliedIndex).toBe(0);
  expect(isRead).toBe(false);
  machine.release();
  await cluster.tick(5);

  await read;
  expect(machine.log.restored.map(({ data }) => text(data))).toEqual(["state"]);
  expect(again.node.appliedIndex).toBeGreaterThan(index);
});

test("a rejection from an asynchronous state machine is fatal", async () => {
  const log = new LogMachine();
  const cluster = clusterOf(1, () => ({
    apply: () => Promise.reject(new Error("no table")),
    applyConfChange: (change) => log.applyConfChange(change),
    restore: () => undefined,
  }));
  const member = cluster.member("1");
  await cluster.settle();

  expect(member.fatal).toMatchObject([{ code: "E_FATAL", cause: new Error("no table") }]);
});

test("stop waits for the state machine", async () => {
  const { cluster, leader, machines } = await electWithHeld();
  machines[0]!.isHeld = true;
  const proposed = leader.node.propose(bytes("a"), { timeoutMs: 100 * TICK_MS });
  await cluster.settle();
  let isStopped = false;
  const stopped = leader.node.stop().then(() => (isStopped = true));
  await cluster.settle();
  expect(isStopped).toBe(false);

  machines[0]!.release();
  await stopped;

  expect(await proposed).toMatchObject({ result: "applied a" });
});

/** Elects a leader whose synchronous `apply` takes `costMs(count)`, and records its batch sizes. */
async function electWithCost(costMs: (count: number) => number) {
  const cluster = new Cluster(3);
  onTestFinished(() => cluster.stop());
  const { id, disk } = cluster.member("1");
  const sizes: number[] = [];
  const log = new LogMachine();
  const machine: AsyncStateMachine = {
    apply: (entries) => {
      sizes.push(entries.length);
      cluster.clock.time += costMs(entries.length);
      return log.apply(entries);
    },
    applyConfChange: (change) => log.applyConfChange(change),
    restore: (snapshot) => log.restore(snapshot),
  };
  const bootstrap = cluster.ids.map((member) => ({ id: member }));
  const leader = cluster.start(id, disk, { machine, bootstrap });
  await cluster.elect();
  return { cluster, leader, log, sizes };
}

test("a slow synchronous state machine gets small batches so that heartbeats continue", async () => {
  const { cluster, leader, log, sizes } = await electWithCost((count) => count * (TICK_MS / 10));
  const { term } = leader.node;
  const before = log.entries.length;
  for (let i = 0; i < 300; i++) leader.node.submit(bytes(`${i}`));

  await cluster.tick(100);

  expect(leader.node.term).toBe(term);
  expect(log.entries.length).toBe(before + 300);
  expect(log.values).toEqual(Array.from({ length: 300 }, (_, i) => `${i}`));
  expect(Math.max(...sizes.slice(-20))).toBeLessThanOrEqual(3);
});

test("merges entries committed during a call into the next call", async () => {
  const { cluster, leader, machines } = await electWithHeld();
  const machine = machines[0]!;
  machine.isHeld = true;
  for (const value of ["a", "b", "c", "d"]) {
    leader.node.submit(bytes(value));
    await cluster.settle();
  }
  machine.calls.shift()?.();
  await cluster.settle();
  machine.calls.shift()?.();
  await cluster.settle();
  const { values } = machine.log;
  const { appliedIndex } = leader.node;
  machine.release();
  await cluster.settle();

  expect(values).toEqual(["a", "b", "c", "d"]);
  expect(appliedIndex).toBe(leader.node.status().commit);
});

test.for([
  { name: "little", usualMs: TICK_MS / 10 },
  { name: "most", usualMs: TICK_MS / 5 },
])(
  "batch size recovers after a slow call when each call takes $name of the time budget",
  async ({ usualMs }) => {
    let callMs = TICK_MS; // one slow fsync
    const { cluster, leader, log, sizes } = await electWithCost(() => callMs);
    callMs = usualMs; // a fixed cost per transaction
    sizes.length = 0;
    for (let i = 0; i < 300; i++) leader.node.submit(bytes(`${i}`));

    await cluster.tick(100);

    expect(log.values).toEqual(Array.from({ length: 300 }, (_, i) => `${i}`));
    expect(sizes.length).toBeLessThan(30);
  },
);

test("a state machine with a high fixed cost per call gets large batches", async () => {
  const { cluster, log, leader, sizes } = await electWithCost(() => TICK_MS / 2);
  for (let i = 0; i < 300; i++) leader.node.submit(bytes(`${i}`));
  await cluster.tick(100);
  sizes.length = 0;
  for (let i = 300; i < 600; i++) leader.node.submit(bytes(`${i}`));

  await cluster.tick(100);

  expect(log.values).toEqual(Array.from({ length: 600 }, (_, i) => `${i}`));
  expect(sizes.length).toBeLessThan(30);
});

/** Starts a single-member leader that is blocked in `storeMembership` until `finish` is called. */
async function storingLeader(): Promise<{
  cluster: Cluster;
  leader: Member;
  happened: string[];
  finish: () => void;
}> {
  const happened: string[] = [];
  const stored = Promise.withResolvers<void>();
  const machine: AsyncStateMachine = Object.assign(new LogMachine(), {
    async storeMembership({ learners }: ConfState, index: number): Promise<void> {
      if (learners.length === 0) return;
      await stored.promise;
      happened.push(`stored ${learners.join()} at ${index}`);
    },
  });
  const take = (): Uint8Array => (happened.push("snapshot"), bytes("state"));
  const cluster = new Cluster(1, { machine, snapshots: { everyEntries: 3, take, onError: () => {} } });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.elect();
  leader.node.on("membership", () => happened.push("event"));
  const change = { type: ConfChangeType.AddLearner, nodeId: parseNodeId("2"), context: null };
  void leader.node.changeMembership(change).then(() => happened.push("answered"));
  await cluster.tick(3);
  return { cluster, leader, happened, finish: stored.resolve };
}

test("storeMembership blocks applying, responses and snapshots until it resolves", async () => {
  const { cluster, leader, happened, finish } = await storingLeader();
  void leader.node.propose(bytes("a")).then(() => happened.push("next"));
  await cluster.tick(3);
  expect([happened, leader.node.appliedIndex]).toEqual([[], 2]);

  finish();
  await cluster.tick(3);

  expect(happened).toEqual(["stored 2 at 3", "event", "snapshot", "answered", "next"]);
});

test("stop waits for a storeMembership call that follows a slow apply", async () => {
  const stored = Promise.withResolvers<void>();
  const machine = Object.assign(new HeldMachine(), { storeMembership: () => stored.promise });
  const cluster = new Cluster(1, { machine });
  await cluster.tick(3);
  let isStopped = false;
  const stopped = cluster.stop().then(() => (isStopped = true));
  await cluster.settle();

  machine.release();
  await cluster.settle();
  expect(isStopped).toBe(false);

  stored.resolve();
  await stopped;
});

test.each([true, false])(
  "if mayBlock is %s, the leader applies in a later iteration than it sends",
  async (mayBlock) => {
    const cluster = clusterOf(3, () => Object.assign(new LogMachine(), { mayBlock: () => mayBlock }));
    const { node } = await cluster.elect();
    const proposals = ["a", "b", "c"].map((value) => node.propose(bytes(value)));
    const commit = node.status().commit + proposals.length;

    let appliedAtCommit = 0;
    for (let round = 0; round < 20 && appliedAtCommit === 0; round++) {
      cluster.clock.runDeferred();
      await new Promise((resolve) => setImmediate(resolve));
      if (node.status().commit === commit) appliedAtCommit = node.appliedIndex;
    }

    expect(appliedAtCommit).toBe(mayBlock ? commit - proposals.length : commit);
    await cluster.settle();
    await Promise.all(proposals);
    expect(node.appliedIndex).toBe(commit);
  },
);
