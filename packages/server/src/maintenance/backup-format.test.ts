import { expect, test } from "vitest";
import { BackupDecoder, BackupError, backupFileName, encodeBackup } from "./backup-format.ts";

const header = {
  level: 0,
  clusterId: "c1",
  raftIndex: 9,
  raftTerm: 2,
  index: 7,
  time: "2026-01-02T03:04:05.678Z",
};
const SNAPSHOT = Buffer.from('{"Root":"\xff\\n"}', "latin1");

const RAW_SNAPSHOT = Buffer.from(`{"Root":#200,200:${"\n\xff".repeat(100)}}`, "latin1");

const LEVELS = [2, 3];
const snapshotAt = (level: number): Buffer => (level < 3 ? SNAPSHOT : RAW_SNAPSHOT);

async function* halves(bytes: Buffer): AsyncGenerator<Uint8Array> {
  yield* [bytes.subarray(0, 4), bytes.subarray(4)];
}

async function encoded(level: number): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of encodeBackup({ ...header, level }, halves(snapshotAt(level)))) chunks.push(chunk);
  return Buffer.concat(chunks);
}

function decode(file: Buffer, chunkBytes = file.length) {
  const decoder = new BackupDecoder();
  const parts: Uint8Array[] = [];
  for (let at = 0; at < file.length; at += chunkBytes)
    parts.push(decoder.push(file.subarray(at, at + chunkBytes)));
  return { ...decoder.end(), snapshot: Buffer.concat(parts) };
}

function failureOf(file: Buffer): string | null {
  try {
    decode(file, 50);
    return null;
  } catch (error) {
    if (!(error instanceof BackupError)) throw error;
    return error.code;
  }
}

test.each(LEVELS)("decodes the header and the snapshot at any chunk size (level %i)", async (level) => {
  const file = await encoded(level);
  for (let size = 1; size <= file.length; size++)
    expect(decode(file, size)).toMatchObject({ ...header, level, snapshot: snapshotAt(level) });
});

test.each(LEVELS)("reports every prefix of a backup as truncated (level %i)", async (level) => {
  const file = await encoded(level);
  for (let size = 0; size < file.length; size++)
    expect(failureOf(file.subarray(0, size))).toBe("E_TRUNCATED");
});

test.each(LEVELS)("rejects every flipped bit, and appended bytes (level %i)", async (level) => {
  const file = await encoded(level);
  for (let bit = 0; bit < 8 * file.length; bit++) {
    const flipped = Buffer.from(file);
    flipped.writeUInt8(file.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
    expect(failureOf(flipped)).not.toBeNull();
  }
  expect(failureOf(Buffer.concat([file, file]))).toBe("E_CORRUPT");
});

test("only a backup of level 3 has the version that earlier releases reject", async () => {
  expect(String(await encoded(2))).toMatch(/^{"format":"kv-backup","version":1,/);
  expect(String(await encoded(3))).toMatch(/^{"format":"kv-backup","version":2,/);
});

test("tells other files and newer formats from corruption", () => {
  for (const text of ['{"key":"/a"}\n', "x".repeat(10_000), "text", '{"format":"kv-backup","version":3}\n'])
    expect(failureOf(Buffer.from(text))).toBe("E_FORMAT");
});

test("names a backup after its time and index", () => {
  expect(backupFileName(header)).toBe("kv-20260102T030405Z-7.backup");
});
