// The backup file format. Version 1 is three lines of JSON.
//
//   {"format":"kv-backup","version":1,…}   the header
//   {"Root":…}                             the store's snapshot, with hidden keys and password hashes
//   {"sha256":"…"}                         the checksum of the first two lines, including their newlines
//
// Version 2 is written from feature level 3 on. Its snapshot has binary values as bytes, which may be newlines, so the
// checksum line is found by its distance from the end.
//
// Both directions stream, because the snapshot can be larger than any buffer.

import { createHash } from "node:crypto";
import { parseJsonObject } from "../cluster/member.ts";
import type { Store } from "@kv/store";
import { RAW_VALUES_LEVEL } from "@kv/store/internal";

/** The first line of a backup. */
export interface BackupHeader {
  /** The cluster's feature level. */
  readonly level: number;
  readonly clusterId: string;
  /** The index and term of the last applied entry. */
  readonly raftIndex: number;
  readonly raftTerm: number;
  /** The store index. */
  readonly index: number;
  /** When the backup was taken, in ISO 8601. */
  readonly time: string;
}

/** A backup that cannot be restored, or a restore with invalid options. Nothing has been written. */
export class BackupError extends Error {
  override readonly name = "BackupError";
  /** `E_FORMAT`: not a backup, or one from a newer kvd. `E_OPTION`: the restore options are invalid. */
  readonly code: "E_FORMAT" | "E_TRUNCATED" | "E_CORRUPT" | "E_OPTION";

