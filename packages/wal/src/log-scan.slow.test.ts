import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { EntryType } from "@kv/raft";
import type { Entry } from "@kv/raft";
import { parseNodeId } from "@kv/raft/codec";
import { describe, expect, test } from "vitest";
import { RECORDED_MEMBERS, readDump, unpackFixture } from "../test/support/disk-fixtures.ts";
import type { FramePosition } from "./errors.ts";
import { nodeFileSystem } from "./file-system.ts";
import { readLog } from "./log-reader.ts";
import { readAfterCorruption, scanLog } from "./log-scan.ts";
import type { LogScan } from "./log-scan.ts";
import { readSnapshots } from "./snap/inspect.ts";
import { Snapshotter } from "./snap/snapshotter.ts";
import { Wal } from "./wal.ts";

const BEGINNING = { index: 0, term: 0 };
const FIRST = "0000000000000000-0000000000000000.wal";
// Three recordings have 64 MB segments, which are slow to unpack on a busy machine.
const LARGE_LOG = { timeout: 60_000 };

interface ScanResult {
  readonly scan: LogScan;
  readonly settled: Entry[];
  readonly listed: { readonly index: number; readonly at: FramePosition }[];
}

async function scan(directory: string, at = BEGINNING): Promise<ScanResult> {
  const settled: Entry[] = [];
  const listed: ScanResult["listed"] = [];
  const visitor = {
    onEntry: (entry: Entry, place: FramePosition) => void listed.push({ index: entry.index, at: place }),
    onSettled: (entries: readonly Entry[]) => void settled.push(...entries),
  };
  return { scan: await scanLog(directory, { at, fileSystem: nodeFileSystem, visitor }), settled, listed };
}

/** Summarizes entries, because a deep comparison of megabytes of data takes minutes. */
function shapesOf(entries: readonly Entry[]): unknown[] {
  return entries.map(({ index, term, type, data }) => [index, term, type, data?.length]);
}

describe.each(RECORDED_MEMBERS)("$name", (member) => {
  test("reports every dumped entry with its position and agrees with readLog", LARGE_LOG, async () => {
    using unpacked = unpackFixture(member.fixture);
    const wal = path.join(unpacked.dataDir, member.wal);
    const snapshot = await new Snapshotter(path.join(unpacked.dataDir, member.snap), {
      fileSystem: nodeFileSystem,
    }).load({ readOnly: true });
    const at = snapshot?.meta ?? BEGINNING;

    const { scan: found, settled, listed } = await scan(wal, at);

    const dumped = readDump(member).flatMap(({ file, records }) => {
      const end = records.findIndex(({ crcOK }) => crcOK === false);
      const good = end < 0 ? records : records.slice(0, end);
      return good
        .filter(({ type }) => type === "entry")
        .map(({ offset, value }) => ({ index: value?.["Index"], at: { segment: file, offset } }));
    });
    expect(listed).toEqual(dumped);
    if (member.fixture === "v238-crc-flip") {
      expect(found.error).toMatchObject({ code: "E_CRC", at: { segment: FIRST, offset: 3147 } });
      return;
    }
    expect(found).toMatchObject({ error: null, oldError: null, lostEnd: null, hasSnapshotRecord: true });
    const whole = await readLog(wal, { at, fileSystem: nodeFileSystem });
    expect(shapesOf([...settled, ...found.open])).toEqual(shapesOf(whole.entries));
    expect(found.metadata).toEqual(whole.metadata);
    expect(found.hasPadding).toBe(member.fixture.startsWith("v3423"));
    expect(found.torn?.isZero ?? null).toBe(
      { "v238-torn-body": false, "v238-zero-tail": true }[member.fixture] ?? null,
    );
  });
});

test("settles most entries of a long WAL during the scan", async () => {
  using unpacked = unpackFixture("v238-snapshots");

  const { scan: found, settled } = await scan(path.join(unpacked.dataDir, "member/wal"));

  expect(settled.length + found.open.length).toBe(1052);
  expect(found.open.length).toBeLessThan(10);
});

