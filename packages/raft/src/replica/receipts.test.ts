// Restarts a persistent state machine whose data is behind, at or ahead of the snapshot and the raft log.

import { expect, test, vi } from "vitest";
import { id } from "../../test/support/cluster.ts";
import { DiskLedger, type LedgerDisk } from "../../test/support/disk-ledger.ts";
import { TestCluster } from "../testing/index.ts";
import { collect } from "../testing/machine-state.ts";
import { ConfChangeType, EMPTY_CONF_STATE, EntryType, type Entry, type Snapshot } from "../types.ts";
import { encodeCommand, encodeFormat, encodeRelease, encodeSession } from "./format.ts";
import { memberContext } from "./membership.ts";
import { ReplicatedState } from "./replicated-state.ts";

const SELF = { id: "a", nodeId: id("a"), address: "a" };

/** Returns a raft log whose commands start at index 4. Each is its own request ID. */
function logOf(lines: readonly string[], { term = 1, nonce = 7 } = {}): Entry[] {
  const commands = lines.map((line, sequence) => {
    const commandId = { nodeId: SELF.nodeId, epoch: 1, sequence, firstPending: 0, requestId: line };
    return encodeCommand(commandId, JSON.stringify(line), 0);
  });
  const all = [encodeRelease(0), encodeSession(SELF, 1, nonce), encodeFormat(0), ...commands];
  return all.map((data, i) => ({ type: EntryType.Normal, term, index: i + 1, data }));
}

const LOG = logOf(["v", "bad", "w", "v", "x"]);

/** Starts a process run, which restores the snapshot as the driver does. */
async function start(disk: LedgerDisk, snapshot: Snapshot | null = null, nodeId = SELF.nodeId) {
  const machine = new DiskLedger(disk);
  const outcomes: string[] = [];
  const state = new ReplicatedState(
    machine,
    { onError() {}, onChange() {}, onOutcome: (_, outcome) => void outcomes.push(outcome) },
    { nodeId, snapshotIndex: () => snapshot?.meta.index ?? 0 },
  );
  const context = memberContext(SELF);
  state.applyConfChange({ id: SELF.nodeId, type: ConfChangeType.AddNode, nodeId: SELF.nodeId, context });
  if (snapshot !== null) await state.restore(snapshot);
  return { machine, state, outcomes };
}

async function snapshotAt(index: number, disk: LedgerDisk = []): Promise<Snapshot> {
  const { state } = await start(disk);
  state.apply(LOG.slice(0, index));
  return { meta: { index, term: 1, confState: EMPTY_CONF_STATE }, data: await collect(state.snapshot()) };
}

test("has the same state, outcomes and request IDs for every snapshot index and machine index", async () => {
  const reference = await start([]);
  reference.state.apply(LOG);
  for (let snapshotIndex = 0; snapshotIndex <= LOG.length; snapshotIndex++) {
    for (let machineIndex = 0; machineIndex <= LOG.length; machineIndex++) {
      const disk: LedgerDisk = [];
      if (machineIndex > 0) await snapshotAt(machineIndex, disk);
      const { machine, state } = await start(
        disk,
        snapshotIndex > 0 ? await snapshotAt(snapshotIndex) : null,
      );

      if (snapshotIndex < LOG.length) state.apply(LOG.slice(snapshotIndex));

      const lacking = [4, 5, 6, 8].filter((index) => index > Math.max(snapshotIndex, machineIndex));
      expect(machine).toMatchObject({
        lines: ["v", "w", "x"],
        applyCount: lacking.length,
        restoreCount: Number(machineIndex < snapshotIndex),
      });
      expect(state.sessions.requests).toEqual(reference.state.sessions.requests);
      expect(state.sessions.byMember).toEqual(reference.state.sessions.byMember);
    }
  }
});

