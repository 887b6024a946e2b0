import * as fs from "node:fs";
import * as path from "node:path";
import type { Entry } from "@kv/raft";
import { describe, expect, test } from "vitest";
import { truncateLog } from "./truncate.ts";
import { unpackFixture } from "../test/support/disk-fixtures.ts";
import type { FramePosition } from "./errors.ts";
import { nodeFileSystem } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { scanLog } from "./log-scan.ts";
import { createLog, entryOf, reopen, segmentNames, stateOf, WAL_DIR } from "../test/support/log.ts";
import { SimulatedDisk, systemError } from "../test/support/simulated-disk.ts";
import { Wal } from "./wal.ts";

const BEGINNING = { index: 0, term: 0 };
const FIRST = "0000000000000000-0000000000000000.wal";
const OPTIONS = { fileSystem: nodeFileSystem, lockless: true };

/** Returns the position of each entry, by index. */
async function positionsIn(wal: string): Promise<Map<number, FramePosition>> {
  const places = new Map<number, FramePosition>();
  const visitor = {
    onEntry: ({ index }: { index: number }, at: FramePosition) => void places.set(index, at),
  };
  await scanLog(wal, { at: BEGINNING, fileSystem: nodeFileSystem, visitor });
  return places;
}

function contentsOf(directory: string): Map<string, string> {
  const names = fs.readdirSync(directory);
  return new Map(names.map((name) => [name, fs.readFileSync(path.join(directory, name), "base64")]));
}

test("truncates at any entry and leaves a WAL that opens", async () => {
  using unpacked = unpackFixture("v238-basic");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const places = await positionsIn(wal);
  const original = fs.readFileSync(path.join(wal, FIRST));

  for (const [index, at] of places) {
    fs.rmSync(wal, { recursive: true });
    fs.mkdirSync(wal);
    fs.writeFileSync(path.join(wal, FIRST), original);

    const { kept, lastIndex } = await truncateLog(wal, {
      at,
      snapshot: BEGINNING,
      fileSystem: nodeFileSystem,
    });

    expect({ kept, lastIndex }).toEqual({ kept: [`${FIRST}.cut.broken`], lastIndex: index - 1 });
    expect(fs.readFileSync(path.join(wal, `${FIRST}.cut.broken`)).equals(original)).toBe(true);
    await using opened = await Wal.open(wal, { ...OPTIONS, at: BEGINNING });
    expect((await opened.readAll()).entries).toHaveLength(index - 1);
  }
});

