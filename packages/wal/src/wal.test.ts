import { EMPTY_HARD_STATE } from "@kv/raft/internal";
import { describe, expect, test, vi } from "vitest";
import { Decoder } from "./decoder.ts";
import {
  BEGINNING,
  createLog,
  entriesOf,
  entryOf,
  FIRST_SEGMENT_NAME,
  METADATA,
  optionsOn,
  reopen,
  segmentNames,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import type { WalLogger } from "./options.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";
import { Wal } from "./wal.ts";

describe("creating", () => {
  test("writes the same bytes as etcd 2.3.8", async () => {
    const disk = new SimulatedDisk();

    await createLog(disk);

    expect(disk.content(`${WAL_DIR}/${FIRST_SEGMENT_NAME}`).toString("hex")).toBe(
      "040000000000000008041000" +
        "1e00000000000000080110d380e67d1a1508eb85859d91bd86b983011095f981a7e8ba82c85e" +
        "0e00000000000000080510918da588041a0408001000",
    );
  });

  test("is atomic and can be retried after a crash", async () => {
    const disk = new SimulatedDisk();
    disk.beforeOperation = (operation) => {
      if (operation === "rename") throw new Error("power lost");
    };
    await expect(createLog(disk)).rejects.toMatchObject({ code: "E_FAILED" });

    const after = disk.crash({ keptShare: 1, isSizeKept: true, areNamesKept: true });

    expect(await Wal.exists(WAL_DIR, after)).toBe(false);
    await (await createLog(after)).close();
    expect(await Wal.exists(WAL_DIR, after)).toBe(true);
  });

  test.each([".kv.lock", ".gitkeep", "lost+found"])(
    "succeeds in a directory that contains only %s",
    async (name) => {
      const disk = new SimulatedDisk();
      disk.overwrite(`${WAL_DIR}/${name}`, Buffer.from("1"));

      await (await createLog(disk)).close();
    },
  );

  test("rejects a directory with a partial segment from an interrupted copy", async () => {
    const disk = new SimulatedDisk();
    disk.overwrite(`${WAL_DIR}/.${FIRST_SEGMENT_NAME}.x1Y2z3`, Buffer.from("1"));

    await expect(createLog(disk)).rejects.toMatchObject({ code: "E_EXISTS" });
  });

  test("rejects a directory that has a WAL", async () => {
    const disk = new SimulatedDisk();
    await (await createLog(disk)).close();

    await expect(createLog(disk)).rejects.toMatchObject({ code: "E_EXISTS" });
  });
});

describe("saving", () => {
  test("uses one write and one fsync per batch", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    disk.writes.length = 0;
    disk.datasyncCount = 0;

    await wal.save(stateOf(100), entriesOf(1, 100), true);

    expect(disk.writes.length).toBe(1);
    expect(disk.datasyncCount).toBe(1);
  });

  test("fsyncs only on request and reports the duration", async () => {
    const disk = new SimulatedDisk();
    const durations: number[] = [];
    const wal = await createLog(disk, { onFsync: (durationMs) => durations.push(durationMs) });
    disk.datasyncCount = 0;

    await wal.save(null, [entryOf(1)], false);
    expect(disk.datasyncCount).toBe(0);
    await wal.save(stateOf(1), [], true);

    expect(disk.datasyncCount).toBe(1);
    expect(durations).toEqual([expect.any(Number)]);
  });

  test("round-trips the hard state and entries with null, empty and large data", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    const entries = [
      { ...entryOf(1), data: null },
      { ...entryOf(2), data: new Uint8Array() },
      entryOf(3, 1, 300_000),
    ];
    await wal.save(stateOf(0), entries, true);
    await wal.save(stateOf(3), [], false);
    await wal.save(EMPTY_HARD_STATE, [], true);
    await wal.close();

    const again = await Wal.open(WAL_DIR, { ...optionsOn(disk), at: BEGINNING });
    const content = await again.readAll();

    expect(content).toEqual({ metadata: METADATA, hardState: stateOf(3), entries });
  });

  test("overwriting an index drops all later entries", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 6), true);
    await wal.save(stateOf(4, 2), entriesOf(3, 4, 2), true);
    expect(wal.lastIndex).toBe(4);
    await wal.close();

    const { entries, hardState } = await reopen(disk);

    expect(entries).toEqual([...entriesOf(1, 2), ...entriesOf(3, 4, 2)]);
    expect(hardState).toEqual(stateOf(4, 2));
  });

  test.each([
    ["a gap", stateOf(2), [entryOf(4)]],
    ["a gap inside", stateOf(2), [entryOf(3), entryOf(5)]],
    ["replacing what is committed", stateOf(2), [entryOf(2)]],
    ["a decreasing term", stateOf(2, 0.5), []],
    ["a second vote in a term", { ...stateOf(2), vote: METADATA.nodeId }, []],
    ["committing what is not there", stateOf(4), [entryOf(3)]],
  ])("rejects %s and stays usable", async (_, hardState, entries) => {
    const wal = await createLog(new SimulatedDisk());
    await wal.save(stateOf(2), entriesOf(1, 2), true);

    await expect(wal.save(hardState, entries, true)).rejects.toMatchObject({ code: "E_ASSERT" });

    await wal.save(stateOf(3), [entryOf(3)], true);
  });

  test("rejects a concurrent save but queues a snapshot record", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);

    const first = wal.save(stateOf(1), [entryOf(1)], true);
    const record = wal.saveSnapshotRecord({ index: 1, term: 1 });
    await expect(wal.save(null, [entryOf(2)], true)).rejects.toMatchObject({ code: "E_ASSERT" });
    await Promise.all([first, record]);
    await wal.save(null, [entryOf(2)], true);
    await wal.close();

    expect((await reopen(disk, { index: 1, term: 1 })).entries).toEqual([entryOf(2)]);
  });

  test("requires exactly one readAll first", async () => {
    const disk = new SimulatedDisk();
    await (await createLog(disk)).close();
    const wal = await Wal.open(WAL_DIR, { ...optionsOn(disk), at: BEGINNING });

    await expect(wal.save(null, [entryOf(1)], true)).rejects.toMatchObject({ code: "E_ASSERT" });
    await wal.readAll();
    await expect(wal.readAll()).rejects.toMatchObject({ code: "E_ASSERT" });
  });
});

