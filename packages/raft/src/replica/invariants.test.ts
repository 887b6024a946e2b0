// Checks rules of a replica that hold for every input or order of events.

import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { id } from "../../test/support/cluster.ts";
import { DiskLedger } from "../../test/support/disk-ledger.ts";
import { Ledger } from "../../test/support/ledger.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { Message, MessageType } from "../message.ts";
import { MemoryStable, systemClock } from "../node/index.ts";
import { TestCluster } from "../testing/index.ts";
import { collect } from "../testing/machine-state.ts";
import { EMPTY_CONF_STATE, EntryType, NONE } from "../types.ts";
import { isUpgradeDue } from "./format-upgrade.ts";
import { encodeCommand, encodeFormat, encodeSnapshot } from "./format.ts";
import { runReplica, type ReplicaDriver, type ReplicaOptions } from "./index.ts";
import { Membership } from "./membership.ts";
import { Receipts } from "./receipts.ts";
import { ReplicatedState } from "./replicated-state.ts";
import { Sessions } from "./sessions.ts";

const FOREVER = { timeoutMs: Number.POSITIVE_INFINITY };
const memberOf = (name: string) => ({ id: name, nodeId: id(name), address: name, isLearner: false });
const [A, B] = [memberOf("a"), memberOf("b")];

/** Starts member a of two. Its timers never fire during a test, and b does not run. */
function startWithoutPeer(options: Partial<ReplicaOptions<string, number>>): ReplicaDriver<string, number> {
  const replica = runReplica({
    self: A,
    bootstrap: [A, B],
    machine: new Ledger(),
    memory: new MemoryStorage(),
    stable: new MemoryStable(),
    transport: { send() {} },
    clock: systemClock,
    random: () => 0,
    heartbeatMs: 3_600_000,
    onSnapshotError: (error) => expect.unreachable(String(error)),
    ...options,
  });
  onTestFinished(() => replica.stop());
  return replica;
}

test("the time is the latest in any entry, however commands and repeated format entries interleave", async () => {
  const property = fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(1_000))), (steps) => {
    const state = new ReplicatedState(
      new Ledger(),
      { onError() {}, onChange() {}, onOutcome() {} },
      { nodeId: NONE, snapshotIndex: () => 0 },
    );
    state.sessions.open(A.nodeId, 1, 7);
    let latestMs = 0;
    for (const [sequence, [isFormat, timeMs]] of steps.entries()) {
      const commandId = { nodeId: A.nodeId, epoch: 1, sequence, firstPending: 0, requestId: null };
      const data = isFormat ? encodeFormat(timeMs) : encodeCommand(commandId, '"line"', timeMs);
      state.apply([{ type: EntryType.Normal, term: 1, index: sequence + 1, data }]);
      latestMs = Math.max(latestMs, timeMs);
      expect(state.sessions.timeMs).toBe(latestMs);
    }
  });
  await fc.assert(property);
});

test("the format switches exactly if it stops no member that has run, and leaves a quorum of upgraded voters", async () => {
  const anyMember = fc.record({ isLearner: fc.boolean(), format: fc.constantFrom(null, 1, 3) });
  const property = fc.property(fc.array(anyMember, { minLength: 1, maxLength: 5 }), (states) => {
    const members = states.map((state, i) => ({ ...memberOf(`${i + 1}`), ...state }));
    const sessions = new Sessions();
    for (const { nodeId, format } of members) if (format !== null) sessions.open(nodeId, 1, 7, format);
    const voters = members.filter(({ isLearner }) => !isLearner);
    const upgradedCount = voters.filter(({ format }) => format === 3).length;

    expect(isUpgradeDue({ membership: new Membership(members, []), sessions })).toBe(
      members.every(({ format }) => format !== 1) && upgradedCount > voters.length - upgradedCount,
    );
  });
  await fc.assert(property, { numRuns: 1_000 });
});

