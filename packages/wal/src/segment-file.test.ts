import { expect, test } from "vitest";
import { createLog, entryOf, stateOf } from "../test/support/log.ts";
import { SimulatedDisk } from "../test/support/simulated-disk.ts";

test("zeros are written a page at a time, so that Linux does not cache them in large pages", async () => {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk, { preallocate: true });
  await wal.raiseFormat(4);
  await wal.save(stateOf(0), [entryOf(1)], true);
  await wal.close();

  expect(Math.max(...disk.writes)).toBe(4_096);
});
