// Checks saves that use O_DSYNC and deferred saves, on a disk where an O_DSYNC write makes only its own range durable.

import { expect, test } from "vitest";
import { createLog, entriesOf, entryOf, numbersOf, reopen, stateOf } from "../test/support/log.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";
import type { SaveOptions } from "./options.ts";

const POWER_LOSS = { keptShare: 0, isSizeKept: false, areNamesKept: false };
const PROCESS_CRASH = { keptShare: 1, isSizeKept: true, areNamesKept: true };
const SEEDS = Array.from({ length: 12 }, (_, i) => i + 1);

/** Returns options that defer a save, and the flushes that are scheduled. */
function deferral(): { readonly options: SaveOptions; readonly flushes: Set<() => void> } {
  const flushes = new Set<() => void>();
  const flushLater = (flush: () => void) => (flushes.add(flush), () => void flushes.delete(flush));
  return { options: { flushLater }, flushes };
}

/** Runs seeded operations, and calls `onDurable` with the commit and last indexes after each durable one. */
async function runOperations(
  seed: number,
  disk: SimulatedDisk,
  { isDeferring, segmentSizeBytes }: { readonly isDeferring: boolean; readonly segmentSizeBytes: number },
  onDurable?: (commit: number, lastIndex: number) => Promise<void>,
): Promise<void> {
  const next = numbersOf(seed);
  const wal = await createLog(disk, { preallocate: seed % 2 === 0, segmentSizeBytes });
  const { options: deferred, flushes } = deferral();
  const options = isDeferring ? deferred : {};
  await wal.raiseFormat(4);
  await wal.save(stateOf(0), [], true);
  let commit = 0;
  for (let step = 0; step < 25; step++) {
    // 200 commit indexes exceed what a durable write repeats.
    for (let count = [0, 1, 1, 2, 3, 200][next(6)]!; count > 0; count--) {
      const isDeferred = next(2) === 0;
      await wal.save(stateOf((commit = wal.lastIndex)), [], false, isDeferred ? options : {});
      if (next(4) === 0) for (const flush of flushes) flush();
    }
    if (next(8) === 0) await wal.saveSnapshotRecord({ index: 0, term: 0 });
    else await wal.save(null, [entryOf(wal.lastIndex + 1, 1, next(900))], true);
    await onDurable?.(commit, wal.lastIndex);
  }
  await wal.save(stateOf(wal.lastIndex), [], false, options);
  await wal.close();
  expect(flushes.size).toBe(0);
}

test.each(SEEDS)(
  "seed %i: a durable save includes all earlier ones, and none blocks the event loop",
  async (seed) => {
    const disk = new SimulatedDisk();

    await runOperations(
      seed,
      disk,
      { isDeferring: true, segmentSizeBytes: 12_000 },
      async (commit, lastIndex) => {
        const { hardState, entries } = await reopen(disk.crash(POWER_LOSS));
        expect([hardState.commit, entries.length]).toEqual([commit, lastIndex]);
      },
    );

    const { hardState, entries } = await reopen(disk.crash(POWER_LOSS));
    expect(hardState.commit).toBe(entries.length);
    expect(disk.blockingWriteCount).toBe(0);
  },
);

test.each(SEEDS)("seed %i: O_DSYNC and deferred saves do not change the bytes of a segment", async (seed) => {
  const [disk, plain] = [new SimulatedDisk(), new SimulatedDisk()];
  const open = plain.open.bind(plain);
  plain.open = async (name, mode) => ({ ...(await open(name, mode)), openDurable: undefined });

  for (const each of [disk, plain])
    await runOperations(seed, each, { isDeferring: each === disk, segmentSizeBytes: 64_000 });

  const [actual, expected] = [disk, plain].map(({ files }) =>
    [...files].map(([name, { durable }]) => [name, durable.toString("base64")]),
  );
  expect(actual).toEqual(expected);
});

test("an entry and the deferred commit index before it take one call, without an fdatasync", async () => {
  const disk = new SimulatedDisk();
  const open = disk.open.bind(disk);
  let datasyncCount = 0;
  disk.open = async (name, mode) => {
    const file = await open(name, mode);
    return { ...file, datasync: () => (datasyncCount++, file.datasync()) };
  };
  const wal = await createLog(disk);
  await wal.save(stateOf(0), [entryOf(1)], true);
  disk.writes.length = datasyncCount = 0;

  await wal.save(stateOf(1), [], false, deferral().options);
  await wal.save(null, [entryOf(2)], true);

  expect([disk.writes.length, datasyncCount]).toEqual([1, 0]);
});

test("a deferred save is written by its flush, or by the next deferred save", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  const { options, flushes } = deferral();
  const commits: number[] = [];
  const record = async () => void commits.push((await reopen(disk.crash(PROCESS_CRASH))).hardState.commit);
  await wal.save(stateOf(0), entriesOf(1, 3), true);

  for (const commit of [1, 2, 3]) await wal.save(stateOf(commit), [], false, options).then(record);
  for (const flush of flushes) flush();
  await wal.release(0).then(record); // waits for the flush

  expect(commits).toEqual([0, 2, 2, 3]);
});

test("a failed flush fails the next save", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  const { options, flushes } = deferral();
  await wal.save(stateOf(0), [], false, options);
  disk.failOnce("write");

  for (const flush of flushes) flush();

  await expect(wal.save(null, [entryOf(1)], true)).rejects.toMatchObject({ code: "E_FAILED" });
});
