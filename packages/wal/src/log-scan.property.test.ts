// Checks for random corruption that scanLog agrees with Wal.open and that truncateLog repairs the WAL.

import { assert as checkProperty, property, constantFrom, nat, record } from "fast-check";
import { expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import { truncateLog } from "./truncate.ts";
import { WalError } from "./errors.ts";
import { createLog, entryOf, reopen, segmentNames, stateOf, WAL_DIR } from "../test/support/log.ts";
import { scanLog } from "./log-scan.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

// The test opens a WAL a few thousand times, which takes seconds on an idle machine.
const EXHAUSTIVE = { timeout: 120_000 };
const BEGINNING = { index: 0, term: 0 };

/**
 * Builds several segments with a snapshot at index 9. Each save overwrites the previous save's last entry.
 */
async function wholeLog(): Promise<ReadonlyMap<string, Buffer>> {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk, { segmentSizeBytes: 400 });
  for (let index = 1; index <= 12; index++) {
    await wal.save(stateOf(index - 1), [entryOf(index, 1, 30), entryOf(index + 1, 1, 9)], true);
    if (index === 10) await wal.saveSnapshotRecord({ index: 9, term: 1 });
  }
  await wal.save(stateOf(12, 2), [entryOf(13, 2), entryOf(14, 2)], true);
  await wal.close();
  return new Map(segmentNames(disk).map((name) => [name, disk.content(`${WAL_DIR}/${name}`)]));
}

const harms = {
  flip: (bytes: Buffer, at: number): Buffer => {
    const harmed = Buffer.from(bytes);
    harmed[at]! ^= 1 << (at % 8);
    return harmed;
  },
  shorten: (bytes: Buffer, at: number): Buffer => bytes.subarray(0, at),
  blank: (bytes: Buffer, at: number): Buffer =>
    Buffer.from(bytes).fill(0, at, Math.min(at + 70, bytes.length)),
  remove: (): null => null,
} as const;

test(
  "scanLog reports the same error as opening, and truncating there yields a valid WAL",
  EXHAUSTIVE,
  async () => {
    const whole = await wholeLog();
    const names = [...whole.keys()];
    const kinds = Object.keys(harms) as (keyof typeof harms)[];
    let cutCount = 0;

    const harmed = record({
      name: constantFrom(...names),
      kind: constantFrom(...kinds),
      place: nat(),
      at: constantFrom(BEGINNING, { index: 9, term: 1 }),
    });
    const claim = property(harmed, async ({ name, kind, place, at }) => {
      const makeDisk = (): SimulatedDisk => {
        const disk = new SimulatedDisk();
        for (const [segment, bytes] of whole) {
          const left = segment === name ? harms[kind](bytes, place % bytes.length) : bytes;
          if (left !== null) disk.overwrite(`${WAL_DIR}/${segment}`, left);
        }
        return disk;
      };
      const disk = makeDisk();

      const found = await scanLog(WAL_DIR, { at, fileSystem: disk });
      const failure = await reopen(makeDisk(), at).then(
        () => null,
        (error: unknown) => error,
      );

      if (found.error === null && found.hasSnapshotRecord) {
        expect(failure).toBeNull();
        return;
      }
      expect(failure).toBeInstanceOf(WalError);
      if (found.error === null) {
        expect(failure).toMatchObject({ code: "E_NO_SNAPSHOT" });
        return;
      }
      const { code, at: corruption } = found.error;
      expect(failure).toMatchObject({ code, at: corruption });
      if (corruption === null) return;
      const cut = await truncateLog(WAL_DIR, { at: corruption, snapshot: at, fileSystem: disk }).catch(
        (error) => error,
      );
      if (cut instanceof WalError) {
        expect(cut.message).toContain("truncation would remove the whole WAL");
        return;
      }
      cutCount++;
      const { wal, entries } = await reopen(disk, at);
      expect(at.index + entries.length).toBe(cut.lastIndex);
      await wal.close();
    });
    await checkProperty(claim, { numRuns: sampled(1_000) });

    expect(cutCount).toBeGreaterThan(100);
  },
);
