// Tests forceNewCluster from different cluster configurations.

import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { EMPTY_CONF_STATE, parseNodeId, RawNode, type ConfState } from "@kv/raft";
import { decodeConfChange, decodeConfChangeV2 } from "@kv/raft/codec";
import { expect, onTestFinished, test } from "vitest";
import { openStorage } from "./open-storage.ts";
import { forceNewCluster } from "./force-new-cluster.ts";

const [a, b, c, d] = [parseNodeId("a"), parseNodeId("b"), parseNodeId("c"), parseNodeId("d")];
const IDS = { nodeId: a, clusterId: parseNodeId("c1") };

test.each<[string, Partial<ConfState>]>([
  ["two voters and a learner", { voters: [a, b], learners: [c] }],
  [
    "a joint configuration",
    { voters: [a, b], votersOutgoing: [a, c, d], learnersNext: [d], autoLeave: true },
  ],
  ["a member that was a learner", { voters: [b, c], learners: [a] }],
  ["a single voter", { voters: [a] }],
])("leaves a single voter after a restart, starting from %s", async (_, confState) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-sole-"));
  onTestFinished(() => fs.rmSync(directory, { recursive: true }));
  const first = await openStorage(directory, IDS);
  const meta = { index: 5, term: 3, confState: { ...EMPTY_CONF_STATE, ...confState } };
  const hardState = { term: 4, vote: b, commit: 5 };
  const snapshot = { meta, data: Buffer.from("state") };
  const entries = [{ type: 0, term: 4, index: 6, data: Buffer.from("not agreed on") } as const];
  await first.stable.save({ hardState, entries, snapshot, mustSync: true });
  await first.stable.close();
  const storage = await openStorage(directory, IDS);
  await forceNewCluster(storage);
  await storage.stable.close();

  const { stable, memory } = await openStorage(directory, IDS);
  onTestFinished(() => stable.close());

  const { commit } = memory.initialState().hardState;
  const node = new RawNode({ id: a, storage: memory, random: () => 0 });
  while (node.hasReady()) {
    const ready = node.ready();
    if (ready.hardState !== null) memory.setHardState(ready.hardState);
    memory.append(ready.entries);
    for (const { type, data } of ready.committedEntries) {
      if (type === 1) node.applyConfChange(decodeConfChange(data!));
      if (type === 2) node.applyConfChange(decodeConfChangeV2(data ?? new Uint8Array()));
    }
    node.advance(ready);
  }
  expect(commit).toBe(memory.lastIndex());
  const [kept] = node.entries(6, 7);
  expect(Buffer.from(kept!.data!).toString()).toBe("not agreed on");
  expect(node.confState).toEqual({ ...EMPTY_CONF_STATE, voters: [a] });
});

test("rejects a state machine that is ahead of the log and writes nothing", async () => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-sole-"));
  onTestFinished(() => fs.rmSync(directory, { recursive: true }));
  const storage = await openStorage(directory, IDS);
  onTestFinished(() => storage.stable.close());

  await expect(forceNewCluster(storage, { applied: 1 })).rejects.toThrow("not ahead of the log");
  expect(storage.memory.lastIndex()).toBe(0);

  await forceNewCluster(storage, { applied: 0 });
  expect(storage.memory.lastIndex()).toBe(1);
});
