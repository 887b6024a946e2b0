// Checks that a truncated WAL reopens to a prefix and that a flipped bit is always detected.

import * as fs from "node:fs";
import * as path from "node:path";
import type { Entry } from "@kv/raft";
import { array as arrayOf, assert as checkProperty, property, nat, pre, uint8Array } from "fast-check";
import type { Arbitrary } from "fast-check";
import { describe, expect, test } from "vitest";
import { Decoder } from "./decoder.ts";
import { unpackFixture } from "../test/support/disk-fixtures.ts";
import { WalError } from "./errors.ts";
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
import { RecordType } from "./record.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

// These tests open a WAL thousands of times, which takes a second on an idle machine.
const EXHAUSTIVE = { timeout: 60_000 };
const FIRST_SEGMENT = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;

/** Builds a WAL and records its size and last index after each save. */
async function logOf(
  batches: readonly (readonly Entry[])[],
): Promise<{ bytes: Buffer; ends: { size: number; last: number }[] }> {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  const ends = [{ size: disk.content(FIRST_SEGMENT).length, last: 0 }];
  for (const batch of batches) {
    const last = batch.at(-1)!.index;
    await wal.save(stateOf(last), batch, true);
    ends.push({ size: disk.content(FIRST_SEGMENT).length, last });
  }
  return { bytes: disk.content(FIRST_SEGMENT), ends };
}

function diskWith(bytes: Uint8Array): SimulatedDisk {
  const disk = new SimulatedDisk();
  disk.overwrite(FIRST_SEGMENT, bytes);
  return disk;
}

function flipBit(bytes: Uint8Array, bit: number): Buffer {
  const flipped = Buffer.from(bytes);
  flipped[bit >>> 3]! ^= 1 << (bit & 7);
  return flipped;
}

/** Batches of consecutive entries. Some entries have no data, and some span sectors. */
const batchesArbitrary: Arbitrary<Entry[][]> = arrayOf(arrayOf(nat(900), { minLength: 1, maxLength: 4 }), {
  minLength: 1,
  maxLength: 8,
}).map((sizes) => {
  let index = 0;
  return sizes.map((batch) =>
    batch.map((sizeBytes) => {
      index++;
      return sizeBytes < 100 ? { ...entryOf(index), data: null } : entryOf(index, 1, sizeBytes);
    }),
  );
});

describe("a torn WAL", () => {
  test("reopens to a prefix that has every complete save", async () => {
    await checkProperty(
      property(batchesArbitrary, nat(), async (batches, seed) => {
        const { bytes, ends } = await logOf(batches);
        const opening = ends[0]!.size;
        const cut = opening + (seed % (bytes.length - opening + 1));
        const acknowledged = ends.findLast((end) => end.size <= cut)!.last;
        const disk = diskWith(bytes.subarray(0, cut));

        const { entries, hardState, wal } = await reopen(disk);

        expect(entries.length).toBeGreaterThanOrEqual(acknowledged);
        expect(entries).toEqual(batches.flat().slice(0, entries.length));
        expect(hardState.commit).toBeGreaterThanOrEqual(acknowledged);
        // The original is kept as .broken, and later saves are durable.
        const kept = disk.files.get(`${FIRST_SEGMENT}.broken`);
        const isRepaired = disk.content(FIRST_SEGMENT).length < cut;
        expect(kept?.bytes.length ?? -1).toBe(isRepaired ? cut : -1);
        await wal.save(null, [entryOf(entries.length + 1)], true);
        await wal.close();
        expect((await reopen(disk)).entries.length).toBe(entries.length + 1);
      }),
      { numRuns: 150 },
    );
  });

  test("reopens to a prefix if the unwritten sectors read as zeros", async () => {
    await checkProperty(
      property(batchesArbitrary, nat(), async (batches, seed) => {
        const { bytes, ends } = await logOf(batches);
        const last = ends.at(-2)!;
        const cut = last.size + (seed % (bytes.length - last.size + 1));
        const sector = Math.ceil(cut / 512) * 512;
        const torn = Buffer.from(bytes);
        if (sector < torn.length) torn.fill(0, sector);
        // A single zero byte is indistinguishable from data (see repair.ts).
        pre(torn.length - sector !== 1);

        const { entries } = await reopen(diskWith(torn));

        expect(entries.length).toBeGreaterThanOrEqual(last.last);
        expect(entries).toEqual(batches.flat().slice(0, entries.length));
      }),
      { numRuns: 150 },
    );
  });

  test("from etcd 2.0.0 reopens to a prefix, or fails unchanged with E_COMMIT", EXHAUSTIVE, async () => {
    using unpacked = unpackFixture("v200-basic");
    const bytes = fs.readFileSync(path.join(unpacked.dataDir, "wal", FIRST_SEGMENT_NAME));
    const whole = (await reopen(diskWith(bytes))).entries;
    const decoder = new Decoder(bytes, 0);
    while (decoder.next() && decoder.type !== RecordType.Snapshot);
    decoder.next();
    let reopened = 0;
    for (let cut = decoder.offset; cut < bytes.length; cut++) {
      const disk = diskWith(bytes.subarray(0, cut));

      const outcome = await reopen(disk).catch((error: unknown) => error);

      if (outcome instanceof WalError) {
        // etcd 2.0 writes the hard state first. etcd 2.0 and 2.3.8 reject such a WAL too.
        expect(outcome.code).toBe("E_COMMIT");
        expect(segmentNames(disk)).toEqual([FIRST_SEGMENT_NAME]);
        continue;
      }
      reopened++;
      const { entries } = await reopen(disk);
      expect(entries).toEqual(whole.slice(0, entries.length));
    }
    expect(reopened).toBeGreaterThan(1000);
  });
});

