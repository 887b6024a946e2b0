// Checks that recovery and the offline operations leave nothing in the page cache: a power loss afterwards changes no file.

import { Readable } from "node:stream";
import { EMPTY_CONF_STATE } from "@kv/raft";
import { expect, test } from "vitest";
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
import { SimulatedDisk } from "../test/support/simulated-disk.ts";
import { pathsOf } from "./data-dir.ts";
import { writeAll } from "./file-system.ts";
import { seedDataDir } from "./seed.ts";
import { BROKEN_SUFFIX } from "./segment.ts";
import { snapshotName, Snapshotter } from "./snap/snapshotter.ts";
import { truncateLog } from "./truncate.ts";

const POWER_LOSS = { keptShare: 0, isSizeKept: false, areNamesKept: false };
const FIRST_SEGMENT = `${WAL_DIR}/${FIRST_SEGMENT_NAME}`;
const PATHS = pathsOf("/data");
const META = { index: 5, term: 1, confState: { ...EMPTY_CONF_STATE, voters: [METADATA.nodeId] } };
const STATE = Buffer.from("state");

function filesOf({ files }: SimulatedDisk): Map<string, string> {
  return new Map([...files].map(([name, { bytes }]) => [name, bytes.toString("hex")]));
}

function expectDurable(disk: SimulatedDisk): void {
  expect(filesOf(disk.crash(POWER_LOSS))).toEqual(filesOf(disk));
}

/** Returns a disk with a WAL of two entries, and the offset of the second. */
async function twoEntries(): Promise<{ disk: SimulatedDisk; offset: number }> {
  const disk = new SimulatedDisk();
  const wal = await createLog(disk);
  await wal.save(stateOf(1), [entryOf(1)], true);
  const offset = disk.content(FIRST_SEGMENT).length;
  await wal.save(null, [entryOf(2)], true);
  return { disk, offset };
}

test("the copy of a torn segment is durable before the segment is replaced", async () => {
  const { disk } = await twoEntries();
  const torn = disk.content(FIRST_SEGMENT).subarray(0, -5);
  disk.overwrite(FIRST_SEGMENT, torn);
  const copies: unknown[] = [];
  disk.beforeOperation = (operation) => {
    if (operation === "rename")
      copies.push(filesOf(disk.crash(POWER_LOSS)).get(FIRST_SEGMENT + BROKEN_SUFFIX));
  };

  expect((await reopen(disk)).entries).toEqual([entryOf(1)]);

  expect(copies).toEqual([torn.toString("hex")]);
  expectDurable(disk);
});

test("a truncation is durable", async () => {
  const { disk, offset } = await twoEntries();
  const at = { segment: FIRST_SEGMENT_NAME, offset };

  const { lastIndex } = await truncateLog(WAL_DIR, { at, snapshot: BEGINNING, fileSystem: disk });

  expect(lastIndex).toBe(1);
  expectDurable(disk);
});

test("loading a snapshot that was copied without an fsync makes it durable", async () => {
  const [original, disk] = [new SimulatedDisk(), new SimulatedDisk()];
  const name = `${PATHS.snap}/${snapshotName(META)}`;
  await new Snapshotter(PATHS.snap, { fileSystem: original }).save(META, STATE);
  await disk.makeDirectory(PATHS.snap);
  await writeAll(await disk.open(name, "create"), original.content(name), 0);

  expect(await new Snapshotter(PATHS.snap, { fileSystem: disk }).load()).toMatchObject({ meta: META });

  expectDurable(disk);
});

test("a seed that replaces etcd's data is durable, and so is the removal of that data", async () => {
  const { disk } = await twoEntries();
  disk.overwrite(PATHS.v3Database, STATE);
  const fileSystem = Object.assign(disk, { lockDirectory: async () => ({ release: async () => {} }) });
  const seed = {
    metadata: METADATA,
    meta: META,
    state: Readable.from([STATE]),
    mayReplace: async () => true,
  };

  await seedDataDir({ dataDir: "/data", walDir: "" }, seed, fileSystem);

  expect(disk.files.has(PATHS.v3Database)).toBe(false);
  expectDurable(disk);
});
