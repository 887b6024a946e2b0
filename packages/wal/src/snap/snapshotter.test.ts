import { EMPTY_CONF_STATE } from "@kv/raft";
import type { NodeId, SnapshotMeta } from "@kv/raft";
import { encodeSnapshot } from "@kv/raft/codec";
import { Writer } from "@kv/raft/internal";
import { array, assert as checkProperty, property, uint8Array } from "fast-check";
import { describe, expect, test } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { crc32c } from "../crc32c.ts";
import { SimulatedDisk, systemError } from "../../test/support/simulated-disk.ts";
import type { DiskOperation } from "../../test/support/simulated-disk.ts";
import { Snapshotter } from "./snapshotter.ts";

const DIR = "/data/member/snap";
const LOST_POWER = { keptShare: 0, isSizeKept: false, areNamesKept: false } as const;

function metaAt(index: number, term = 2): SnapshotMeta {
  return { index, term, confState: { ...EMPTY_CONF_STATE, voters: ["a", "ffffffffffffffff"] as NodeId[] } };
}

function on(disk: SimulatedDisk, warnings: string[] = []): Snapshotter {
  return new Snapshotter(DIR, {
    fileSystem: disk,
    logger: { warn: (_, fields) => warnings.push(String(fields?.["code"])) },
  });
}

async function* slowly(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield await Promise.resolve(chunk);
}

async function* failing(): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(10);
  throw await Promise.resolve(new Error("the source failed"));
}

function names(disk: SimulatedDisk): string[] {
  return [...disk.files.keys()].map((name) => name.slice(DIR.length + 1)).toSorted();
}

describe("a saved snapshot", () => {
  test("round-trips for any chunking", async () => {
    await checkProperty(
      property(array(uint8Array({ maxLength: 400 }), { maxLength: 6 }), async (chunks) => {
        const whole = Buffer.concat(chunks);
        const contents: Buffer[] = [];
        for (const data of [whole, chunks, slowly(chunks)]) {
          const disk = new SimulatedDisk();
          await on(disk).save(metaAt(505), data);
          const snapshot = await on(disk.crash(LOST_POWER)).load();
          expect(snapshot?.meta).toEqual(metaAt(505));
          expect(Buffer.compare(snapshot!.data!, whole)).toBe(0);
          contents.push(disk.content(`${DIR}/0000000000000002-00000000000001f9.snap`));
        }
        expect(contents[1]).toEqual(contents[0]);
        expect(contents[2]).toEqual(contents[0]);
      }),
      { numRuns: sampled(50) },
    );
  });

  test("is written in chunks of at most 1 MiB with periodic fsyncs", async () => {
    const disk = new SimulatedDisk();
    const data = new Uint8Array(9 * 1024 * 1024 + 5).map((_, i) => i);

    await on(disk).save(metaAt(7), data);

    expect(Math.max(...disk.writes)).toBe(1024 * 1024);
    expect(disk.datasyncCount).toBe(3);
    expect(Buffer.compare((await on(disk).load())!.data!, data)).toBe(0);
  });

  test("is not read into memory if it is large and corrupt", async () => {
    const disk = new SimulatedDisk();
    await on(disk).save(metaAt(1), new Uint8Array(5));
    disk.overwrite(`${DIR}/0000000000000002-0000000000000002.snap`, new Uint8Array(17 * 1024 * 1024));
    let largeOpenCount = 0;
    disk.beforeOperation = (operation, file) => {
      if (operation === "open" && file.endsWith("2.snap")) largeOpenCount++;
    };
    const warnings: string[] = [];

    const snapshot = await on(disk, warnings).load({ lazySnapshot: true });

    expect([snapshot?.meta.index, warnings, largeOpenCount]).toEqual([1, ["snapshot-corrupt"], 1]);
    expect(names(disk).at(-1)).toMatch(/\.broken$/);
  });

  test.each([1, 256 * 1024, 600_000])("of %i bytes can be loaded lazily", async (sizeBytes) => {
    const disk = new SimulatedDisk();
    const state = new Uint8Array(sizeBytes).map((_, i) => i % 251);
    await on(disk).save(metaAt(1), state);

    const snapshot = await on(disk).load({ lazySnapshot: true });

    expect(snapshot).toMatchObject({ meta: metaAt(1), data: null, source: { sizeBytes } });
    for (const chunks of [snapshot!.source!.read(), snapshot!.source!.readReusingBuffer!()]) {
      const copies: Buffer[] = [];
      for await (const chunk of chunks) copies.push(Buffer.from(chunk));
      expect(Buffer.concat(copies).equals(state)).toBe(true);
    }
  });

  test.each([false, true])("is not loaded if any bit is flipped (lazy: %j)", async (lazySnapshot) => {
    const disk = new SimulatedDisk();
    await on(disk).save(metaAt(1), Buffer.from("state"));
    const file = `${DIR}/${names(disk)[0]!}`;
    const bytes = disk.content(file);
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const flipped = Buffer.from(bytes);
      flipped[bit >>> 3]! ^= 1 << (bit & 7);
      const corrupt = new SimulatedDisk();
      corrupt.overwrite(file, flipped);
      expect(await on(corrupt).load({ lazySnapshot }), `bit ${bit}`).toBeNull();
    }
  });
});