describe("segments", () => {
  test("are cut at the size limit without splitting a save", async () => {
    const disk = new SimulatedDisk();
    await (await threeSegments(disk)).close();

    expect(segmentNames(disk)).toEqual([
      FIRST_SEGMENT_NAME,
      "0000000000000001-000000000000000b.wal",
      "0000000000000002-0000000000000015.wal",
    ]);
    const { entries, hardState } = await reopen(disk);
    expect(entries).toEqual([...entriesOf(1, 20, 1, 100), entryOf(21)]);
    expect(hardState).toEqual(stateOf(20));
  });

  test("are appended to after a reopen, continuing the CRC", async () => {
    const disk = new SimulatedDisk();
    await (await threeSegments(disk)).close();
    const { wal } = await reopen(disk);
    await wal.save(stateOf(22), [entryOf(22)], true);
    await wal.close();

    const { entries } = await reopen(disk);

    expect(entries.length).toBe(22);
    expect(segmentNames(disk).length).toBe(3);
  });

  test("are purged only once released, oldest first, down to the limit", async () => {
    const disk = new SimulatedDisk();
    const wal = await threeSegments(disk);

    expect(await wal.purge({ maxSegments: 1 })).toEqual([]);
    await wal.release(11);
    expect(await wal.purge({ maxSegments: 1 })).toEqual([]); // etcd 2.3.8 also keeps one extra segment
    await wal.release(20);
    expect(await wal.purge({ maxSegments: 0 })).toEqual([]);
    expect(await wal.purge({ maxSegments: 3 })).toEqual([]);
    expect(await wal.purge({ maxSegments: 1 })).toEqual([FIRST_SEGMENT_NAME]);

    expect(segmentNames(disk)).toEqual([
      "0000000000000001-000000000000000b.wal",
      "0000000000000002-0000000000000015.wal",
    ]);
  });

  test("are counted by size, newest first", async () => {
    const disk = new SimulatedDisk();
    const wal = await threeSegments(disk);
    const { sizeBytes } = (await disk.status(`${WAL_DIR}/${segmentNames(disk)[1]}`))!;

    expect(await wal.countSegmentsHolding(sizeBytes)).toBe(2);
    expect(await wal.countSegmentsHolding(sizeBytes + 1)).toBe(3);
    expect(await wal.countSegmentsHolding(sizeBytes * 3)).toBe(Infinity);
  });

  test("are purged even if one was already deleted", async () => {
    const disk = new SimulatedDisk();
    const wal = await threeSegments(disk);
    await wal.release(22);
    disk.files.delete(`${WAL_DIR}/${FIRST_SEGMENT_NAME}`);

    await wal.purge({ maxSegments: 1 });

    expect(segmentNames(disk)).toEqual(["0000000000000002-0000000000000015.wal"]);
  });

  test("before the starting snapshot are released on open", async () => {
    const disk = new SimulatedDisk();
    const first = await threeSegments(disk);
    await first.saveSnapshotRecord({ index: 21, term: 1 });
    await first.close();

    const { wal, entries } = await reopen(disk, { index: 21, term: 1 });

    expect(entries).toEqual([]);
    expect((await wal.purge({ maxSegments: 1 })).length).toBe(2);
    await wal.save(stateOf(22), [entryOf(22)], true);
    await wal.close();
    expect((await reopen(disk, { index: 21, term: 1 })).entries).toEqual([entryOf(22)]);
  });

  test("must not have a gap", async () => {
    const disk = new SimulatedDisk();
    await (await threeSegments(disk)).close();
    disk.files.delete(`${WAL_DIR}/0000000000000001-000000000000000b.wal`);

    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_GAP" });
  });

  test("must not be truncated, except for the last", async () => {
    const disk = new SimulatedDisk();
    await (await threeSegments(disk)).close();
    const name = "0000000000000001-000000000000000b.wal";
    const bytes = disk.content(`${WAL_DIR}/${name}`);

    disk.overwrite(`${WAL_DIR}/${name}`, bytes.subarray(0, bytes.length - 5));
    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_TORN", at: { segment: name } });

    // A truncation at a frame boundary is detected only by the next segment's CRC record.
    const decoder = new Decoder(bytes, null);
    let lastFrame = 0;
    while (decoder.next()) lastFrame = decoder.offset;
    disk.overwrite(`${WAL_DIR}/${name}`, bytes.subarray(0, lastFrame));
    const at = { segment: "0000000000000002-0000000000000015.wal", offset: 0 };
    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_CRC", at });
  });

  test("get header records if the last is empty, as etcd 2.0.0 can leave it", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), true);
    await wal.close();
    disk.overwrite(`${WAL_DIR}/0000000000000001-0000000000000003.wal`, new Uint8Array());

    const { wal: again } = await reopen(disk);
    await again.save(stateOf(3), [entryOf(3)], true);
    await again.close();

    expect((await reopen(disk)).entries).toEqual(entriesOf(1, 3));
  });

  test.each([
    ["empty", 0],
    ["all zeros", 1000],
  ])("cause a data-loss warning if the last is %s", async (_what, sizeBytes) => {
    const disk = new SimulatedDisk();
    await (await threeSegments(disk)).close();
    const name = "0000000000000002-0000000000000015.wal";
    disk.overwrite(`${WAL_DIR}/${name}`, new Uint8Array(sizeBytes));
    const warn = vi.fn<WalLogger["warn"]>();

    const { wal, entries } = await reopen(disk, BEGINNING, { logger: { warn } });
    await wal.close();

    expect(entries.length).toBe(20);
    const warning = [expect.any(String), { code: "wal-segment-empty", segment: name, lastIndex: 20 }];
    expect(warn.mock.calls).toContainEqual(warning);
    warn.mockClear();
    await reopen(disk, BEGINNING, { logger: { warn } });
    expect(warn).not.toHaveBeenCalled();
  });
});