test("renames later segments without overwriting earlier copies", async () => {
  using unpacked = unpackFixture("v2013-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const before = contentsOf(wal);
  const [first = "", second = "", third = ""] = [...before.keys()].toSorted();
  fs.writeFileSync(path.join(wal, `${third}.cut.broken`), "of an earlier day");
  const at = (await positionsIn(wal)).get(150)!;

  const { kept } = await truncateLog(wal, { at, snapshot: BEGINNING, fileSystem: nodeFileSystem });

  expect(kept).toEqual([`${second}.cut.broken`, `${third}.cut.2.broken`]);
  const after = contentsOf(wal);
  expect(after.get(`${second}.cut.broken`)).toBe(before.get(second));
  expect(after.get(`${third}.cut.2.broken`)).toBe(before.get(third));
  expect(Buffer.from(after.get(`${third}.cut.broken`)!, "base64").toString()).toBe("of an earlier day");
  expect(after.get(first)).toBe(before.get(first));
  expect(after.has(third)).toBe(false);
  const { error, lastIndex } = await scanLog(wal, { at: BEGINNING, fileSystem: nodeFileSystem });
  expect({ error, lastIndex }).toEqual({ error: null, lastIndex: 149 });
});

test("a later torn-tail repair does not overwrite the saved copy", async () => {
  using unpacked = unpackFixture("v238-basic");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const original = fs.readFileSync(path.join(wal, FIRST));
  const at = [...(await positionsIn(wal)).values()].at(-1)!;
  const { kept } = await truncateLog(wal, { at, snapshot: BEGINNING, fileSystem: nodeFileSystem });
  fs.appendFileSync(path.join(wal, FIRST), Buffer.alloc(7));

  await using opened = await Wal.open(wal, { ...OPTIONS, at: BEGINNING });
  await opened.readAll();

  expect(fs.readdirSync(wal)).toContain(`${FIRST}.broken`);
  expect(fs.readFileSync(path.join(wal, kept[0]!)).equals(original)).toBe(true);
});

test("removes a whole segment if truncated at offset 0", async () => {
  using unpacked = unpackFixture("v2013-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const third = fs.readdirSync(wal).toSorted().at(-1)!;

  const at = { segment: third, offset: 0 };
  const { kept } = await truncateLog(wal, { at, snapshot: BEGINNING, fileSystem: nodeFileSystem });

  expect(kept).toEqual([`${third}.cut.broken`]);
  await using opened = await Wal.open(wal, { ...OPTIONS, at: BEGINNING });
  expect((await opened.readAll()).entries.at(-1)?.index).toBe(202);
});

test("opens at the snapshot if truncated before it", async () => {
  using unpacked = unpackFixture("v238-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const at = (await positionsIn(wal)).get(500)!;
  const snapshot = { index: 1010, term: 2 };

  const { lastIndex } = await truncateLog(wal, { at, snapshot, fileSystem: nodeFileSystem });

  expect(lastIndex).toBe(1010);
  await using opened = await Wal.open(wal, { ...OPTIONS, at: snapshot });
  expect(await opened.readAll()).toMatchObject({ entries: [], hardState: { term: 2, commit: 1010 } });
});

test.each([
  ["inside of a record", { segment: FIRST, offset: 3148 }, /no record begins there|not the end/],
  ["after a corrupt record", { segment: FIRST, offset: 3269 }, /crc mismatch/],
  ["in the header records", { segment: FIRST, offset: 12 }, /truncation would remove the whole WAL/],
  ["in no segment", { segment: "x.wal", offset: 0 }, /no segment/],
])("rejects a position %s before calling onChecked", async (_name, at, message) => {
  using unpacked = unpackFixture("v238-crc-flip");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const before = contentsOf(wal);
  let wasAsked = false;
  const onChecked = (): Promise<void> => {
    wasAsked = true;
    return Promise.resolve();
  };

  const cut = truncateLog(wal, { at, snapshot: BEGINNING, fileSystem: nodeFileSystem, onChecked });

  await expect(cut).rejects.toThrow(message);
  expect(wasAsked).toBe(false);
  expect(contentsOf(wal)).toEqual(before);
});

test("changes nothing if the disk is full", async () => {
  using unpacked = unpackFixture("v2013-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const before = contentsOf(wal);
  const at = (await positionsIn(wal)).get(150)!;
  const fileSystem: FileSystem = {
    ...nodeFileSystem,
    open: async (name, mode, permissions) => {
      const file = await nodeFileSystem.open(name, mode, permissions);
      if (mode === "create")
        file.datasync = () => Promise.reject(new Error("ENOSPC: no space left on device"));
      return file;
    },
  };

  await expect(truncateLog(wal, { at, snapshot: BEGINNING, fileSystem })).rejects.toThrow("no space left");

  expect(contentsOf(wal)).toEqual(before);
});

describe.each([
  ["without a snapshot", BEGINNING, 4],
  ["with a snapshot after the corruption", { index: 6, term: 1 }, 6],
])("an interrupted truncation %s", (_name, snapshot, expected) => {
  /** Builds three segments, with entry 5 in the second one corrupt. */
  async function corruptLog(): Promise<{ readonly disk: SimulatedDisk; readonly at: FramePosition }> {
    const disk = new SimulatedDisk();
    const wal = await createLog(disk, { segmentSizeBytes: 300 });
    for (let index = 1; index <= 12; index++) await wal.save(stateOf(index), [entryOf(index, 1, 40)], true);
    if (snapshot.index > 0) await wal.saveSnapshotRecord(snapshot);
    await wal.close();
    let at: FramePosition | null = null;
    const onEntry = ({ index }: Entry, place: FramePosition): void => {
      if (index === 5) at = place;
    };
    await scanLog(WAL_DIR, { at: BEGINNING, fileSystem: disk, visitor: { onEntry } });
    const { segment, offset } = at!;
    const bytes = Buffer.from(disk.content(`${WAL_DIR}/${segment}`));
    bytes[offset + 40]! ^= 1;
    disk.overwrite(`${WAL_DIR}/${segment}`, bytes);
    return { disk, at: { segment, offset } };
  }

  test.each([true, false])(
    "can be repeated without further loss (directory entries survive: %s)",
    async (areNamesKept) => {
      for (let failing = 1; ; failing++) {
        const { disk, at } = await corruptLog();
        const before = segmentNames(disk).map((name) => disk.content(`${WAL_DIR}/${name}`).toString("hex"));
        let count = 0;
        disk.beforeOperation = (operation, file) => {
          if (operation !== "read" && ++count === failing) throw systemError("EIO", file);
        };
        const isDone = await truncateLog(WAL_DIR, { at, snapshot, fileSystem: disk }).then(
          () => true,
          () => false,
        );

        const after = disk.crash({ keptShare: areNamesKept ? 1 : 0, isSizeKept: false, areNamesKept });
        for (let attempt = 0; attempt < 3; attempt++) {
          const { error } = await scanLog(WAL_DIR, { at: snapshot, fileSystem: after });
          if (error === null) break;
          await truncateLog(WAL_DIR, { at: error.at!, snapshot, fileSystem: after });
        }

        const { wal, entries } = await reopen(after, snapshot);
        expect(snapshot.index + entries.length).toBe(expected);
        await wal.close();
        const kept = segmentNames(after).map((name) => after.content(`${WAL_DIR}/${name}`).toString("hex"));
        // Skip the first segment, which opening rewrites with the same entries.
        for (const bytes of before.slice(1)) expect(kept).toContain(bytes);
        if (isDone) break;
      }
    },
  );
});

test("changes nothing if onChecked throws", async () => {
  using unpacked = unpackFixture("v238-crc-flip");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const before = contentsOf(wal);

  const at = { segment: FIRST, offset: 3147 };

  await expect(
    truncateLog(wal, { at, snapshot: BEGINNING, fileSystem: nodeFileSystem, onChecked: reject }),
  ).rejects.toThrow("no");
  expect(contentsOf(wal)).toEqual(before);
});

function reject(): Promise<void> {
  return Promise.reject(new Error("no"));
}
