// Replays the saves of raft's simulator on real storage. The simulator's own disk accepts input that a WAL
// might reject or fail to read back.

import { EntryType } from "@kv/raft";
import type { Entry, MemoryStorage, Snapshot } from "@kv/raft";
import type { NodeOptions, SaveBatch } from "@kv/raft/node";
import { SIM_PROFILES, simulate } from "@kv/raft/sim";
import { expect, test } from "vitest";
import { createLog, reopen } from "./support/log.ts";
import { SimulatedDisk } from "./support/simulated-disk.ts";
import { Snapshotter } from "../src/snap/snapshotter.ts";
import { DiskStorage } from "../src/storage/disk-storage.ts";

const FIRST_SEED = 100 * Number(process.env["KV_SEED"] ?? 0);
const SEED_COUNT = 100;

type Call = { readonly batch: SaveBatch } | { readonly own: Snapshot };

/** Returns a member's initial state as one batch. */
function batchOf(memory: MemoryStorage): SaveBatch {
  const snapshot = memory.snapshot();
  const [from, to] = [snapshot.meta.index + 1, memory.lastIndex() + 1];
  return {
    snapshot: snapshot.meta.index > 0 ? snapshot : null,
    entries: from < to ? (memory.entries(from, to, Number.POSITIVE_INFINITY) as readonly Entry[]) : [],
    hardState: memory.initialState().hardState,
    mustSync: true,
  };
}

/** Returns the storage calls made by each process run of each member. */
async function processRunsOf(seed: number): Promise<readonly (readonly Call[])[]> {
  const runs: Call[][] = [];
  const wrap = (parts: NodeOptions): NodeOptions => {
    const calls: Call[] = [{ batch: batchOf(parts.memory) }];
    runs.push(calls);
    return {
      ...parts,
      stable: {
        save(batch) {
          calls.push({ batch: { ...batch, entries: [...batch.entries] } });
          return parts.stable.save(batch);
        },
        saveSnapshot(own) {
          calls.push({ own });
          return parts.stable.saveSnapshot(own);
        },
        close: () => parts.stable.close(),
      },
    };
  };
  await simulate({ seed, profile: SIM_PROFILES[seed % SIM_PROFILES.length]!, wrap });
  return runs;
}

/** Returns the entries expected after the newest snapshot once these calls have run. */
function logAfter(calls: readonly Call[]): readonly Entry[] {
  let log: readonly Entry[] = [];
  for (const call of calls) {
    if ("own" in call) log = log.filter(({ index }) => index > call.own.meta.index);
    else {
      const { snapshot, entries } = call.batch;
      const kept = snapshot === null ? log : [];
      log = [
        ...kept.filter(({ index }) => index < (entries[0]?.index ?? Number.POSITIVE_INFINITY)),
        ...entries,
      ];
    }
  }
  return log;
}

async function logAfterRestart(calls: readonly Call[]): Promise<readonly Entry[]> {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk, { segmentSizeBytes: 2_000 });
  const snapshotter = new Snapshotter("/snap", { fileSystem: disk });
  const kept = { maxSnapshots: 1, maxSegments: 1 };
  const stable = new DiskStorage({ wal, snapshotter, lock: null, kept, logger: null });
  for (const call of calls) await ("own" in call ? stable.saveSnapshot(call.own) : stable.save(call.batch));
  await stable.close();
  return (await reopen(disk, (await snapshotter.load())?.meta)).entries;
}

const textOf = ({ index, term, type, data }: Entry): string =>
  `${index} ${term} ${type} ${data?.join() ?? ""}`;

test("restores the log of every simulated member", { timeout: 300_000 }, async () => {
  let jointCount = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEED_COUNT; seed++) {
    for (const calls of await processRunsOf(seed)) {
      const expected = logAfter(calls);
      const found = await logAfterRestart(calls).catch((cause: unknown) => {
        throw new Error(`seed ${seed}`, { cause });
      });

      expect(found.map(textOf), `seed ${seed}`).toEqual(expected.map(textOf));
      jointCount += expected.filter(
        ({ type, data }) => type === EntryType.ConfChangeV2 && data === null,
      ).length;
    }
  }
  expect(jointCount).toBeGreaterThan(0);
});