  constructor(code: BackupError["code"], message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** The `time` of a snapshot of etcd, which records neither its time nor its cluster ID. */
export const NO_TIME = "1970-01-01T00:00:00.000Z";

const FORMAT = "kv-backup";
const [JSON_VERSION, RAW_VERSION] = [1, 2];
const NEWLINE = 0x0a;

/** The longest header or checksum line. It bounds the memory that a file of another format can use. */
const LINE_BYTES_MAX = 4_096;

/** The newline after the snapshot, and the checksum line. */
const TRAILER_BYTES = 1 + checksumLine("0".repeat(64)).length;

/** Returns the file name of a backup. Names sort by time. */
export function backupFileName({ time, index }: BackupHeader): string {
  return `kv-${time.replaceAll(/[-:]|\.\d+/g, "")}-${index}.backup`;
}

/** Returns the media type of a backup. Raw values make it binary. */
export function backupMediaType({ level }: BackupHeader): string {
  return level >= RAW_VALUES_LEVEL ? "application/octet-stream" : "application/x-ndjson";
}

/** Yields a backup file in chunks. */
export async function* encodeBackup(
  header: BackupHeader,
  snapshot: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, void> {
  const version = header.level >= RAW_VALUES_LEVEL ? RAW_VERSION : JSON_VERSION;
  const first = Buffer.from(`${JSON.stringify({ format: FORMAT, version, ...header })}\n`);
  const hash = createHash("sha256").update(first);
  yield first;
  for await (const chunk of snapshot) {
    hash.update(chunk);
    yield chunk;
  }
  yield Buffer.from(`\n${checksumLine(hash.update("\n").digest("hex"))}`);
}

/** Verifies a backup chunk by chunk, and extracts its snapshot. All methods throw {@link BackupError}. */
export class BackupDecoder {
  readonly #hash = createHash("sha256");
  #header: BackupHeader | null = null;
  #isSnapshotComplete = false;
  #isRaw = false;
  /** The header or checksum line so far. In a raw snapshot, the last bytes, which may be the trailer. */
  #line: Buffer = Buffer.alloc(0);

  /** Consumes the next chunk, and returns the next part of the snapshot. */
  push(chunk: Uint8Array): Uint8Array {
    let rest = chunk;
    if (this.#header === null) {
      const end = rest.indexOf(NEWLINE) + 1;
      if (!this.#append(end === 0 ? rest : rest.subarray(0, end))) throw notABackup();
      if (end === 0) return rest.subarray(0, 0);
      [this.#header, this.#isRaw] = parseHeader(this.#line.toString());
      this.#hash.update(this.#line);
      this.#line = Buffer.alloc(0);
      rest = rest.subarray(end);
    }
    if (this.#isRaw) return this.#pushRaw(rest);
    let snapshot = rest.subarray(0, 0);
    if (!this.#isSnapshotComplete) {
      const end = Buffer.from(rest.buffer, rest.byteOffset, rest.length).indexOf(NEWLINE);
      this.#isSnapshotComplete = end !== -1;
      snapshot = end === -1 ? rest : rest.subarray(0, end);
      this.#hash.update(rest.subarray(0, snapshot.length + 1));
      rest = rest.subarray(snapshot.length + 1);
    }
    if (!this.#append(rest)) throw checksumMismatch();
    return snapshot;
  }

  /** Checks that the backup is complete and intact. Call it once, after the last chunk. */
  end(): BackupHeader & { readonly sha256: string } {
    if (this.#isRaw) this.#endRaw();
    const sha256 = this.#hash.digest("hex");
    const [expected, actual] = [checksumLine(sha256), this.#line.toString()];
    if (this.#header === null && !`{"format":"${FORMAT}"`.startsWith(actual.slice(0, 21))) throw notABackup();
    if (this.#header === null || (actual !== expected && expected.startsWith(actual)))
      throw new BackupError("E_TRUNCATED", "the backup is truncated");
    if (actual !== expected) throw checksumMismatch();
    return { ...this.#header, sha256 };
  }

  #pushRaw(chunk: Uint8Array): Uint8Array {
    const bytes = Buffer.concat([this.#line, chunk]);
    const snapshot = bytes.subarray(0, Math.max(0, bytes.length - TRAILER_BYTES));
    this.#line = Buffer.from(bytes.subarray(snapshot.length));
    this.#hash.update(snapshot);
    return snapshot;
  }

  /** Leaves the checksum line, or nothing if the file ends before it. */
  #endRaw(): void {
    const start = this.#line.indexOf('\n{"sha256":"') + 1 || this.#line.length;
    this.#hash.update(this.#line.subarray(0, start));
    this.#line = this.#line.subarray(start);
  }

  /** Returns false if the line would be too long. */
  #append(bytes: Uint8Array): boolean {
    if (this.#line.length + bytes.length > LINE_BYTES_MAX) return false;
    if (bytes.length > 0) this.#line = Buffer.concat([this.#line, bytes]);
    return true;
  }
}

function parseHeader(line: string): [header: BackupHeader, isRaw: boolean] {
  const fields = parseJsonObject(line);
  if (fields?.["format"] !== FORMAT) throw notABackup();
  const { version } = fields;
  if (version !== JSON_VERSION && version !== RAW_VERSION)
    throw new BackupError("E_FORMAT", "the backup requires a newer kvctl");
  return [checkedHeader(fields), version === RAW_VERSION];
}

/** @throws {BackupError} If a field is missing or invalid. */
export function checkedHeader(fields: Readonly<Record<string, unknown>>): BackupHeader {
  // Checked without zod, which would add its whole core to the bundle that every kvctl command loads.
  const { level, clusterId, raftIndex, raftTerm, index, time } = fields;
  const isTime = typeof time === "string" && /^[\dT:.-]+Z$/.test(time) && !Number.isNaN(Date.parse(time));
  if (
    isCount(level) &&
    isCount(raftIndex) &&
    isCount(raftTerm) &&
    isCount(index) &&
    isTime &&
    typeof clusterId === "string"
  )
    return { level, clusterId, raftIndex, raftTerm, index, time };
  throw new BackupError("E_CORRUPT", "the backup is corrupt: invalid header");
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function checksumLine(sha256: string): string {
  return `{"sha256":"${sha256}"}\n`;
}

function notABackup(): BackupError {
  return new BackupError("E_FORMAT", "not a kv backup");
}

function checksumMismatch(): BackupError {
  return new BackupError("E_CORRUPT", "the backup is corrupt: checksum mismatch");
}

/** The verified content of a backup or snapshot. */
export interface LoadedBackup {
  readonly store: Store;
  readonly header: BackupHeader;
  /** Identifies the content. */
  readonly sha256: string;
  /** Whether the leases restart with their full TTLs. Otherwise their keys get TTLs. */
  readonly keepsLeases: boolean;
}
