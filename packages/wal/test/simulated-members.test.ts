// What the members of raft's simulator save, on this package's storage: theirs is a disk of the simulator's own, which takes
// what a log might refuse or not read again.

import { EntryType } from "@kv/raft";
import type { Entry, MemoryStorage, Snapshot } from "@kv/raft";
import type { NodeOptions, SaveBatch } from "@kv/raft/node";
import { SIM_PROFILES, simulate } from "@kv/raft/sim";
import { expect, test } from "vitest";
import { createLog, reopen } from "../log.test.support.ts";
import { SimulatedDisk } from "../simulated-disk.test.support.ts";
import { Snapshotter } from "../snap/snapshotter.ts";
import { DiskStorage } from "./disk-storage.ts";

const FIRST_SEED = 100 * Number(process.env["KV_SEED"] ?? 0);
const SEED_COUNT = 100;

type Call = { readonly batch: SaveBatch } | { readonly own: Snapshot };

/** What a member starts with, as one save. */
function batchOf(memory: MemoryStorage): SaveBatch {
  const snapshot = memory.snapshot();
  const [from, to] = [snapshot.meta.index + 1, memory.lastIndex() + 1];
  return {
    snapshot: snapshot.meta.index > 0 ? snapshot : null,
    entries: from < to ? (memory.entries(from, to, Number.POSITIVE_INFINITY) as readonly Entry[]) : [],
    hardState: memory.initialState().hardState,
    mustSync: true,
    isLone: false,
  };
}

/** What each process of each member has asked of its disk. */
async function livesOf(seed: number): Promise<readonly (readonly Call[])[]> {
  const lives: Call[][] = [];
  const wrap = (parts: NodeOptions): NodeOptions => {
    const calls: Call[] = [{ batch: batchOf(parts.memory) }];
    lives.push(calls);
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
  return lives;
}

/** The entries that these calls leave behind the newest snapshot. */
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

test("whatever a member has saved, it starts again with its log", { timeout: 300_000 }, async () => {
  let jointCount = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + SEED_COUNT; seed++) {
    for (const calls of await livesOf(seed)) {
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