test("settles only entries that can no longer be overwritten", async () => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-scan-"));
  try {
    const [nodeId, clusterId] = [parseNodeId("a"), parseNodeId("c")];
    const options = { fileSystem: nodeFileSystem, lockless: true, metadata: { nodeId, clusterId } };
    await using wal = await Wal.create(directory, options);
    const save = (term: number, commit: number, ...indexes: readonly number[]): Promise<void> => {
      const entries = indexes.map((index) => ({ type: EntryType.Normal, term, index, data: null }));
      return wal.save({ term, vote: nodeId, commit }, entries, false);
    };
    await save(1, 1, 1, 2, 3, 4);
    await save(1, 2);
    await save(2, 2);
    await save(2, 2, 3);

    const { scan: found, settled } = await scan(directory);

    expect(found.error).toBeNull();
    expect(settled.map(({ index, term }) => [index, term])).toEqual([
      [1, 1],
      [2, 1],
    ]);
    expect(found.open.map(({ index, term }) => [index, term])).toEqual([[3, 2]]);
  } finally {
    fs.rmSync(directory, { recursive: true });
  }
});

test("finds the entries after a corrupt record, including in later segments", async () => {
  using unpacked = unpackFixture("v2013-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const { listed } = await scan(wal);
  const victim = listed[149]!;
  flipBit(path.join(wal, victim.at.segment), victim.at.offset + 30);

  const { scan: found } = await scan(wal);
  const remains: number[] = [];
  for await (const { entry } of readAfterCorruption(wal, found.error!.at!, nodeFileSystem))
    remains.push(entry.index);

  expect(found.error).toMatchObject({ code: "E_CRC", at: victim.at });
  expect(found.lastIndex).toBe(149);
  expect(remains).toEqual(Array.from({ length: 145 }, (_, i) => 150 + i));
});

test("reports corruption in an obsolete segment separately", async () => {
  using unpacked = unpackFixture("v2013-purged-wal");
  const wal = path.join(unpacked.dataDir, "member/wal");
  const [oldest = ""] = fs.readdirSync(wal).toSorted();
  flipBit(path.join(wal, oldest), 100);

  const { scan: found } = await scan(wal, { index: 610, term: 2 });

  expect(found).toMatchObject({ error: null, lastIndex: 658 });
  expect(found.oldError?.at?.segment).toBe(oldest);
});

test("reports a missing middle segment as E_GAP", async () => {
  using unpacked = unpackFixture("v2013-snapshots");
  const wal = path.join(unpacked.dataDir, "member/wal");
  fs.rmSync(path.join(wal, "0000000000000001-0000000000000066.wal"));

  const { scan: found } = await scan(wal);

  expect(found.error).toMatchObject({ code: "E_GAP", at: null });
});

test("reports the entries of a WAL whose first segment is missing", async () => {
  using unpacked = unpackFixture("v2013-purged-wal");

  const { scan: found, settled, listed } = await scan(path.join(unpacked.dataDir, "member/wal"));

  expect(found).toMatchObject({ error: { code: "E_NO_SEGMENT" }, lastIndex: 0, open: [] });
  expect(found.metadata?.nodeId).toBe("bfe349777fcbd581");
  expect(settled).toEqual([]);
  expect([listed[0]?.index, listed.at(-1)?.index]).toEqual([367, 658]);
});

test("readSnapshots yields the newest first and explains corrupt files", async () => {
  using unpacked = unpackFixture("v238-corrupt-snap");
  const snap = path.join(unpacked.dataDir, "member/snap");
  const before = fs.readdirSync(snap);

  const found: unknown[] = [];
  for await (const { snapshot, reason, isOwn } of readSnapshots(snap, nodeFileSystem)) {
    found.push([snapshot?.meta.index ?? null, reason === null, isOwn]);
  }

  const whole = [909, 808, 707, 606, 505].map((index) => [index, true, false]);
  expect(found).toEqual([[null, false, false], ...whole]);
  expect(fs.readdirSync(snap)).toEqual(before);
});

function flipBit(file: string, offset: number): void {
  const bytes = fs.readFileSync(file);
  bytes[offset]! ^= 1;
  fs.writeFileSync(file, bytes);
}
