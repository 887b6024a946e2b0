// Builds WALs record by record to check that replay enforces each of the writer's invariants.

import { EntryType } from "@kv/raft";
import type { Entry, NodeId } from "@kv/raft";
import { array, assert as checkProperty, property, boolean, integer, nat, record } from "fast-check";
import { describe, expect, test } from "vitest";
import { Encoder } from "./encoder.ts";
import {
  BEGINNING,
  createLog,
  entryOf,
  FIRST_SEGMENT_NAME,
  METADATA,
  reopen,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { encodeMetadata, RecordType } from "./record.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

/** Returns a disk with one segment: the header records, followed by the records that `put` adds. */
function diskWith(put: (encoder: Encoder) => void, opening = true): SimulatedDisk {
  const encoder = new Encoder(0);
  if (opening) {
    encoder.putCrc();
    encoder.putMetadata(encodeMetadata(METADATA));
    encoder.putSnapshotPosition(BEGINNING);
  }
  put(encoder);
  const disk = new SimulatedDisk();
  disk.overwrite(`${WAL_DIR}/${FIRST_SEGMENT_NAME}`, encoder.take());
  return disk;
}

test.each<[string, string, (encoder: Encoder) => void]>([
  ["a decreasing term", "E_DAMAGED", (e) => [stateOf(0, 3), stateOf(0, 2)].forEach((s) => e.putState(s))],
  [
    "a hard state without a term",
    "E_DAMAGED",
    (e) => e.putState({ term: 0, vote: "1" as NodeId, commit: 0 }),
  ],
  ["an entry without a term", "E_DAMAGED", (e) => e.putEntry(entryOf(1, 0))],
  [
    "decreasing entry terms",
    "E_DAMAGED",
    (e) => [entryOf(1, 2), entryOf(2, 1)].forEach((s) => e.putEntry(s)),
  ],
  [
    "a membership change that is empty",
    "E_DAMAGED",
    (e) => e.putEntry({ ...entryOf(1), type: 1, data: null }),
  ],
  ["a missing entry", "E_GAP", (e) => [entryOf(1), entryOf(3)].forEach((s) => e.putEntry(s))],
  ["a missing first entry", "E_GAP", (e) => e.putEntry(entryOf(2))],
  ["a commit index beyond the entries", "E_COMMIT", (e) => e.putState(stateOf(1))],
  ["a second opening", "E_DAMAGED", (e) => e.putCrc()],
  ["metadata in the middle", "E_DAMAGED", (e) => e.putMetadata(encodeMetadata(METADATA))],
  ["a snapshot of another term", "E_SNAPSHOT_MISMATCH", (e) => e.putSnapshotPosition({ index: 0, term: 1 })],
  [
    "an entry that replaces a committed one",
    "E_GAP",
    (e) => {
      e.putEntry(entryOf(1));
      e.putState(stateOf(1));
      e.putState(stateOf(1, 2));
      e.putEntry(entryOf(1, 2));
    },
  ],
])("rejects %s with %s", async (_, code, put) => {
  await expect(reopen(diskWith(put))).rejects.toMatchObject({ code });
});

test("accepts a hard state before the entries it commits, as etcd 2.0 writes it", async () => {
  const disk = diskWith((encoder) => {
    encoder.putState(stateOf(0));
    encoder.putEntry(entryOf(1));
    encoder.putEntry(entryOf(2));
    encoder.putState(stateOf(2, 2));
    encoder.putEntry(entryOf(2, 2));
  });

  const { entries, hardState } = await reopen(disk);

  expect(entries).toEqual([entryOf(1), entryOf(2, 2)]);
  expect(hardState).toEqual(stateOf(2, 2));
});

test("skips the membership in snapshot records from etcd 3.5 and later", async () => {
  const disk = diskWith((encoder) => {
    for (const index of [1, 2, 3]) encoder.putEntry(entryOf(index));
    encoder.putState(stateOf(3));
    // Index 2, term 1, and a ConfState with voters 10 and 11 and auto_leave false.
    const members = [0x1a, 6, 0x08, 10, 0x08, 11, 0x28, 0];
    encoder.putRecord(RecordType.Snapshot, Uint8Array.of(0x08, 2, 0x10, 1, ...members));
  });

  expect((await reopen(disk, { index: 2, term: 1 })).entries).toEqual([entryOf(3)]);
});

test("reads an entry without a type, as etcd 3.7 writes it, as a normal entry", async () => {
  const disk = diskWith((encoder) => {
    encoder.putRecord(RecordType.Entry, Uint8Array.of(0x10, 1, 0x18, 1, 0x22, 1, 65));
    encoder.putRecord(RecordType.Entry, Uint8Array.of(0x10, 1, 0x18, 2));
    encoder.putState(stateOf(2));
  });

  expect((await reopen(disk)).entries).toEqual([
    { type: EntryType.Normal, term: 1, index: 1, data: Uint8Array.of(65) },
    { type: EntryType.Normal, term: 1, index: 2, data: null },
  ]);
});

test("rejects segments with different metadata", async () => {
  const disk = diskWith((encoder) => encoder.putEntry(entryOf(1)));
  const first = new Encoder(0);
  first.putMetadata(encodeMetadata(METADATA));
  first.putSnapshotPosition(BEGINNING);
  first.putEntry(entryOf(1));
  const second = new Encoder(first.crc);
  second.putCrc();
  second.putMetadata(encodeMetadata({ ...METADATA, nodeId: "1" as NodeId }));
  const name = "0000000000000001-0000000000000002.wal";
  disk.overwrite(`${WAL_DIR}/${name}`, second.take());

  await expect(reopen(disk)).rejects.toMatchObject({ code: "E_METADATA", at: { segment: name, offset: 16 } });
});

test("rejects a WAL without metadata", async () => {
  const disk = diskWith((encoder) => encoder.putCrc(), false);

  await expect(reopen(disk)).rejects.toMatchObject({ code: "E_NO_SNAPSHOT" });
});

test("returns the final entries after any snapshot, however often they were overwritten", async () => {
  const save = record({
    replaced: nat(5),
    count: integer({ min: 1, max: 4 }),
    risen: nat(2),
    committed: nat(2),
  });
  const claim = property(
    array(save, { minLength: 1, maxLength: 8 }),
    nat(),
    boolean(),
    async (saves, place, isReceived) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk, { segmentSizeBytes: 400 });
      let log: Entry[] = [];
      let commit = 0;
      let term = 1;
      for (const { replaced, count, risen, committed } of saves) {
        const kept = log.slice(0, Math.max(commit, log.length - replaced));
        term++;
        const entryTerm = Math.min(term, (kept.at(-1)?.term ?? 1) + risen);
        const entries = Array.from({ length: count }, (_, i) => entryOf(kept.length + 1 + i, entryTerm));
        log = [...kept, ...entries];
        commit = Math.min(log.length, commit + committed);
        await wal.save(stateOf(commit, term), entries, true);
      }
      let at = BEGINNING as { index: number; term: number };
      if (isReceived) {
        // Simulate a snapshot from the leader, followed by one entry.
        at = { index: commit + 1 + (place % 3), term };
        log = [...Array<Entry>(at.index).fill(entryOf(1)), entryOf(at.index + 1, term + 1)];
        await wal.saveSnapshotRecord(at);
        await wal.save(stateOf(at.index, term + 1), log.slice(at.index), true);
      } else if (commit > 0) {
        const index = 1 + (place % commit);
        at = { index, term: log[index - 1]?.term ?? 0 };
        await wal.saveSnapshotRecord(at);
      }
      await wal.close();

      const { wal: again, entries } = await reopen(disk, at);
      await again.close();

      expect(entries).toEqual(log.slice(at.index));
    },
  );
  await checkProperty(claim, { numRuns: 500, seed: 20_261_223 });
});

