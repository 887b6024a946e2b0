// Checks that any input to a WAL or snapshot is either rejected immediately or read back after a restart.

import { EMPTY_CONF_STATE, EntryType } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { encodeEntry, encodeHardState } from "@kv/raft/codec";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { sampled } from "../../../testing/support/sampled.mjs";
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
import { Snapshotter } from "./snap/snapshotter.ts";

/** Invalid data that an untyped caller might pass. */
const NO_BYTES: readonly unknown[] = ["text", [1], Uint32Array.of(1_000), new DataView(new ArrayBuffer(1))];

const anyFields = fc.record({
  term: fc.constantFrom(1, 1, 1, 2, 2, 3, 0, -1, 1.5),
  type: fc.constantFrom<number>(0, 0, 0, ...Object.values(EntryType), 7),
  data: fc.oneof(
    { weight: 5, arbitrary: fc.option(fc.uint8Array({ maxLength: 2 })) },
    fc.constantFrom(...NO_BYTES),
  ),
});
const anySave = fc.record({
  batch: fc.array(anyFields, { minLength: 1, maxLength: 2 }),
  isRestarted: fc.boolean(),
});

const plain = ({ data, ...rest }: Entry): object => ({ ...rest, data: [...(data ?? [])] });

test("reads back every entry that save accepted", async () => {
  await fc.assert(
    fc.property(fc.array(anySave, { maxLength: 8 }), async (saves) => {
      const disk = new SimulatedDisk();
      let wal = await createLog(disk);
      const saved: Entry[] = [];
      for (const { batch, isRestarted } of saves) {
        const entries = batch.map((fields, at) => ({ ...fields, index: saved.length + at + 1 }) as Entry);
        const outcome = await wal.save(stateOf(0, 3), entries, true).then(
          () => saved.push(...entries),
          (error: unknown) => error,
        );
        if (typeof outcome !== "number") expect(outcome).toMatchObject({ code: "E_ASSERT" });
        if (!isRestarted) continue;
        await wal.close();
        ({ wal } = await reopen(disk));
      }
      await wal.close();

      expect((await reopen(disk)).entries.map(plain)).toEqual(saved.map(plain));
    }),
    { numRuns: sampled(500) },
  );
});

/** Builds a WAL with one entry, followed by an entry record that contains `data`. */
function logWith(data: Uint8Array): SimulatedDisk {
  const encoder = new Encoder(0);
  encoder.putCrc();
  encoder.putMetadata(encodeMetadata(METADATA));
  encoder.putSnapshotPosition(BEGINNING);
  encoder.putEntry(entryOf(1));
  encoder.putRecord(RecordType.Entry, data);
  encoder.putState(stateOf(1, 2));
  const disk = new SimulatedDisk();
  disk.overwrite(`${WAL_DIR}/${FIRST_SEGMENT_NAME}`, encoder.take());
  return disk;
}

describe("the empty entry that leaves a joint configuration", () => {
  const leave = { type: EntryType.ConfChangeV2, term: 2, index: 2, data: null };

  test("round-trips, even if it overwrites another entry", async () => {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk);
    await wal.save(stateOf(1), [entryOf(1), entryOf(2)], true);

    await wal.save(stateOf(2, 2), [leave], true);
    await wal.close();

    expect((await reopen(disk)).entries.map(plain)).toEqual([entryOf(1), leave].map(plain));
  });

  test("is read in the encoding of earlier versions", async () => {
    expect((await reopen(logWith(encodeEntry(leave)))).entries).toEqual([entryOf(1), leave]);
  });

  test("is not confused with a hard state whose record type is corrupt", async () => {
    const disk = logWith(encodeHardState(stateOf(1, 2)));

    await expect(reopen(disk)).rejects.toMatchObject({ code: "E_DAMAGED" });
  });
});

test.each([
  ["entries", null, 2],
  ["a snapshot", { index: 2, term: 1 }, 3],
])("accepts a lower term after a leader has overwritten the log with %s", async (_, at, index) => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  await wal.save(stateOf(0, 3), [entryOf(1), entryOf(2, 2)], true);
  if (at !== null) await wal.saveSnapshotRecord(at);

  await wal.save(null, [entryOf(index)], true);
  await wal.save(null, [entryOf(index + 1)], true);
  await wal.close();

  expect((await reopen(disk, at ?? undefined)).entries.slice(-2)).toEqual([
    entryOf(index),
    entryOf(index + 1),
  ]);
});

test.each(NO_BYTES.map((chunk) => [chunk]))("rejects %o as a snapshot chunk", async (chunk) => {
  const disk = new SimulatedDisk();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(chunk as Uint8Array);
  }

  const saved = new Snapshotter("/snap", { fileSystem: disk }).save(
    { index: 1, term: 1, confState: EMPTY_CONF_STATE },
    chunks(),
  );

  await expect(saved).rejects.toMatchObject({ code: "E_FAILED", cause: { code: "E_ASSERT" } });
  expect([...disk.files.keys()]).toEqual([]);
});
