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

async function* snapshot(): AsyncGenerator<Uint8Array> {
  yield* [SNAPSHOT.subarray(0, 4), SNAPSHOT.subarray(4)];
}

async function encoded(): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of encodeBackup(header, snapshot())) chunks.push(chunk);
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

test("decodes the header and the snapshot at any chunk size", async () => {
  const file = await encoded();
  for (let size = 1; size <= file.length; size++)
    expect(decode(file, size)).toMatchObject({ ...header, snapshot: SNAPSHOT });
});

test("reports every prefix of a backup as truncated", async () => {
  const file = await encoded();
  for (let size = 0; size < file.length; size++)
    expect(failureOf(file.subarray(0, size))).toBe("E_TRUNCATED");
});

test("rejects every flipped bit, and appended bytes", async () => {
  const file = await encoded();
  for (let bit = 0; bit < 8 * file.length; bit++) {
    const flipped = Buffer.from(file);
    flipped.writeUInt8(file.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
    expect(failureOf(flipped)).not.toBeNull();
  }
  expect(failureOf(Buffer.concat([file, file]))).toBe("E_CORRUPT");
});

test("tells other files and newer formats from corruption", () => {
  for (const text of ['{"key":"/a"}\n', "x".repeat(10_000), "text", '{"format":"kv-backup","version":3}\n'])
    expect(failureOf(Buffer.from(text))).toBe("E_FORMAT");
});

test("names a backup after its time and index", () => {
  expect(backupFileName(header)).toBe("kv-20260102T030405Z-7.backup");
});