describe("loading", () => {
  test("returns the newest valid snapshot and renames corrupt ones", async () => {
    const disk = new SimulatedDisk();
    const warnings: string[] = [];
    await on(disk).save(metaAt(0x10, 1), Buffer.from("old"));
    await on(disk).save(metaAt(0x20, 1), Buffer.from("good"));
    disk.overwrite(`${DIR}/0000000000000001-0000000000000030.snap`, new Uint8Array());
    disk.overwrite(`${DIR}/0000000000000002-0000000000000030.snap`, Buffer.from("garbage"));

    const readOnly = await on(disk).load({ readOnly: true });
    expect(names(disk).filter((name) => name.endsWith(".broken"))).toEqual([]);
    const snapshot = await on(disk, warnings).load();

    expect(readOnly?.meta.index).toBe(0x20);
    expect(snapshot?.meta.index).toBe(0x20);
    expect(names(disk)).toEqual([
      "0000000000000001-0000000000000010.snap",
      "0000000000000001-0000000000000020.snap",
      "0000000000000001-0000000000000030.snap.broken",
      "0000000000000002-0000000000000030.snap.broken",
    ]);
    expect(warnings).toEqual(["snapshot-corrupt", "snapshot-corrupt"]);
  });

  test("removes leftovers of an interrupted save and warns about unknown files", async () => {
    const disk = new SimulatedDisk();
    const warnings: string[] = [];
    for (const name of ["0000000000000001-0000000000000030.snap.tmp", "tmp123", "db", ".replaced-etcd3-1"]) {
      disk.overwrite(`${DIR}/${name}`, new Uint8Array(1));
    }

    expect(await on(disk, warnings).load()).toBeNull();

    expect(names(disk)).toEqual([".replaced-etcd3-1", "db", "tmp123"]);
    expect(warnings).toEqual(["snapshot-dir-unknown-file"]);
  });

  test("lazily returns no source for an empty state", async () => {
    const disk = new SimulatedDisk();
    await disk.makeDirectory(DIR);
    const content = encodeSnapshot({ meta: metaAt(5), data: null });
    const file = new Writer();
    file.uint64(1, crc32c(content, 0));
    file.bytes(2, content);
    disk.overwrite(`${DIR}/0000000000000002-0000000000000005.snap`, file.take());

    expect(await on(disk).load({ lazySnapshot: true })).toEqual({ meta: metaAt(5), data: null });
  });

  test("returns null if the directory is missing", async () => {
    expect(await on(new SimulatedDisk()).load()).toBeNull();
  });

  test("does not treat an unreadable file as corrupt", async () => {
    const disk = new SimulatedDisk();
    await on(disk).save(metaAt(1), Buffer.from("state"));
    disk.beforeOperation = (operation, file) => {
      if (operation === "read") throw systemError("EMFILE", file);
    };

    await expect(on(disk).load()).rejects.toMatchObject({ code: "E_IO" });
    expect(names(disk)).toEqual(["0000000000000002-0000000000000001.snap"]);
  });
});

