// Checks kvd's files with an independent parser. etcd 2.3.8 must be able to open them, so the WAL has no
// frame padding or trailing zeros, and its records are in etcd's order. Also tests the purging of old files.

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { get, put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";
import { wireFieldsOf } from "../../../../testing/harness/wire-message.ts";
import { WriteLoad } from "../../../../testing/harness/write-load.ts";

const LENGTH_BYTES = 8;
/** The test writes more than 128 MB of WAL and reads it three times. */
const LARGE_LOG = { timeout: 180_000 };
/** WAL record types. */
const [METADATA, ENTRY, STATE, CRC, SNAPSHOT] = [1n, 2n, 3n, 4n, 5n];

interface WrittenRecord {
  readonly type: bigint;
  /** The varint fields of the record's data, by field number. */
  readonly data: ReadonlyMap<number, bigint>;
}

test("the WAL has etcd 2.3.8's layout after crashes and restarts", async () => {
  const flags = ["--snapshot-count=100"];
  await using server = await startSingle(flags);
  for (let crash = 0; crash < 3; crash++) {
    const load = new WriteLoad([server.clientUrl], 8);
    await load.more(150);
    await server.crash();
    await load.stop();
    await server.start(flags);
  }
  await server.process.kill("SIGTERM");

  const names = await filesOf(server, "wal", ".wal");
  expect(names).toStrictEqual(["0000000000000000-0000000000000000.wal"]);
  const records = recordsOf(await readFile(join(server.dataDir, "member", "wal", names[0] ?? "")));

  expect(records.slice(0, 3).map(({ type }) => type)).toStrictEqual([CRC, METADATA, SNAPSHOT]);
  expect(records.slice(3).every(({ type }) => type === ENTRY || type === STATE || type === SNAPSHOT)).toBe(
    true,
  );
  expect(records[3]?.type).toBe(ENTRY);
  // A hard state follows the entries that it commits, and a snapshot covers only committed entries.
  let [last, commit, term] = [0n, 0n, 0n];
  for (const { type, data } of records.slice(3)) {
    if (type === ENTRY) {
      expect(data.get(3)).toBe(last + 1n);
      last = data.get(3) ?? 0n;
    } else if (type === STATE) {
      expect(data.get(3)).toBeLessThanOrEqual(last);
      expect(data.get(1)).toBeGreaterThanOrEqual(term);
      [commit, term] = [data.get(3) ?? 0n, data.get(1) ?? 0n];
    } else {
      expect(data.get(1)).toBeLessThanOrEqual(commit);
    }
  }
  // Every snapshot file must have a WAL record.
  const marked = records.filter(({ type }) => type === SNAPSHOT).map(({ data }) => data.get(1));
  for (const name of await filesOf(server, "snap", ".snap")) {
    expect(marked).toContain(BigInt(`0x${name.slice(17, 33)}`));
  }
});

test("purges files according to --max-snapshots and --max-wals without losing data", LARGE_LOG, async () => {
  await using server = await startSingle(["--snapshot-count=50"]);
  const large = "x".repeat(1_000_000);
  for (let n = 0; n < 144; n += 16) {
    const writes = Array.from({ length: 16 }, (_, i) => put(server.clientUrl, `/large/${i % 2}`, large));
    await Promise.all(writes);
  }
  await put(server.clientUrl, "/small", "1");
  await until("snapshots", async () => ((await filesOf(server, "snap", ".snap")).length > 1 ? true : null));
  expect((await filesOf(server, "wal", ".wal")).length).toBeGreaterThan(2);
  await server.process.kill("SIGTERM");

  await server.start(["--max-snapshots=1", "--max-wals=1"]);
  await until("the files to go", async () => {
    const [snapshots, segments] = [
      await filesOf(server, "snap", ".snap"),
      await filesOf(server, "wal", ".wal"),
    ];
    // like etcd 2.3.8, kvd keeps one extra segment
    return snapshots.length === 1 && segments.length <= 2 ? true : null;
  });
  await server.crash();
  await server.start();

  expect((await get(server.clientUrl, "/small")).value).toBe("1");
  expect((await get(server.clientUrl, "/large/1")).value?.length).toBe(large.length);
});

async function filesOf(server: Member, directory: string, extension: string): Promise<readonly string[]> {
  const names = await readdir(join(server.dataDir, "member", directory));
  return names.filter((name) => name.endsWith(extension)).toSorted();
}

/** Parses a segment, checking that unpadded frames fill it exactly. */
function recordsOf(bytes: Buffer): readonly WrittenRecord[] {
  const records: WrittenRecord[] = [];
  let at = 0;
  while (at < bytes.length) {
    const length = bytes.readBigUInt64LE(at); // padding would set the top byte
    expect(length, `length at ${at}`).toBeGreaterThan(0n);
    expect(length, `length at ${at}`).toBeLessThanOrEqual(BigInt(bytes.length - at - LENGTH_BYTES));
    const end = at + LENGTH_BYTES + Number(length);
    const fields = wireFieldsOf(bytes.subarray(at + LENGTH_BYTES, end));
    const data = fields.find(([number]) => number === 3)?.[1] ?? new Uint8Array();
    if (typeof data === "bigint") throw new Error(`data at ${at} is a number`);
    const type = fields.find(([number]) => number === 1)?.[1];
    if (typeof type !== "bigint") throw new Error(`no type at ${at}`);
    const numbers = wireFieldsOf(data).filter(
      (field): field is [number, bigint] => typeof field[1] === "bigint",
    );
    records.push({ type, data: new Map(numbers) });
    at = end;
  }
  expect(at).toBe(bytes.length);
  return records;
}