test("a receipt's keepFrom covers itself and every entry after the snapshot", async () => {
  const property = fc.property(fc.integer({ min: 1, max: 9 }), fc.nat(9), (index, snapshotIndex) => {
    const machine = new DiskLedger([]);

    new Receipts(machine, { nodeId: A.nodeId, snapshotIndex: () => snapshotIndex }).restored(index);

    expect(machine.receipts[0]!.keepFrom).toBeLessThanOrEqual(index);
    expect(machine.receipts[0]!.keepFrom).toBeLessThanOrEqual(snapshotIndex + 1);
  });
  await fc.assert(property);
});

test("a caller may overwrite its bytes after propose, whether they are sent immediately, later or again", async () => {
  const echo = {
    apply: (bytes: Uint8Array) => [...bytes],
    snapshot: () => new Uint8Array(),
    restore() {},
  };
  const cluster = new TestCluster({ machine: () => ({ ...echo }) });

  // The first command precedes the election, and the others follow a leader's crash.
  for (const delayMs of [0, 0, 100, 1_000, 3_000]) {
    const { leader } = cluster;
    if (leader !== null) cluster.restart(leader);
    await cluster.run(delayMs);
    const results = cluster.ids.map((member) => {
      const bytes = Uint8Array.of(1, 2, 3);
      const result = cluster.replica(member).propose(bytes, FOREVER);
      bytes.fill(0);
      return result;
    });

    for (const result of await cluster.wait(Promise.all(results))) expect(result).toEqual([1, 2, 3]);
  }
});

test("a member that fails or is removed stops without waiting for its pending commands", async () => {
  const failure = new AbortController();
  const replicas = [startWithoutPeer({ failure: failure.signal }), startWithoutPeer({})] as const;
  const results = Promise.allSettled(replicas.map((replica) => replica.propose("line", FOREVER)));

  failure.abort(new Error("disk"));
  replicas[1].reportRemoved();

  expect(await Promise.allSettled(replicas.map(({ stopped }) => stopped))).toMatchObject([
    { reason: { code: "E_FATAL" } },
    { value: "removed" },
  ]);
  expect(await results).toMatchObject([{ status: "rejected" }, { status: "rejected" }]);
});

test("a read that the leader confirms during a restore waits for the restored state", async () => {
  const [started, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const machine = new Ledger();
  const restore = machine.restore.bind(machine);
  Object.assign(machine, {
    async restore(data: Uint8Array) {
      started.resolve();
      await gate.promise;
      restore(data);
    },
  });
  const source = new Ledger();
  source.apply("restored");
  const tables = { membership: new Membership([A, B], []), sessions: new Sessions() };
  const data = await collect(encodeSnapshot(tables, source.snapshot()));
  const meta = { index: 9, term: 2, confState: { ...EMPTY_CONF_STATE, voters: [A.nodeId, B.nodeId] } };
  const fromLeader = (type: MessageType, fields: Partial<Message> = {}): void =>
    replica.step(Object.assign(new Message(type, A.nodeId), { from: B.nodeId, term: 2 }, fields));
  let requestCount = 0;
  // The snapshot overtakes the response to the first request. The restore lasts until the member asks again.
  const respond = async ({ entries }: Message): Promise<void> => {
    const isFirst = ++requestCount === 1;
    if (isFirst) fromLeader(MessageType.Snap, { snapshot: { meta, data } });
    else gate.resolve();
    await started.promise;
    fromLeader(MessageType.ReadIndexResp, { entries, index: isFirst ? 2 : 9 });
  };
  const send = (messages: readonly Message[]): void => {
    for (const message of messages)
      if (message.type === MessageType.ReadIndex) systemClock.defer(() => void respond(message));
  };
  const replica = startWithoutPeer({ machine, transport: { send } });
  onTestFinished(() => gate.resolve());
  fromLeader(MessageType.Heartbeat);

  await replica.read(FOREVER);

  expect(machine.lines).toEqual(["restored"]);
});