describe("after a failed write", () => {
  test.each([
    [false, "once it is loaded"],
    [true, "once it is found"],
  ])("an etcd snapshot, which is named before its fsync, is durable (lazy: %j) %s", async (lazySnapshot) => {
    const disk = new SimulatedDisk();
    await disk.makeDirectory(DIR);
    const content = encodeSnapshot({ meta: metaAt(5), data: Buffer.from("state") });
    const file = new Writer();
    file.uint64(1, crc32c(content, 0));
    file.bytes(2, content);
    const handle = await disk.open(`${DIR}/0000000000000002-0000000000000005.snap`, "create");
    const bytes = file.take();
    await handle.write(bytes, bytes.length, 0);
    disk.failOnce("datasync");
    await expect(handle.datasync()).rejects.toMatchObject({ code: "EIO" });

    await on(disk).load({ readOnly: true });
    expect(await on(disk.crash(LOST_POWER)).load()).toBeNull();
    await on(disk).load({ lazySnapshot });

    const found = await on(disk.crash(LOST_POWER)).load();
    expect(found?.meta).toEqual(metaAt(5));
    expect(Buffer.from(found!.data!).toString()).toBe("state");
  });

  test("a snapshot whose directory fsync failed is not loaded", async () => {
    const disk = new SimulatedDisk();
    await on(disk).save(metaAt(1), Buffer.from("old"));
    disk.failOnce("syncDirectory");
    await expect(on(disk).save(metaAt(2), Buffer.from("new"))).rejects.toMatchObject({ systemCode: "EIO" });

    expect((await on(disk).load())?.meta.index).toBe(1);
  });
});

describe("saving", () => {
  const OPERATIONS: readonly DiskOperation[] = ["open", "write", "datasync", "rename", "syncDirectory"];

  test.each(OPERATIONS)("keeps the previous snapshot if %s fails", async (broken) => {
    const disk = new SimulatedDisk();
    await on(disk).save(metaAt(1), Buffer.from("old"));
    disk.beforeOperation = (operation, file) => {
      if (operation === broken) throw systemError("ENOSPC", file);
    };

    await expect(on(disk).save(metaAt(2), Buffer.from("new"))).rejects.toMatchObject({ code: "E_FAILED" });

    const found = await on(disk.crash(LOST_POWER)).load();
    expect(found?.meta.index).toBe(1);
    expect(names(disk).filter((name) => name.endsWith(".tmp"))).toEqual([]);
  });

  test("leaves no file if the source fails", async () => {
    const disk = new SimulatedDisk();

    await expect(on(disk).save(metaAt(2), failing())).rejects.toMatchObject({ code: "E_FAILED" });

    expect(names(disk)).toEqual([]);
  });
});

describe("purging", () => {
  test("keeps the newest", async () => {
    const disk = new SimulatedDisk();
    const snapshotter = on(disk);
    for (const index of [3, 1, 4, 2]) await snapshotter.save(metaAt(index), Buffer.from("state"));

    expect(await snapshotter.purge({ maxSnapshots: 0 })).toEqual([]);
    expect(await snapshotter.purge({ maxSnapshots: -1 })).toEqual([]);
    expect(await snapshotter.purge({ maxSnapshots: 3 })).toEqual(["0000000000000002-0000000000000001.snap"]);
    expect((await snapshotter.purge({ maxSnapshots: 1 })).length).toBe(2);

    expect(names(disk)).toEqual(["0000000000000002-0000000000000004.snap"]);
  });
});
