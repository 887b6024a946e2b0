// Checks a preallocated WAL against power losses that keep any subset of the unsynced sectors, and against corruption.

import type { Entry, HardState } from "@kv/raft";
import { describe, expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
import {
  BEGINNING,
  createLog,
  entryOf,
  FIRST_SEGMENT_NAME,
  numbersOf,
  reopen,
  segmentNames,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { SimulatedDisk, systemError } from "../test/support/simulated-disk.ts";
import { Decoder } from "./decoder.ts";
import { WalError } from "./errors.ts";
import { nodeFileSystem, type FileSystem } from "./file-system.ts";
import { readLog } from "./log-reader.ts";
import { scanLog } from "./log-scan.ts";
import type { WalOptions } from "./options.ts";
import { isSyncMarker } from "./sync-marker.ts";
import { truncateLog } from "./truncate.ts";
import type { Wal } from "./wal.ts";

const EXHAUSTIVE = { timeout: 120_000 };
const FIRST_SEGMENT = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;
const SECTOR_BYTES = 512;
const SMALL_SEGMENTS = { preallocate: true, segmentSizeBytes: 8_000 };

/** The quick tier tries every fifth offset, size or bit, and CI tries each. */
const STRIDE = 5 / sampled(5);

async function createPreallocated(disk: SimulatedDisk, options: Partial<WalOptions> = {}): Promise<Wal> {
  const wal = await createLog(disk, { preallocate: true, ...options });
  await wal.raiseFormat(4);
  await wal.save(stateOf(0), [], true);
  return wal;
}

/** Saves an entry, and then its commit index without an fsync, as a member does. */
async function commit(wal: Wal, entry: Entry): Promise<void> {
  await wal.save(null, [entry], true);
  await wal.save(stateOf(entry.index), [], false);
}

function diskWith(bytes: Uint8Array): SimulatedDisk {
  const disk = new SimulatedDisk();
  disk.overwrite(FIRST_SEGMENT, bytes);
  return disk;
}

function endOfFrames(bytes: Uint8Array): number {
  const decoder = new Decoder(bytes, null);
  while (decoder.next());
  return decoder.offset;
}

function markerOffsets(bytes: Uint8Array): number[] {
  const decoder = new Decoder(bytes, null);
  const offsets = [];
  while (decoder.next()) if (isSyncMarker(bytes, decoder.offset, decoder)) offsets.push(decoder.offset);
  return offsets;
}

/** Opens a WAL, and returns its entries or its error, and the codes of its warnings. */
async function outcomeOf(disk: SimulatedDisk): Promise<{ found: Entry[] | WalError; warnings: unknown[] }> {
  const warnings: unknown[] = [];
  const logger = { warn: (_: string, fields?: Record<string, unknown>) => warnings.push(fields?.["code"]) };
  try {
    return { found: (await reopen(disk, BEGINNING, { logger })).entries, warnings };
  } catch (error) {
    if (!(error instanceof WalError)) throw error;
    return { found: error, warnings };
  }
}

/** Returns data with runs of zeros, or a copy of a WAL with its frames and sync markers. */
function dataOf(next: (limit: number) => number, walBytes: Uint8Array): Uint8Array {
  const sizeBytes = 1 + next([40, 700, 3_000][next(3)]!);
  if (next(5) === 0) return new Uint8Array(walBytes.subarray(0, sizeBytes));
  const data = new Uint8Array(sizeBytes).fill(1 << next(8));
  return next(3) === 0 ? data.fill(0, next(sizeBytes), next(2) === 0 ? sizeBytes : next(sizeBytes)) : data;
}

/** What a process has been told is durable, and the entries that it has tried to save. */
interface Progress {
  durableCount: number;
  durableTerm: number;
  entries: Entry[];
  hardState: HardState;
}

async function writeRandomly(
  wal: Wal,
  progress: Progress,
  next: (limit: number) => number,
  sample: Uint8Array,
) {
  for (let step = 0; step < 30; step++) {
    const { entries, hardState } = progress;
    const kind = next(10);
    if (kind < 5) {
      const added = Array.from({ length: 1 + next(3) }, (_, i) => ({
        ...entryOf(entries.length + 1 + i, hardState.term),
        data: dataOf(next, sample),
      }));
      entries.push(...added);
      await wal.save(next(2) === 0 ? null : hardState, added, true, { mayBlock: true });
      progress.durableCount = entries.length;
    } else if (kind < 8) {
      progress.hardState = { ...hardState, commit: entries.length };
      await wal.save(progress.hardState, [], false);
    } else if (kind === 8) {
      progress.hardState = { ...hardState, term: hardState.term + 1 };
      await wal.save(progress.hardState, [], true);
      progress.durableTerm = progress.hardState.term;
    } else if (hardState.commit > 0) {
      await wal.saveSnapshotRecord(entries[hardState.commit - 1]!);
    }
  }
  await wal.close();
}

describe("a power loss", () => {
  const seeds = process.env["KV_CASES"] === "all" ? 1_000 : 40;

  test("keeps every fsynced save, whichever of the other sectors survive", EXHAUSTIVE, async () => {
    const sampleDisk = new SimulatedDisk();
    const sampleWal = await createPreallocated(sampleDisk);
    for (let index = 1; index <= 40; index++) await commit(sampleWal, entryOf(index));
    let holeCount = 0;

    for (let seed = 1; seed <= seeds; seed++) {
      const next = numbersOf(seed);
      let disk = new SimulatedDisk();
      let wal = await createPreallocated(disk, SMALL_SEGMENTS);
      let progress: Progress = { durableCount: 0, durableTerm: 1, entries: [], hardState: stateOf(0) };
      for (let run = 0; run < 4; run++) {
        const dying = disk;
        const crash = (): SimulatedDisk =>
          dying.crash({
            keptShare: next(11) / 10,
            isSizeKept: next(2) === 0,
            areNamesKept: next(2) === 0,
            keepsSector: () => next(3) > 0,
            areAppendsReordered: true,
          });
        let operationsLeft = 1 + next(70);
        dying.beforeOperation = () => {
          if (--operationsLeft > 0) return;
          if (disk === dying) disk = crash();
          throw systemError("EIO", "power loss");
        };
        const failure = await writeRandomly(wal, progress, next, sampleDisk.content(FIRST_SEGMENT)).catch(
          (error: unknown) => error,
        );
        if (failure === undefined) disk = crash();
        else expect(failure).toMatchObject({ systemCode: "EIO" });

        const place = `seed ${seed}, run ${run}`;
        const { error, torn } = await scanLog(WAL_DIR, { at: BEGINNING, fileSystem: disk });
        expect(error, place).toBeNull();
        if (torn !== null && disk.content(`${WAL_DIR}/${torn.segment}`)[torn.offset] === 0) holeCount++;
        const found = await reopen(disk, BEGINNING, SMALL_SEGMENTS);
        const { entries, hardState } = found;
        expect(entries.length, place).toBeGreaterThanOrEqual(progress.durableCount);
        expect(hardState.term, place).toBeGreaterThanOrEqual(progress.durableTerm);
        const isPrefix = entries.every(
          ({ data }, i) => Buffer.compare(data!, progress.entries[i]!.data!) === 0,
        );
        expect(isPrefix, place).toBe(true);
        progress = { durableCount: entries.length, durableTerm: hardState.term, entries, hardState };
        wal = found.wal;
      }
    }
    expect(holeCount).toBeGreaterThan(seeds / 10);
  });

  test("tears a save at any alignment to the sectors", EXHAUSTIVE, async () => {
    for (let shift = 1; shift <= SECTOR_BYTES; shift += STRIDE) {
      const disk = new SimulatedDisk();
      const wal = await createPreallocated(disk, { segmentSizeBytes: 3_000 });
      await wal.save(null, [entryOf(1, 1, 130 + shift)], true);
      const before = disk.content(FIRST_SEGMENT);
      await wal.save(stateOf(1), [entryOf(2, 1, 200), entryOf(3, 1, 200)], true);
      const after = disk.content(FIRST_SEGMENT);
      for (let sector = 0; sector < endOfFrames(after); sector += SECTOR_BYTES) {
        const torn = Buffer.from(after);
        before.copy(torn, sector, sector, sector + SECTOR_BYTES);

        const { found } = await outcomeOf(diskWith(torn));

        expect(found, `shift ${shift}, sector ${sector}`).toContainEqual(entryOf(1, 1, 130 + shift));
      }
    }
  });
});

test("a sync marker follows every fsync and nothing else, and the first is durable before any zeros", async () => {
  const operations = new Set<string>();
  for (let seed = 1; seed <= sampled(10); seed++) {
    const next = numbersOf(seed);
    const disk = new SimulatedDisk();
    // A clock that does not advance makes the disk fast enough for inline fsyncs.
    const wal = await createLog(disk, { preallocate: true, now: () => 0 });
    await wal.raiseFormat(4);
    const syncedEnds = new Set([endOfFrames(disk.content(FIRST_SEGMENT))]);
    disk.beforeOperation = (operation) => {
      if (operation !== "datasync" && operation !== "datasyncSync") return;
      operations.add(operation);
      const { bytes, durable } = disk.files.get(FIRST_SEGMENT)!;
      syncedEnds.add(endOfFrames(bytes));
      if (endOfFrames(bytes) < bytes.length) expect(markerOffsets(durable), `seed ${seed}`).not.toEqual([]);
    };

    for (let index = 1; index <= 100; index++) {
      await wal.save(null, [entryOf(index, 1, 1 + next(700))], true, { mayBlock: true });
      if (next(2) === 0) await wal.save(stateOf(index), [], false);
      if (next(10) === 0) await wal.saveSnapshotRecord({ index, term: 1 });
    }
    await wal.close();

    const bytes = disk.content(FIRST_SEGMENT);
    expect([...markerOffsets(bytes), bytes.length], `seed ${seed}`).toEqual([...syncedEnds]);
  }
  expect(operations).toEqual(new Set(["datasync", "datasyncSync"]));
});

describe("corruption", () => {
  test(
    "of one bit is rejected in every frame, even if values contain zeroed sectors",
    EXHAUSTIVE,
    async () => {
      const disk = new SimulatedDisk();
      const wal = await createPreallocated(disk, { segmentSizeBytes: 2_100 });
      await commit(wal, entryOf(1));
      await wal.save(stateOf(2), [entryOf(2), { ...entryOf(3), data: null }], true);
      await commit(wal, { ...entryOf(4), data: new Uint8Array(2 * SECTOR_BYTES) });
      const bytes = disk.content(FIRST_SEGMENT);

      for (const content of [bytes, bytes.subarray(0, endOfFrames(bytes))]) {
        for (let bit = 0; bit < endOfFrames(bytes) * 8; bit += STRIDE) {
          const flipped = Buffer.from(content);
          flipped[bit >>> 3]! ^= 1 << (bit & 7);

          const { found } = await outcomeOf(diskWith(flipped));

          if (!(found instanceof WalError)) throw new Error(`bit ${bit} was not noticed`);
          expect(found.at!.offset).toBeLessThanOrEqual(bit >>> 3);
        }
      }
    },
  );

  test("of one bit is rejected in the last save, wherever in a sector that ends", EXHAUSTIVE, async () => {
    for (let shift = 1; shift <= SECTOR_BYTES; shift += STRIDE) {
      const disk = new SimulatedDisk();
      const wal = await createPreallocated(disk, { segmentSizeBytes: 3_000 });
      await wal.save(null, [entryOf(1, 1, 200 + shift)], true);
      const flipped = Buffer.from(disk.content(FIRST_SEGMENT));
      flipped[endOfFrames(flipped) - 100]! ^= 1;

      expect((await outcomeOf(diskWith(flipped))).found, `shift ${shift}`).toBeInstanceOf(WalError);
    }
  });

  test("of one bit in the zeros loses nothing", async () => {
    const disk = new SimulatedDisk();
    await commit(await createPreallocated(disk, { segmentSizeBytes: 1_100 }), entryOf(1));
    const bytes = disk.content(FIRST_SEGMENT);

    for (let offset = endOfFrames(bytes); offset < bytes.length; offset += STRIDE) {
      const flipped = Buffer.from(bytes);
      flipped[offset] = 1 << (offset & 7);

      expect((await outcomeOf(diskWith(flipped))).found, `offset ${offset}`).toEqual([entryOf(1)]);
    }
  });

  test.each([20, 300, 2_000])(
    "of a sector is rejected before the last save of %i bytes",
    async (sizeBytes) => {
      const disk = new SimulatedDisk();
      const wal = await createPreallocated(disk);
      for (let index = 1; index < 30; index++) await wal.save(null, [entryOf(index, 1, sizeBytes)], true);
      const lastSave = endOfFrames(disk.content(FIRST_SEGMENT));
      await wal.save(null, [entryOf(30, 1, sizeBytes)], true);

      for (let sector = 0; sector + SECTOR_BYTES <= lastSave; sector += SECTOR_BYTES) {
        const holed = diskWith(
          Buffer.from(disk.content(FIRST_SEGMENT)).fill(0, sector, sector + SECTOR_BYTES),
        );

        expect((await outcomeOf(holed)).found, `sector ${sector}`).toBeInstanceOf(WalError);
        expect(segmentNames(holed)).toEqual([FIRST_SEGMENT_NAME]);
      }
    },
  );

  test("of a sector is rejected before the last two saves of a writer without sync markers", async () => {
    for (let seed = 1; seed <= sampled(40); seed++) {
      const next = numbersOf(seed);
      const disk = new SimulatedDisk();
      const marked = await createPreallocated(disk, SMALL_SEGMENTS);
      await commit(marked, entryOf(1, 1, 1 + next(1_500)));
      if (next(2) === 0) await marked.close();
      const { wal } = await reopen(disk);
      const starts = [];
      for (let index = 2, last = 3 + next(6); index <= last; index++) {
        starts.push(disk.content(FIRST_SEGMENT).length);
        await commit(wal, entryOf(index, 1, 1 + next(1_500)));
      }
      const isClosed = next(2) === 0;
      if (isClosed) await wal.close();

      for (let sector = 0; sector + SECTOR_BYTES <= starts.at(isClosed ? -1 : -2)!; sector += SECTOR_BYTES) {
        const holed = Buffer.from(disk.content(FIRST_SEGMENT)).fill(0, sector, sector + SECTOR_BYTES);

        const { found } = await outcomeOf(diskWith(holed));

        expect(found, `seed ${seed}, sector ${sector}`).toBeInstanceOf(WalError);
      }
    }
  });

  test("of a sector is rejected from the second save without a sync marker on", async () => {
    const disk = new SimulatedDisk();
    await commit(await createPreallocated(disk), entryOf(1));
    const { wal } = await reopen(disk);
    for (const index of [2, 3]) await commit(wal, entryOf(index, 1, 2_000));
    const start = Math.ceil(disk.content(FIRST_SEGMENT).length / SECTOR_BYTES) * SECTOR_BYTES;
    for (const index of [4, 5]) await commit(wal, entryOf(index, 1, 2_000));
    const end = disk.content(FIRST_SEGMENT).length;
    await commit(wal, entryOf(6, 1, 2_000));

    for (let sector = start; sector < end; sector += SECTOR_BYTES) {
      const holed = Buffer.from(disk.content(FIRST_SEGMENT)).fill(0, sector, sector + SECTOR_BYTES);

      expect((await outcomeOf(diskWith(holed))).found, `sector ${sector}`).toBeInstanceOf(WalError);
    }
  });

  test("that zeroes the end of a finished segment is reported in that segment", async () => {
    const disk = new SimulatedDisk();
    const wal = await createPreallocated(disk, SMALL_SEGMENTS);
    await commit(wal, entryOf(1));
    const offset = endOfFrames(disk.content(FIRST_SEGMENT));
    await commit(wal, entryOf(2, 1, SMALL_SEGMENTS.segmentSizeBytes));
    disk.overwrite(FIRST_SEGMENT, Buffer.from(disk.content(FIRST_SEGMENT)).fill(0, offset));
    const expected = { code: "E_TORN", at: { segment: FIRST_SEGMENT_NAME, offset } };

    expect((await outcomeOf(disk)).found).toMatchObject(expected);
    const at = { segment: segmentNames(disk)[1]!, offset: 0 };
    await expect(truncateLog(WAL_DIR, { at, snapshot: BEGINNING, fileSystem: disk })).rejects.toMatchObject(
      expected,
    );
  });
});

describe("the zeros", () => {
  test("cause no warning and no copy after a crash, however few remain", async () => {
    for (let sizeBytes = 780; sizeBytes < 900; sizeBytes += STRIDE) {
      const disk = new SimulatedDisk();
      await commit(await createPreallocated(disk, { segmentSizeBytes: 1_100 }), entryOf(1, 1, sizeBytes));

      expect((await scanLog(WAL_DIR, { at: BEGINNING, fileSystem: disk })).torn).toBeNull();
      expect(await outcomeOf(disk)).toEqual({ found: [entryOf(1, 1, sizeBytes)], warnings: [] });
      expect(segmentNames(disk).filter((name) => !name.endsWith(".wal"))).toEqual([]);
    }
  });

  test("keep the file's size constant during small saves, and are dropped by a clean stop", async () => {
    const disk = new SimulatedDisk();
    const wal = await createPreallocated(disk);
    const sizes = new Set<number>();
    for (let index = 1; index <= 100; index++) {
      await commit(wal, entryOf(index, 1, 300));
      sizes.add(disk.content(FIRST_SEGMENT).length);
    }
    await wal.close();

    expect(sizes.size).toBe(1);
    expect(endOfFrames(disk.content(FIRST_SEGMENT))).toBe(disk.content(FIRST_SEGMENT).length);
    expect((await scanLog(WAL_DIR, { at: BEGINNING, fileSystem: disk })).isClosed).toBe(true);
  });

  test("are not written between large saves", async () => {
    const disk = new SimulatedDisk();
    const wal = await createPreallocated(disk);
    await commit(wal, entryOf(1, 1, 300_000));

    for (let index = 2; index <= 20; index++) {
      await commit(wal, entryOf(index, 1, index % 4 === 0 ? 40_000 : 100));
      expect(endOfFrames(disk.content(FIRST_SEGMENT))).toBe(disk.content(FIRST_SEGMENT).length);
    }
  });

  test.each([2, 3] as const)("and the sync markers are not written in data format %i", async (format) => {
    const contents = [true, false].map(async (preallocate) => {
      const disk = new SimulatedDisk();
      const wal = await createLog(disk, { preallocate });
      await commit(wal, entryOf(1));
      await wal.raiseFormat(format);
      await commit(wal, entryOf(2));
      return disk.content(FIRST_SEGMENT);
    });

    expect(await contents[0]).toEqual(await contents[1]);
  });

  test("fail the save if the disk has no space for them", async () => {
    const disk = new SimulatedDisk();
    const wal = await createPreallocated(disk);
    await commit(wal, entryOf(1));
    disk.beforeOperation = (operation) => {
      if (operation === "write" && disk.content(FIRST_SEGMENT).length > 300_000)
        throw systemError("ENOSPC", "full");
    };
    let index = 1;
    const fill = async (): Promise<void> => {
      for (; ; index++) await commit(wal, entryOf(index + 1, 1, 20_000));
    };

    await expect(fill()).rejects.toMatchObject({ code: "E_FAILED", systemCode: "ENOSPC" });

    disk.beforeOperation = () => {};
    expect((await reopen(disk)).entries.length).toBeGreaterThanOrEqual(index);
  });
});

test("a reader that the server overtakes does not report a hole", async () => {
  for (let seed = 1; seed <= sampled(50); seed++) {
    const next = numbersOf(seed);
    const disk = new SimulatedDisk();
    const wal = await createPreallocated(disk, { segmentSizeBytes: 20_000 });
    let index = 1;
    await commit(wal, entryOf(index));
    // Before each part of a read, the server saves several entries.
    const fileSystem: FileSystem = {
      ...nodeFileSystem,
      list: (directory) => disk.list(directory),
      status: (path) => disk.status(path),
      async open(path: string) {
        const file = await disk.open(path, "read");
        const read = async (target: Uint8Array, position: number): Promise<number> => {
          let filled = 0;
          while (filled < target.length) {
            for (let count = next(12); count > 0 && index < 120; count--) await commit(wal, entryOf(++index));
            filled += await file.read(target.subarray(filled, filled + 1 + next(1_000)), position + filled);
          }
          return filled;
        };
        return { ...file, read };
      },
    };

    const read = seed % 2 === 0 ? readLog : scanLog;
    const found = await read(WAL_DIR, { at: BEGINNING, fileSystem });

    expect(found.hardState.commit).toBeGreaterThanOrEqual(1);
    expect(found).not.toMatchObject({ error: expect.any(WalError) });
  }
});

test.each([1, 2, 3, 4])("a reader waits for a frame that is incomplete in %i reads", async (readCount) => {
  const disk = new SimulatedDisk();
  const wal = await createPreallocated(disk, SMALL_SEGMENTS);
  await commit(wal, entryOf(1));
  const start = endOfFrames(disk.content(FIRST_SEGMENT));
  await commit(wal, entryOf(2, 1, 3_000));
  const end = start + 3_000;
  await commit(wal, entryOf(3));
  const bytes = disk.content(FIRST_SEGMENT);
  // Each read finds more of the frame. The server overtakes the last incomplete read, which also finds the later saves.
  const contents = Array.from({ length: readCount }, (_, i) =>
    Buffer.from(bytes).fill(0, start + i * SECTOR_BYTES + 100, i === readCount - 1 ? end : bytes.length),
  );
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    list: (directory) => disk.list(directory),
    status: (path) => disk.status(path),
    open: (path) => diskWith(contents.shift() ?? bytes).open(path, "read"),
  };

  expect((await readLog(WAL_DIR, { at: BEGINNING, fileSystem })).hardState.commit).toBe(3);
});
