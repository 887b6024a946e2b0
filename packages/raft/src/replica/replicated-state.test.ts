import { expect, test, vi } from "vitest";
import { parseNodeId } from "../codec/index.ts";
import { MemoryStable, systemClock } from "../node/index.ts";
import { runReplica, type Replica } from "./index.ts";
import { Ledger } from "../../test/support/ledger.ts";

const PATIENT = { timeoutMs: 25_000 };

function start(stable: MemoryStable, machine: Ledger): Replica<string, number> {
  const self = { id: "a", nodeId: parseNodeId("a"), address: "a" };
  const memory = stable.load();
  const isNew = memory.lastIndex() === 0;
  return runReplica({
    self,
    machine,
    memory,
    stable,
    ...(isNew ? { bootstrap: [self] } : {}),
    clock: systemClock,
    heartbeatMs: 1,
    random: () => Number(isNew),
    transport: { send() {} },
    onSnapshotError: (error) => expect.unreachable(String(error)),
  });
}

test("commands and reads wait for an asynchronous restore", async () => {
  const stable = new MemoryStable();
  const first = start(stable, new Ledger());
  await first.propose("in the snapshot", PATIENT);
  await first.node.takeSnapshot();
  await first.propose("after it", PATIENT);
  await first.stop();
  const gate = Promise.withResolvers<void>();
  const machine = new Ledger();
  const restore = machine.restore.bind(machine);
  const apply = vi.spyOn(machine, "apply");
  Object.assign(machine, { restore: (data: Uint8Array) => gate.promise.then(() => restore(data)) });

  await using second = start(stable, machine);
  const [early] = await Promise.allSettled([second.read({ timeoutMs: 100 })]);
  const earlyCount = apply.mock.calls.length;
  gate.resolve();
  await second.read(PATIENT);

  expect([early.status, earlyCount]).toEqual(["rejected", 0]);
  expect(machine.lines).toEqual(["in the snapshot", "after it"]);
});
