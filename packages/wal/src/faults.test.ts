// Tests the WAL under I/O errors, a full disk and power loss.

import type { Entry } from "@kv/raft";
import { array, assert as checkProperty, property, boolean, double, integer, nat, record } from "fast-check";
import { describe, expect, test } from "vitest";
import type { WalError } from "./errors.ts";
import {
  createLog,
  entriesOf,
  entryOf,
  FIRST_SEGMENT_NAME,
  reopen,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { SimulatedDisk, systemError } from "../test/support/simulated-disk.ts";
import type { DiskOperation } from "../test/support/simulated-disk.ts";

/** Makes every later operation of one kind fail. */
function breakDisk(disk: SimulatedDisk, broken: DiskOperation, code = "EIO"): void {
  disk.beforeOperation = (operation, file) => {
    if (operation === broken) throw systemError(code, file);
  };
}

async function failureOf(promise: Promise<unknown>): Promise<WalError> {
  const outcome = await promise.then(
    () => null,
    (error: WalError) => error,
  );
  expect(outcome).not.toBeNull();
  return outcome!;
}

describe("on a failing disk, the WAL", () => {
  test.each([
    { broken: "write", code: "EIO" },
    { broken: "write", code: "ENOSPC" },
    { broken: "datasync", code: "EIO" },
  ] as const)(
    "fails permanently after $code on $broken, even if the disk recovers",
    async ({ broken, code }) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk);
      await wal.save(stateOf(1), [entryOf(1)], true);
      breakDisk(disk, broken, code);

      const failure = await failureOf(wal.save(stateOf(2), [entryOf(2)], true));

      expect(failure).toMatchObject({ code: "E_FAILED", cause: { code } });
      disk.beforeOperation = () => {};
      const { datasyncCount } = disk;
      const writeCount = disk.writes.length;
      expect(await failureOf(wal.save(null, [entryOf(2)], true))).toBe(failure);
      expect(await failureOf(wal.saveSnapshotRecord({ index: 1, term: 1 }))).toBe(failure);
      expect(await failureOf(wal.release(1))).toBe(failure);
      expect(await failureOf(wal.purge({ maxSegments: 1 }))).toBe(failure);
      await wal.close();
      // A failed fsync must not be retried, because the kernel would falsely report success.
      expect(disk.datasyncCount).toBe(datasyncCount);
      expect(disk.writes.length).toBe(writeCount);
    },
  );

  test("fails on a short write and repairs the torn tail on reopen", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], true);
    disk.acceptedBytes = (length) => length - 10;

    const failure = await failureOf(wal.save(stateOf(3), entriesOf(2, 3), true));

    expect(failure.code).toBe("E_FAILED");
    disk.acceptedBytes = (length) => length;
    const { entries, hardState } = await reopen(disk);
    expect(entries).toEqual(entriesOf(1, 3));
    expect(hardState).toEqual(stateOf(1));
    expect(disk.files.has(`${WAL_DIR}/${FIRST_SEGMENT_NAME}.broken`)).toBe(true);
  });

  test("leaves no partial .broken file if the disk is full", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1)], true);
    disk.acceptedBytes = (length) => length - 10;
    await failureOf(wal.save(stateOf(3), entriesOf(2, 3), true));
    disk.acceptedBytes = (length) => length;
    breakDisk(disk, "write", "ENOSPC");

    expect(await failureOf(reopen(disk))).toMatchObject({ code: "E_FAILED" });

    expect(disk.files.has(`${WAL_DIR}/${FIRST_SEGMENT_NAME}.broken`)).toBe(false);
    disk.beforeOperation = () => {};
    expect((await reopen(disk)).entries).toEqual(entriesOf(1, 3));
  });

  test("fails operations queued after a failed save", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    breakDisk(disk, "datasync");

    const saving = failureOf(wal.save(stateOf(1), [entryOf(1)], true));
    const recording = failureOf(wal.saveSnapshotRecord({ index: 1, term: 1 }));

    expect(await recording).toBe(await saving);
  });

  test.each(["datasync", "open", "write", "rename", "syncDirectory"] as const)(
    "keeps saved entries if %s fails during a segment cut",
    async (broken) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk, { segmentSizeBytes: 400 });
      await wal.save(stateOf(1), entriesOf(1, 2), true);
      let operations = 0;
      disk.beforeOperation = (operation, file) => {
        // Let the save's own write and fsync succeed, and fail the cut that follows.
        if (operation === broken && (operations++ > 0 || (broken !== "write" && broken !== "datasync"))) {
          throw systemError("EIO", file);
        }
      };

      const failure = await failureOf(wal.save(stateOf(5), entriesOf(3, 5, 1, 100), true));

      expect(failure.code).toBe("E_FAILED");
      const after = disk.crash({ keptShare: 0, isSizeKept: false, areNamesKept: false });
      expect((await reopen(after)).entries).toEqual([...entriesOf(1, 2), ...entriesOf(3, 5, 1, 100)]);
    },
  );

  test("leaves the segment unchanged if a repair fails", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(2), entriesOf(1, 2), true);
    await wal.close();
    const segment = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;
    const torn = disk.content(segment).subarray(0, -3);
    disk.overwrite(segment, torn);
    breakDisk(disk, "write", "ENOSPC");

    expect((await failureOf(reopen(disk))).code).toBe("E_FAILED");

    expect(disk.content(segment)).toEqual(torn);
    disk.beforeOperation = () => {};
    expect((await reopen(disk)).entries).toEqual(entriesOf(1, 2));
  });

  test("reports a read error as E_IO", async () => {
    const disk = new SimulatedDisk();
    await (await createLog(disk)).close();
    breakDisk(disk, "read");

    expect((await failureOf(reopen(disk))).code).toBe("E_IO");
  });

  test("stays usable if a purge fails", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk, { segmentSizeBytes: 100 });
    await wal.save(stateOf(5), entriesOf(1, 5), true);
    await wal.save(stateOf(9), entriesOf(6, 9), true);
    await wal.release(9);
    breakDisk(disk, "remove");

    await expect(wal.purge({ maxSegments: 1 })).rejects.toMatchObject({ code: "E_IO" });

    disk.beforeOperation = () => {};
    await wal.save(stateOf(10), [entryOf(10)], true);
    expect(await wal.purge({ maxSegments: 2 })).toEqual([FIRST_SEGMENT_NAME]);
  });
});