function deposed(count: number, put: (encoder: Encoder) => void): SimulatedDisk {
  return diskWith((encoder) => {
    for (let index = 1; index <= count; index++) encoder.putEntry(entryOf(index, 1));
    encoder.putState(stateOf(1, 1));
    put(encoder);
  });
}

// This happens if the newest snapshot file is corrupt and replay starts from the previous one.
describe("a deposed leader's entries followed by a received snapshot record", () => {
  const RECEIVED = { index: 3, term: 2 };

  const orders: Record<string, (encoder: Encoder) => unknown> = {
    "then the state": (e) => [e.putSnapshotPosition(RECEIVED), e.putState(stateOf(3, 2))],
    "then an entry": (e) => [e.putSnapshotPosition(RECEIVED), e.putEntry(entryOf(4, 2))],
    "after the state": (e) => [e.putState(stateOf(3, 2)), e.putSnapshotPosition(RECEIVED)],
  };
  const cases = Object.keys(orders).flatMap((order) => [2, 3, 6].map((count) => [count, order] as const));

  test.each(cases)("are not treated as committed (%d entries, %s)", async (count, order) => {
    const disk = deposed(count, orders[order]!);

    await expect(reopen(disk)).rejects.toMatchObject({
      code: "E_GAP",
      message: expect.stringContaining("a received snapshot of entry 3"),
    });
  });

  test("are kept if the member crashed before installing the snapshot", async () => {
    const disk = deposed(6, (encoder) => encoder.putSnapshotPosition(RECEIVED));

    expect((await reopen(disk)).entries).toHaveLength(6);
  });

  test("are kept if a forced new cluster commits them after such a crash", async () => {
    const disk = deposed(6, (encoder) => {
      encoder.putSnapshotPosition(RECEIVED);
      encoder.putState(stateOf(6, 2));
    });

    expect((await reopen(disk)).hardState.commit).toBe(6);
  });

  const forcedStarts = [2, 3, 4, 6].flatMap((count) =>
    [2, 3, 4, 6]
      .filter((kept) => kept <= count)
      .flatMap((kept) => [0, 2].map((added) => [count, kept, added] as const)),
  );

  test.each(forcedStarts)(
    "reopen after a forced new cluster (%d entries, %d kept, %d added)",
    async (count, kept, added) => {
      const disk = deposed(count, (encoder) => encoder.putSnapshotPosition(RECEIVED));
      const removals = Array.from({ length: added }, (_, i) => entryOf(kept + 1 + i, 2));
      const { wal, entries } = await reopen(disk);
      await wal.save(stateOf(kept + added, 2), removals, true);
      await wal.close();

      const again = await reopen(disk);

      expect(again.entries.slice(0, again.hardState.commit)).toEqual([
        ...entries.slice(0, kept),
        ...removals,
      ]);
    },
  );

  test("are not treated as committed if the snapshot is received again after such a crash", async () => {
    const disk = deposed(6, (encoder) => encoder.putSnapshotPosition(RECEIVED));
    const { wal } = await reopen(disk);
    await wal.saveSnapshotRecord(RECEIVED);
    await wal.save(stateOf(3, 2), [], true);
    await wal.close();

    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_GAP" });
  });

  test.each([
    ["a leader replaces them", [entryOf(2, 2), entryOf(3, 2), entryOf(4, 2)]],
    ["a forced new cluster commits them", [entryOf(7, 2)]],
  ])("do not prevent opening after such a crash if %s", async (_, entries) => {
    const last = entries.at(-1)!.index;
    const disk = deposed(6, (encoder) => {
      encoder.putSnapshotPosition(RECEIVED);
      for (const entry of entries) encoder.putEntry(entry);
      encoder.putState(stateOf(last, 2));
    });

    expect((await reopen(disk)).entries).toHaveLength(last);
  });
});