describe("a flipped bit", () => {
  test("is reported with its segment and offset, and no file changes", EXHAUSTIVE, async () => {
    const batches = [
      entriesOf(1, 2),
      [{ ...entryOf(3), data: null }],
      entriesOf(4, 5, 2, 220),
      [entryOf(6, 2)],
    ];
    const { bytes } = await logOf(batches);
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const disk = diskWith(flipBit(bytes, bit));

      const outcome = await reopen(disk).catch((error: unknown) => error);

      if (!(outcome instanceof WalError)) throw new Error(`bit ${bit} was not noticed`);
      expect(outcome.at?.segment, outcome.message).toBe(FIRST_SEGMENT_NAME);
      // The error must not point past the corrupt frame.
      expect(outcome.at!.offset).toBeLessThanOrEqual(bit >>> 3);
      expect(segmentNames(disk)).toEqual([FIRST_SEGMENT_NAME]);
    }
  });

  test("in a length field does not silently drop later records, unlike in etcd 2.3.8", async () => {
    using unpacked = unpackFixture("v238-basic");
    const bytes = fs.readFileSync(path.join(unpacked.dataDir, "member/wal", FIRST_SEGMENT_NAME));
    const frame = 280; // the offset of entry 3 in the dump
    for (let bit = 0; bit < 64; bit++) {
      const position = { segment: FIRST_SEGMENT_NAME, offset: frame };
      await expect(reopen(diskWith(flipBit(bytes, frame * 8 + bit)))).rejects.toMatchObject({
        code: "E_DAMAGED",
        at: position,
      });
    }
  });

  test("in an etcd 3.4.23 WAL is detected unless it is in the preallocated space", EXHAUSTIVE, async () => {
    using unpacked = unpackFixture("v3423-mixed-v3");
    const preallocated = fs.readFileSync(path.join(unpacked.dataDir, "member/wal", FIRST_SEGMENT_NAME));
    const end = 2920; // from the dump
    const bytes = preallocated.subarray(0, end + 1024);
    const whole = (await reopen(diskWith(bytes))).entries;
    for (let bit = 0; bit < bytes.length * 8; bit += 37) {
      const outcome = await reopen(diskWith(flipBit(bytes, bit))).catch((error: unknown) => error);

      if (bit < end * 8) expect(outcome).toBeInstanceOf(WalError);
      else expect(outcome).toMatchObject({ entries: whole });
    }
  });
});

describe("larger corruption", () => {
  test("rejects zeroed sectors that are followed by valid frames", async () => {
    const { bytes } = await logOf([entriesOf(1, 40, 1, 200)]);
    const holed = Buffer.from(bytes).fill(0, 1024, 2048);

    await expect(reopen(diskWith(holed))).rejects.toMatchObject({
      code: "E_CRC",
      at: { segment: FIRST_SEGMENT_NAME },
    });
  });

  test("rejects a frame with a corrupt length and body that is followed by valid frames", async () => {
    const { bytes } = await logOf([entriesOf(1, 10, 1, 50)]);
    const second = bytes.indexOf(Buffer.from([0x08, 2, 0x10]), 160) - 8;
    const hit = Buffer.from(bytes);
    hit[second + 2] = 0x7f; // the frame now appears to extend past the end
    hit[second + 30]! ^= 1; // and its CRC no longer matches

    await expect(reopen(diskWith(hit))).rejects.toMatchObject({
      code: "E_DAMAGED",
      at: { segment: FIRST_SEGMENT_NAME, offset: second },
    });
  });

  test("rejects trailing garbage", async () => {
    const { bytes } = await logOf([entriesOf(1, 4)]);
    const garbage = Buffer.alloc(64, 0xa5);

    await expect(reopen(diskWith(Buffer.concat([bytes, garbage])))).rejects.toMatchObject({
      code: "E_DAMAGED",
      at: { segment: FIRST_SEGMENT_NAME, offset: bytes.length },
    });
  });

  test("throws only WalError for arbitrary bytes", async () => {
    await checkProperty(
      property(uint8Array({ maxLength: 200 }), async (bytes) => {
        const outcome = await reopen(diskWith(bytes)).catch((error: unknown) => error);
        expect(outcome).toBeInstanceOf(WalError);
      }),
    );
  });
});
