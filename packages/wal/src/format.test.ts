import { expect, test } from "vitest";
import { backUp } from "./backup.ts";
import { pathsOf } from "./data-dir.ts";
import { Decoder } from "./decoder.ts";
import { readLog } from "./log-reader.ts";
import { scanLog } from "./log-scan.ts";
import {
  BEGINNING,
  createLog,
  entriesOf,
  reopen,
  segmentNames,
  stateOf,
  WAL_DIR,
} from "../test/support/log.ts";
import { RecordType } from "./record.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

const SMALL = { segmentSizeBytes: 300 };

function formatRecordCounts(disk: SimulatedDisk): number[] {
  return segmentNames(disk).map((name) => {
    const decoder = new Decoder(disk.content(`${WAL_DIR}/${name}`), null);
    let count = 0;
    while (decoder.next()) if (decoder.type === RecordType.Format) count++;
    return count;
  });
}

test("every segment from the raise on has one format record, also after reopening", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk, SMALL);
  await wal.save(stateOf(10), entriesOf(1, 10), true);
  await wal.raiseFormat(2);
  await wal.raiseFormat(2);
  await wal.save(stateOf(20), entriesOf(11, 20), true);
  await wal.close();
  const reopened = await reopen(disk, BEGINNING, SMALL);
  await reopened.wal.save(stateOf(30), entriesOf(21, 30), true);

  expect(reopened.entries).toHaveLength(20);
  expect(formatRecordCounts(disk)).toEqual([0, 1, 1, 1]);
});

test("a backup keeps the format", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  await wal.raiseFormat(2);
  const places = { source: pathsOf("/data"), target: pathsOf("/backup") };

  await backUp(places, { fileSystem: disk, random: (bytes) => bytes.fill(7) });

  expect(await readLog(places.target.wal, { at: BEGINNING, fileSystem: disk })).toMatchObject({ format: 2 });
});

test("a newer format is rejected, and is not reported as corruption", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  // @ts-expect-error -- a later release
  await wal.raiseFormat(6);
  await wal.close();

  await expect(reopen(disk)).rejects.toMatchObject({ code: "E_LAYOUT" });
  await expect(scanLog(WAL_DIR, { at: BEGINNING, fileSystem: disk })).rejects.toMatchObject({
    code: "E_LAYOUT",
  });
});
