// Tests durability across restarts. After a failed write, Linux still serves cached pages that are not on
// disk.

import { describe, expect, test } from "vitest";
import {
  createLog,
  entriesOf,
  entryOf,
  FIRST_SEGMENT_NAME,
  reopen,
  segmentNames,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

const FIRST_SEGMENT = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;
const LOST_POWER = { keptShare: 0, isSizeKept: false, areNamesKept: false } as const;

/** Returns a disk with a cleanly closed WAL. */
async function stoppedCleanly(): Promise<SimulatedDisk> {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  await wal.save(stateOf(2), entriesOf(1, 2), true);
  await wal.close();
  return disk;
}

describe("after a failed fsync", () => {
  test("the next start makes everything it read durable", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), true);
    disk.failOnce("datasync");
    await expect(wal.save(stateOf(3), [entryOf(3)], true)).rejects.toMatchObject({ code: "E_FAILED" });
    await wal.close();

    const again = await reopen(disk);
    expect(again.entries).toEqual(entriesOf(1, 3));
    const right = await reopen(disk.crash(LOST_POWER));
    expect(right.entries).toEqual(entriesOf(1, 3));

    await again.wal.save(stateOf(4), [entryOf(4)], true);
    expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual(entriesOf(1, 4));
  });

  test.each([1, 2, 3])(
    "and %i more at startup, a preallocated segment is made durable in place",
    async (count) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk, { preallocate: true });
      await wal.raiseFormat(4);
      const entries = entriesOf(1, 3, 1, 5_000);
      await wal.save(stateOf(2), entries.slice(0, 2), true);
      disk.failOnce("datasync");
      await expect(wal.save(stateOf(3), entries.slice(2), true)).rejects.toMatchObject({ code: "E_FAILED" });
      for (let failures = 0; failures < count; failures++) {
        disk.failOnce("datasync");
        await expect(reopen(disk)).rejects.toMatchObject({ code: "E_FAILED" });
      }
      disk.failOnce("rename"); // A new file would need one.

      expect((await reopen(disk)).entries).toEqual(entries);
      expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual(entries);
    },
  );

  test("the next start makes the hard state durable, so no vote is cast twice", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(0, 1), [], true);
    disk.failOnce("datasync");
    await expect(wal.save(stateOf(0, 2), [], true)).rejects.toMatchObject({ code: "E_FAILED" });

    const { hardState } = await reopen(disk);

    expect(hardState).toEqual(stateOf(0, 2));
    expect((await reopen(disk.crash(LOST_POWER))).hardState).toEqual(stateOf(0, 2));
  });

  test.each(["datasync", "syncDirectory"] as const)(
    "(%s) during a segment cut, the next start makes all segments durable",
    async (broken) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk, { segmentSizeBytes: 400 });
      await wal.save(stateOf(1), [entryOf(1)], true);
      // The save and the end of the old segment each fsync once. The third fsync is the new segment's.
      disk.failOnce(broken, broken === "datasync" ? 3 : 1);
      await expect(wal.save(stateOf(5), entriesOf(2, 5, 1, 100), true)).rejects.toMatchObject({
        code: "E_FAILED",
      });

      const again = await reopen(disk);
      await again.wal.save(stateOf(6), [entryOf(6)], true);

      const { entries } = await reopen(disk.crash(LOST_POWER));
      expect(entries).toEqual([entryOf(1), ...entriesOf(2, 5, 1, 100), entryOf(6)]);
    },
  );

  test("during startup, the next start rewrites the segment again", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], false);
    disk.failOnce("datasync");
    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_FAILED", systemCode: "EIO" });

    const { entries } = await reopen(disk);

    expect(entries).toEqual([entryOf(1)]);
    expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual([entryOf(1)]);
    expect(segmentNames(disk)).toEqual([FIRST_SEGMENT_NAME]);
  });

  test("an empty last segment from etcd 2.0.0 causes the previous one to be rewritten", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], false);
    // etcd 2.0.0 creates the next segment and then fails to fsync this one.
    disk.overwrite(`${WAL_DIR}/0000000000000001-0000000000000002.wal`, new Uint8Array());
    disk.failOnce("datasync");
    await expect(wal.save(null, [], true)).resolves.toBeUndefined();
    await expect(wal.saveSnapshotRecord({ index: 1, term: 1 })).rejects.toMatchObject({ code: "E_FAILED" });

    await reopen(disk);

    expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual([entryOf(1)]);
  });
});