describe("opening", () => {
  test("requires the snapshot's record", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(5), entriesOf(1, 5), true);
    await wal.saveSnapshotRecord({ index: 5, term: 1 });
    await wal.close();

    await expect(reopen(disk, { index: 4, term: 1 })).rejects.toMatchObject({ code: "E_NO_SNAPSHOT" });
    await expect(reopen(disk, { index: 5, term: 2 })).rejects.toMatchObject({ code: "E_SNAPSHOT_MISMATCH" });
    expect((await reopen(disk, { index: 5, term: 1 })).entries).toEqual([]);
  });

  test("at a received snapshot needs no earlier entries", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), true);
    await wal.saveSnapshotRecord({ index: 50, term: 3 });
    await wal.save(stateOf(51, 3), [entryOf(51, 3)], true);
    await wal.close();

    expect((await reopen(disk, { index: 50, term: 3 })).entries).toEqual([entryOf(51, 3)]);
    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_GAP", at: { segment: FIRST_SEGMENT_NAME } });
  });

  test("at a snapshot skips stale entries that were overwritten before it", async () => {
    const disk = new SimulatedDisk();
    const at = { index: 4, term: 3 };
    const wal = await createLog(disk);
    // A partitioned leader's entries, of which only the first two are committed.
    await wal.save(stateOf(2, 5), [...entriesOf(1, 5), entryOf(6, 5)], true);
    await wal.save(stateOf(4, 6), entriesOf(3, 4, 3), true);
    await wal.saveSnapshotRecord(at);
    await wal.close();

    const { wal: again, entries } = await reopen(disk, at);
    expect(entries).toEqual([]);
    await again.save(stateOf(5, 6), [entryOf(5, 6)], true);
    await again.close();

    expect((await reopen(disk, at)).entries).toEqual([entryOf(5, 6)]);
  });

  test("treats a received snapshot as committed if a crash lost the next hard state", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), true);
    await wal.saveSnapshotRecord({ index: 50, term: 3 });
    await wal.close();

    const { hardState } = await reopen(disk, { index: 50, term: 3 });

    expect(hardState).toEqual({ term: 3, vote: "0", commit: 50 });
  });

  test("rejects a directory without a WAL", async () => {
    const disk = new SimulatedDisk();
    await expect(Wal.open(WAL_DIR, { ...optionsOn(disk), at: BEGINNING })).rejects.toMatchObject({
      code: "E_NO_SEGMENT",
    });
    await disk.makeDirectory(WAL_DIR);
    await expect(Wal.open(WAL_DIR, { ...optionsOn(disk), at: BEGINNING })).rejects.toMatchObject({
      code: "E_NO_SEGMENT",
    });
  });
});

describe("closing", () => {
  test("waits for the running save, fsyncs and rejects later calls", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], false);
    const saving = wal.save(stateOf(2), [entryOf(2)], false);

    await Promise.all([wal.close(), wal.close(), saving]);

    await expect(wal.save(null, [entryOf(3)], true)).rejects.toMatchObject({ code: "E_CLOSED" });
    const after = disk.crash({ keptShare: 0, isSizeKept: false, areNamesKept: false });
    expect((await reopen(after)).entries).toEqual(entriesOf(1, 2));
  });
});

async function threeSegments(disk: SimulatedDisk): Promise<Wal> {
  const wal = await createLog(disk, { segmentSizeBytes: 1000 });
  await wal.save(stateOf(9), entriesOf(1, 10, 1, 100), true);
  await wal.save(stateOf(19), entriesOf(11, 20, 1, 100), true);
  await wal.save(stateOf(20), [entryOf(21)], true);
  return wal;
}