describe("power loss", () => {
  test("never loses a synced save", async () => {
    const batch = record({
      sizes: array(integer({ min: 1, max: 600 }), { minLength: 1, maxLength: 4 }),
      sync: boolean(),
      overwrites: nat(3),
    });
    const crash = record({
      keptShare: double({ min: 0, max: 1, noNaN: true }),
      isSizeKept: boolean(),
      areNamesKept: boolean(),
    });
    await checkProperty(
      property(array(batch, { minLength: 1, maxLength: 12 }), crash, async (batches, kept) => {
        const disk = new SimulatedDisk();
        const wal = await createLog(disk, { segmentSizeBytes: 1500 });
        let log: Entry[] = [];
        let synced: Entry[] = [];
        let commit = 0;
        const states: Entry[][] = [[]];
        for (const [term, { sizes, sync, overwrites }] of batches.entries()) {
          const from = Math.max(commit + 1, log.length + 1 - overwrites);
          const entries = sizes.map((sizeBytes, i) => entryOf(from + i, term + 1, sizeBytes));
          if (sync) commit = from - 1;
          await wal.save(stateOf(commit, term + 1), entries, sync);
          // A crash may leave any prefix of a save.
          for (let i = 1; i <= entries.length; i++)
            states.push([...log.slice(0, from - 1), ...entries.slice(0, i)]);
          log = states.at(-1)!;
          if (sync) synced = log;
        }

        const found = await reopen(disk.crash(kept));

        const match = states.findLastIndex((state) => sameEntries(state, found.entries));
        expect(match).toBeGreaterThanOrEqual(states.indexOf(synced));
        const next = found.entries.length + 1;
        await found.wal.save(null, [entryOf(next, batches.length + 1)], true);
        await found.wal.close();
      }),
      { numRuns: 200 },
    );
  });
});

function sameEntries(a: readonly Entry[], b: readonly Entry[]): boolean {
  return (
    a.length === b.length && a.every((entry, i) => entry.term === b[i]!.term && entry.index === b[i]!.index)
  );
}