describe("after a clean shutdown", () => {
  test("no segment is rewritten", async () => {
    const disk = await stoppedCleanly();
    const file = disk.files.get(FIRST_SEGMENT);
    disk.writes.length = 0;

    const { entries, hardState } = await reopen(disk);

    expect(entries).toEqual(entriesOf(1, 2));
    expect(hardState).toEqual(stateOf(2));
    expect(disk.files.get(FIRST_SEGMENT)).toBe(file);
    expect(disk.writes).toEqual([]);
  });

  test("opening durably removes the marker, so a later crash counts as unclean", async () => {
    const disk = await stoppedCleanly();
    const marked = disk.content(FIRST_SEGMENT);

    await reopen(disk);

    const after = disk.crash(LOST_POWER);
    expect(after.content(FIRST_SEGMENT).length).toBeLessThan(marked.length);
    const file = after.files.get(FIRST_SEGMENT);
    await reopen(after);
    expect(after.files.get(FIRST_SEGMENT)).not.toBe(file);
  });

  test("repeated opening and closing does not grow the WAL", async () => {
    const disk = await stoppedCleanly();
    const once = disk.content(FIRST_SEGMENT);
    for (let i = 0; i < 3; i++) await (await reopen(disk)).wal.close();

    expect(disk.content(FIRST_SEGMENT)).toEqual(once);
  });

  test("appending does not modify a hard-linked copy", async () => {
    const disk = await stoppedCleanly();
    disk.files.set("/copy/segment.wal", disk.files.get(FIRST_SEGMENT)!);
    const copied = disk.content("/copy/segment.wal");

    const { wal } = await reopen(disk);
    await wal.save(stateOf(3), [entryOf(3)], true);

    expect(disk.content("/copy/segment.wal")).toEqual(copied);
    expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual(entriesOf(1, 3));
  });

  test("whose final fsync failed, no entries are lost", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), false);
    disk.failOnce("datasync", 2);
    await expect(wal.close()).rejects.toMatchObject({ code: "E_FAILED", systemCode: "EIO" });

    const again = await reopen(disk);
    await again.wal.save(stateOf(3), [entryOf(3)], true);

    expect((await reopen(disk.crash(LOST_POWER))).entries).toEqual(entriesOf(1, 3));
  });

  test("of a failed WAL, there is no marker", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], true);
    disk.failOnce("datasync");
    await expect(wal.save(stateOf(2), [entryOf(2)], true)).rejects.toMatchObject({ code: "E_FAILED" });
    await wal.close();
    const file = disk.files.get(FIRST_SEGMENT);

    await reopen(disk);

    expect(disk.files.get(FIRST_SEGMENT)).not.toBe(file);
  });
});

test("makes a freshly copied WAL durable before acknowledging writes", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk, { segmentSizeBytes: 200 });
  for (let i = 1; i <= 9; i++) await wal.save(stateOf(i), [entryOf(i)], true);
  await wal.close();
  const copy = new SimulatedDisk();
  await copy.makeDirectory(WAL_DIR);
  for (const [name, { bytes }] of disk.files) {
    const file = await copy.open(name, "create");
    file.writeSync(bytes, bytes.length, 0);
  }
  expect(segmentNames(copy).length).toBeGreaterThan(2);

  const again = await reopen(copy);
  await again.wal.save(stateOf(10), [entryOf(10)], true);

  expect((await reopen(copy.crash(LOST_POWER))).entries).toEqual(entriesOf(1, 10));
});

test.for([
  { preallocate: false, isClosed: false },
  { preallocate: true, isClosed: false },
  { preallocate: true, isClosed: true },
])(
  "no start modifies a hard-linked copy: preallocate $preallocate, closed $isClosed",
  async ({ preallocate, isClosed }) => {
    const disk = new SimulatedDisk();
    const first = await createLog(disk, { preallocate });
    if (preallocate) await first.raiseFormat(4);
    for (const entry of entriesOf(1, 3)) await first.save(stateOf(entry.index), [entry], true);
    if (isClosed) await first.close();
    const last = `${WAL_DIR}/${segmentNames(disk).at(-1)}`;
    disk.files.set("/copy/segment.wal", disk.files.get(last)!);
    const copied = disk.content("/copy/segment.wal");

    const { wal } = await reopen(disk);
    await wal.save(stateOf(4), [entryOf(4)], true);

    expect(disk.content("/copy/segment.wal")).toEqual(copied);
  },
);
