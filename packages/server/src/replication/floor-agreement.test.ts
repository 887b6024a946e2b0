import { MemoryStorage, MessageType, parseNodeId, Role, type NodeId } from "@kv/raft";
import { RaftNode } from "@kv/raft/node";
import { Store } from "@kv/store";
import { expect, test } from "vitest";
import { silentLogger } from "../http/testing/silent-logger.ts";
import { StoredState } from "../stored/stored-state.ts";
import { ManualClock } from "../testing/manual-clock.ts";
import { AGREEMENT_PATH, FloorAgreement } from "./floor-agreement.ts";

const voters = ["1", "2", "3"].map((id) => parseNodeId(id));
const confState = { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
const RESTORED_INDEX = 7;

async function restoredData(): Promise<Buffer> {
  const store = new Store({ now: () => 0n });
  store.set(AGREEMENT_PATH, { dir: false, value: `${RESTORED_INDEX}`, expiration: null, refresh: false });
  const chunks: Uint8Array[] = [];
  for await (const chunk of store.freeze(RESTORED_INDEX).encode({ pause: async () => {} }))
    chunks.push(chunk);
  return Buffer.concat(chunks);
}

test.for(Array.from({ length: 40 }, (_, i) => i + 1))(
  "members reach one floor despite partitions and stalls (seed %i)",
  async (seed) => {
    let last = seed * 7_919;
    const random = (n: number): number => (last = (last * 48_271) % 2_147_483_647) % n;
    const snapshot = { meta: { index: 40, term: 3, confState }, data: await restoredData() };
    const clock = new ManualClock();
    const errors: unknown[] = [];
    const onFatal = (error: unknown): void => void errors.push(error);
    const nodes = new Map<NodeId, RaftNode>();
    let isolated: NodeId | undefined;
    const members = voters.map((id) => {
      const state = new StoredState(() => 0n);
      state.restore(snapshot);
      const memory = new MemoryStorage();
      memory.applySnapshot(snapshot);
      memory.setHardState({ ...memory.initialState().hardState, term: 3, commit: 40 });
      const node: RaftNode = new RaftNode({
        raft: { id, random, applied: 40 },
        memory,
        stable: { save: async () => {}, saveSnapshot: async () => {}, close: async () => {} },
        transport: {
          send(messages) {
            for (const message of messages) {
              clock.after(random(150), () => {
                const isDelivered = isolated !== id && isolated !== message.to;
                if (isDelivered) nodes.get(message.to)?.step(message);
                if (message.type === MessageType.Snap) node.reportSnapshot(message.to, isDelivered);
              });
            }
          },
        },
        machine: {
          apply: (entries) => entries.map((entry) => state.apply(entry)),
          applyConfChange: (change) => change,
          restore: (one) => state.restore(one),
        },
        clock,
        tickMs: 100,
        onFatal,
      });
      nodes.set(id, node);
      const { store } = state;
      return {
        store,
        node,
        agreement: new FloorAgreement({ id, store, node: () => node, clock, logger: silentLogger, onFatal }),
      };
    });

    const writableIndexes = new Set<number>();
    for (let step = 0; step < 400; step++) {
      const isFaulty = step < 200;
      if (!isFaulty) isolated = undefined;
      else if (random(12) === 0) isolated = voters[random(4)];
      clock.advance(100);
      await new Promise(setImmediate);
      for (const { store, agreement } of members) {
        if (!isFaulty || random(seed) === 0) agreement.tick();
        if (!agreement.isPending) writableIndexes.add(store.index);
      }
    }

    expect(errors).toStrictEqual([]);
    const [floor] = writableIndexes;
    expect(floor).toBeGreaterThan(1e14);
    expect([...writableIndexes, ...members.map(({ store }) => store.index)]).toStrictEqual([
      floor,
      floor,
      floor,
      floor,
    ]);
    const statuses = members.map(({ node }) => node.status());
    expect(statuses.filter(({ role }) => role === Role.Leader)).toHaveLength(1);
    expect(new Set(statuses.map(({ commit }) => commit)).size).toBe(1);
  },
);
