// Runs the conformance suite on `MemoryStable`, and on broken storages that it must reject.

import { describe, expect, test } from "vitest";
import { MemoryStable, type SaveBatch, type StableStorage } from "../node/index.ts";
import { EMPTY_CONF_STATE, EntryType, NONE, type Snapshot } from "../types.ts";
import { storageTests, type StorageUnderTest } from "./index.ts";

/** Replaces methods of a correct storage. */
type Defect = (inner: MemoryStable) => Partial<StableStorage> & Pick<StorageUnderTest, "crash">;

function storageWith(defect: Defect): StorageUnderTest {
  const inner = new MemoryStable();
  const stable = {
    save: (batch: SaveBatch) => inner.save(batch),
    saveSnapshot: (snapshot: Snapshot) => inner.saveSnapshot(snapshot),
    close: () => inner.close(),
    crash() {},
    ...defect(inner),
  };
  return { open: () => ({ stable, memory: inner.load() }), crash: () => stable.crash() };
}

const changing =
  (change: (batch: SaveBatch, inner: MemoryStable) => Partial<SaveBatch>): Defect =>
  (inner) => ({ save: (batch) => inner.save({ ...batch, ...change(batch, inner) }) });

/** Appends the stored entries beyond `index` to a batch, like a storage that never deletes any. */
function withOldTail(
  { entries }: SaveBatch,
  inner: MemoryStable,
  index: number | undefined,
): Partial<SaveBatch> {
  const stored = inner.load();
  if (index === undefined || index >= stored.lastIndex()) return {};
  const tail = stored.entries(index + 1, stored.lastIndex() + 1, Number.POSITIVE_INFINITY);
  return "length" in tail ? { entries: [...entries, ...tail] } : {};
}

describe("MemoryStable", () => {
  test.for(storageTests(() => storageWith(() => ({}))))("$name", ({ run }) =>
    expect(run()).resolves.toBeUndefined(),
  );
});

test.for<[string, Defect, string]>([
  [
    "forgets the vote",
    changing(({ hardState: h }) => ({ hardState: h && { ...h, vote: NONE } })),
    "the vote",
  ],
  [
    "forgets the commit index",
    changing(({ hardState: h }) => ({ hardState: h && { ...h, commit: 0 } })),
    "the commit index",
  ],
  [
    "forgets entry types",
    changing(({ entries }) => ({ entries: entries.map((entry) => ({ ...entry, type: EntryType.Normal })) })),
    "(index, term, type)",
  ],
  [
    "stores the whole buffer of a view",
    changing(({ entries }) => ({
      entries: entries.map((entry) => ({ ...entry, data: entry.data && new Uint8Array(entry.data.buffer) })),
    })),
    "the length of the data of entry",
  ],
  [
    "overwrites entries without truncating",
    changing((batch, inner) => withOldTail(batch, inner, batch.entries.at(-1)?.index)),
    "the last index is 10 instead of 5",
  ],
  [
    "keeps its log for a received snapshot",
    changing((batch, inner) =>
      batch.entries.length > 0 ? {} : withOldTail(batch, inner, batch.snapshot?.meta.index),
    ),
    "the last index is 10 instead of 5",
  ],
  [
    "stores only a snapshot's voters",
    (inner) => ({
      saveSnapshot: ({ meta, data }) =>
        inner.saveSnapshot({
          meta: { ...meta, confState: { ...EMPTY_CONF_STATE, voters: meta.confState.voters } },
          data,
        }),
    }),
    "confState.votersOutgoing",
  ],
  [
    "does not fsync the last batch",
    (inner) => {
      const unsynced: SaveBatch[] = [];
      const flush = async (): Promise<void> => {
        for (const batch of unsynced.splice(0)) await inner.save(batch);
      };
      return {
        save: (batch) => flush().then(() => void unsynced.push(batch)),
        close: flush,
        crash: () => void unsynced.splice(0),
      };
    },
    "the term is 1 instead of 2",
  ],
])("detects a storage that %s", async ([, defect, message]) => {
  const results = await Promise.allSettled(storageTests(() => storageWith(defect)).map(({ run }) => run()));

  const errors = results.flatMap((result) => (result.status === "rejected" ? String(result.reason) : []));
  expect(errors).toContainEqual(expect.stringContaining(message));
});