test("allows no read or snapshot while the machine is ahead of the entries that have arrived", async () => {
  const disk: LedgerDisk = [];
  await snapshotAt(6, disk);
  const { state } = await start(disk);

  state.apply(LOG.slice(0, 5));
  expect(state.isRestoring).toBe(true);
  expect(() => state.snapshot()).toThrow(expect.objectContaining({ code: "E_BUSY" }));
  state.apply(LOG.slice(5, 6));
  expect(state.isRestoring).toBe(false);
});

test("restores a snapshot from the leader even if the machine is ahead of it", async () => {
  const disk: LedgerDisk = [];
  await snapshotAt(8, disk);
  const { machine, state } = await start(disk, await snapshotAt(4));

  await state.restore(await snapshotAt(5));
  state.apply(LOG.slice(5));

  expect(machine).toMatchObject({ lines: ["v", "w", "x"], applyCount: 2, restoreCount: 1 });
});

test("restores another member's data once, and again if the process crashes before it has marked it", async () => {
  const disk: LedgerDisk = [];
  const snapshot = await snapshotAt(6, disk);
  const restoreCount = async (): Promise<number> =>
    (await start(disk, snapshot, id("b"))).machine.restoreCount;

  expect([await restoreCount(), await restoreCount()]).toEqual([1, 0]);
  disk.pop();
  expect(await restoreCount()).toBe(1);
  await expect(start(disk)).rejects.toThrow("does not match entry 1");
});

test("restores an older snapshot if the receipts after it are deleted", async () => {
  const disk: LedgerDisk = [];
  const { state } = await start(disk, await snapshotAt(6));
  state.apply(LOG.slice(6));

  expect((await start(disk, await snapshotAt(4))).machine).toMatchObject({ lines: ["v"], restoreCount: 1 });
});

test.for([
  ["command", logOf(["v", "other"]), 5],
  ["session", logOf(["v"], { nonce: 8 }), 2],
  ["term", logOf(["v"], { term: 2 }), 1],
] as const)("fails if the machine has applied a raft log with another %s", async ([, log, index]) => {
  const disk: LedgerDisk = [];
  await snapshotAt(6, disk);
  const { state } = await start(disk);

  expect(() => state.apply(log)).toThrow(`does not match entry ${index} `);
});

test("uses one transaction for entries that commit together, and reports no outcome if it fails", async () => {
  const { machine, state, outcomes } = await start([]);
  state.apply(LOG.slice(0, 6));
  expect([machine.disk.length, outcomes.length]).toEqual([1, 3]);
  vi.spyOn(machine.disk, "push").mockImplementation(() => expect.unreachable("disk full"));

  expect(() => state.apply(LOG.slice(6))).toThrow("disk full");
  expect(outcomes).toHaveLength(3);
});

test("rejects a machine that lacks a method, or whose transaction skips the commands", async () => {
  const partial = Object.assign(new DiskLedger([]), { appliedIndex: undefined });
  const { machine, state } = await start([]);
  machine.transaction = () => {};

  expect(() => new TestCluster({ machine: () => partial })).toThrow("needs the method appliedIndex");
  expect(() => state.apply(LOG)).toThrow("call its argument once");
});

test("a restarted cluster applies nothing again, answers retries, and deletes old receipts", async () => {
  const disks: Record<string, LedgerDisk> = {};
  const cluster = new TestCluster({ machine: (name) => new DiskLedger((disks[name] ??= [])) });
  const propose = (i: number): Promise<unknown> =>
    cluster
      .propose("2", `${i % 3 === 0 ? "bad" : "line"} ${i}`, { requestId: `r${i}` })
      .catch((error) => error);
  const results = [];
  for (let i = 0; i < 37; i++) results.push(await propose(i));
  await cluster.run(500);

  for (const member of cluster.ids) cluster.restart(member);

  for (const member of cluster.ids) expect(disks[member]!.at(-1)!.receipts.length).toBeLessThanOrEqual(11);
  for (const [i, result] of [...results.entries()].toReversed())
    expect(await propose(i)).toStrictEqual(result);
  for (const member of cluster.ids)
    expect(cluster.machine(member)).toMatchObject({ applyCount: 0, restoreCount: 0 });
});
