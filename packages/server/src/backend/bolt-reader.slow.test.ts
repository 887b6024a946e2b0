import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { temporaryDirectory } from "../../test/support/server.ts";
import { readBolt } from "./bolt-reader.ts";
import { readV3Database } from "./cluster-metadata.ts";

const RECORDING = join(import.meta.dirname, "../../../../conformance/fixtures/disk/v3423-v2only/data.tar.gz");
const PAGE_BYTES = 4_096;

/** Extracts only the database from a directory recorded from etcd 3.4.23. */
function recordedDatabase(directory: string): string {
  unpackArchive(RECORDING, directory, { only: "data/member/snap/db" });
  return join(directory, "data/member/snap/db");
}

/** Builds a leaf page, or a branch page if the values are page IDs. */
function page(
  id: number,
  flags: 1 | 2,
  items: readonly (readonly [key: string, value: Buffer | number])[],
): Buffer {
  const bytes = Buffer.alloc(PAGE_BYTES);
  bytes.writeBigUInt64LE(BigInt(id), 0);
  bytes.writeUInt16LE(flags, 8);
  bytes.writeUInt16LE(items.length, 10);
  let end = 16 + items.length * 16;
  for (const [i, [key, value]] of items.entries()) {
    const start = 16 + i * 16;
    const isBucket = typeof value !== "number" && value.length === 16;
    if (typeof value === "number") {
      bytes.writeUInt32LE(end - start, start);
      bytes.writeUInt32LE(key.length, start + 4);
      bytes.writeBigUInt64LE(BigInt(value), start + 8);
    } else {
      bytes.writeUInt32LE(isBucket ? 1 : 0, start);
      bytes.writeUInt32LE(end - start, start + 4);
      bytes.writeUInt32LE(key.length, start + 8);
      bytes.writeUInt32LE(value.length, start + 12);
    }
    end += bytes.write(key, end);
    if (typeof value !== "number") end += value.copy(bytes, end);
  }
  return bytes;
}

/** Builds the value of a non-inline bucket. */
function bucket(root: number): Buffer {
  const value = Buffer.alloc(16);
  value.writeBigUInt64LE(BigInt(root));
  return value;
}

test("reads cluster metadata written by etcd 3", async () => {
  await using directory = await temporaryDirectory();

  expect(readV3Database(recordedDatabase(directory.path))).toEqual({
    consistentIndex: 202,
    clusterVersion: "3.4.0",
    hasKeys: false,
    members: [
      {
        id: "98b2db2f351f9f72",
        name: "v3423-v2only",
        peerURLs: ["http://127.0.0.1:22021"],
        clientURLs: ["http://127.0.0.1:22020"],
        isLearner: false,
      },
    ],
  });
});

test("finds buckets and keys under branch pages", async () => {
  await using directory = await temporaryDirectory();
  const path = recordedDatabase(directory.path);
  const names = ["a", "b", "c", "d"];
  const pages = [
    page(2, 1, [
      ["a", 3],
      ["c", 4],
    ]),
    page(3, 2, [
      ["a", bucket(5)],
      ["b", bucket(6)],
    ]),
    page(4, 2, [
      ["c", bucket(7)],
      ["d", bucket(8)],
    ]),
    ...names.map((name, i) => page(5 + i, 2, [[`in ${name}`, Buffer.from(name)]])),
  ];
  // Both recorded meta pages are valid. Give the newer one a new root and checksum.
  const metas = readFileSync(path).subarray(0, 2 * PAGE_BYTES);
  const newest =
    metas.readBigUInt64LE(16 + 48) > metas.readBigUInt64LE(PAGE_BYTES + 16 + 48) ? 0 : PAGE_BYTES;
  const meta = metas.subarray(newest + 16, newest + 16 + 64);
  meta.writeBigUInt64LE(2n, 16);
  let hash = 0xcbf29ce484222325n;
  for (const byte of meta.subarray(0, 56))
    hash = ((hash ^ BigInt(byte)) * 0x100000001b3n) & 0xffffffffffffffffn;
  meta.writeBigUInt64LE(hash, 56);
  writeFileSync(path, Buffer.concat([metas, ...pages]));

  const found = readBolt(path, (open) => names.map((name) => [...open(name)].map(String)));

  expect(found).toEqual(names.map((name) => [`in ${name},${name}`]));
  expect(readBolt(path, (open) => [...open("e"), ...open("")])).toEqual([]);
});

test("falls back to the other meta page, and fails if both are corrupt", async () => {
  await using directory = await temporaryDirectory();
  const path = recordedDatabase(directory.path);
  const bytes = readFileSync(path);

  for (const offset of [0, PAGE_BYTES]) {
    const corrupted = Buffer.from(bytes);
    corrupted[offset + 40]! ^= 1;
    writeFileSync(path, corrupted);
    expect(readV3Database(path).consistentIndex).toBeGreaterThan(0);
  }
  writeFileSync(path, Buffer.alloc(3 * PAGE_BYTES));
  expect(() => readV3Database(path)).toThrow("not an etcd 3 database, or its meta pages are corrupt");
});

test("a truncated file yields the correct result or a BoltError", async () => {
  await using directory = await temporaryDirectory();
  const path = recordedDatabase(directory.path);
  const { length } = readFileSync(path);
  const whole = readV3Database(path);

  for (let size = length; size >= 0; size -= PAGE_BYTES) {
    truncateSync(path, size);
    try {
      expect(readV3Database(path)).toEqual(whole);
    } catch (error) {
      expect(error).toMatchObject({ name: "BoltError" });
    }
  }
});
