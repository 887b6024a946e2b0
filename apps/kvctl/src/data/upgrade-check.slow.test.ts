import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import {
  kvctl,
  recordingArchive,
  request,
  temporaryDirectory,
  writeMember,
} from "../../test/support/data.ts";

const ALLOWED = [request("PUT", "/0/members/a/attributes", "{}"), request("PUT", "/0/version", "3.5.0")];
const NOT_FOR_ETCD_36 = 9;

/** Returns the etcd 3.6 verdict for a member with these entries and a database at index 24. */
async function verdictOn(requests: readonly Uint8Array[]): Promise<{ exitCode: number; etcd36: unknown }> {
  using directory = temporaryDirectory();
  const path = join(directory.path, "data");
  const padding = Array.from({ length: 24 }, () => ALLOWED[0]!);
  await writeMember(path, [...padding, ...requests]);
  padFrames(path);
  mkdirSync(join(path, "member/snap"));
  unpackArchive(recordingArchive("v3423-mixed-v3"), directory.path, { only: "data/member/snap/db" });
  const { exitCode, stdout } = await kvctl("-o", "json", "data", "inspect", path);
  return { exitCode, etcd36: JSON.parse(stdout).directories[0].etcd36 };
}

/** Pads frames to eight bytes and records the padding in the length's top byte, as etcd 3 does. */
function padFrames(dataDir: string): void {
  const wal = join(dataDir, "member/wal", "0000000000000000-0000000000000000.wal");
  const bytes = readFileSync(wal);
  const frames: Buffer[] = [];
  for (let start = 0; start < bytes.length;) {
    const end = start + 8 + bytes.readUInt32LE(start);
    const frame = Buffer.concat([bytes.subarray(start, end), Buffer.alloc((8 - ((end - start) % 8)) % 8)]);
    if (frame.length > end - start) frame[7] = 0x80 | (frame.length - (end - start));
    frames.push(frame);
    start = end;
  }
  writeFileSync(wal, Buffer.concat(frames));
}

test("allows member attributes and the cluster version", async () => {
  expect(await verdictOn(ALLOWED)).toEqual({ exitCode: 0, etcd36: { starts: true, reasons: [] } });
});

test("reports all other v2 requests and their likely source", async () => {
  const requests = ["QGET", "QGET", "SYNC", "DELETE"].map((method) => request(method, "/1/x"));

  expect(await verdictOn([...requests, request("PUT", "/0/members/a/raftAttributes")])).toEqual({
    exitCode: NOT_FOR_ETCD_36,
    etcd36: {
      starts: false,
      reasons: [
        "the WAL contains 2 v2 requests QGET between 26 and 27, written by quorum reads and health probes (GET /health)",
        "the WAL contains 1 v2 request SYNC at 28, written by the leader while any v2 key has a TTL",
        "the WAL contains 1 v2 request DELETE at 29",
        "the WAL contains 1 v2 request PUT at 30",
      ],
    },
  });
});

test("reports v2 keys in the snapshot, and a corrupt or missing database", async () => {
  using directory = temporaryDirectory("v3423-v2only");
  const path = join(directory.path, "data");

  const { exitCode, stdout } = await kvctl("data", "inspect", path);
  writeFileSync(join(path, "member/snap/db"), "no database");
  const corrupted = await kvctl("data", "inspect", path);

  rmSync(join(path, "member/snap/db"));
  const missing = await kvctl("data", "inspect", path);

  expect(missing.exitCode).toBe(8);
  expect(missing.stdout).toContain("member/snap/db is missing, and the WAL covers 202 to 288");
  expect(exitCode).toBe(NOT_FOR_ETCD_36);
  expect(stdout).toContain("snapshot 202 contains 68 v2 keys, directories included\n");
  expect(corrupted.exitCode).toBe(5);
  expect(corrupted.stdout).toContain("member/snap/db cannot be used: not an etcd 3 database");
});
