// Test helpers that run kvctl on synthetic data directories or ones recorded from real servers. KV_FIXTURES
// overrides the location of the recordings.

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ConfChangeType, EntryType } from "@kv/raft";
import { encodeConfChange, parseNodeId } from "@kv/raft/codec";
import { nodeFileSystem, pathsOf, Wal } from "@kv/wal";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { Printer } from "../../src/io/print.ts";
import { runProgram } from "../../src/program.ts";

const RECORDINGS = join(
  process.env["KV_FIXTURES"] ?? join(import.meta.dirname, "../../../../conformance/fixtures"),
  "disk",
);

export interface RecordedNode {
  readonly key?: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly ttl?: number;
  readonly nodes?: readonly RecordedNode[];
}

/** The recorded responses of a real server. */
export interface RecordedState {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: { readonly node: RecordedNode };
  readonly members: readonly { readonly id: string; readonly name: string }[];
}

/** The fields of `expected.json` that these tests use. */
export interface Expected {
  readonly name?: string;
  readonly starts?: boolean;
  readonly beforeStop?: RecordedState;
  readonly afterRestart?: Readonly<Record<string, RecordedState>>;
  readonly proxyClusterFile?: object;
}

export const RECORDED: readonly string[] = readdirSync(RECORDINGS);

/** Returns the path of a recording's archive. */
export function recordingArchive(recording: string): string {
  return join(RECORDINGS, recording, "data.tar.gz");
}

export function expectedOf(recording: string): Expected {
  const expected: Expected = JSON.parse(readFileSync(join(RECORDINGS, recording, "expected.json"), "utf8"));
  return expected;
}

/**
 * Returns the first and last index in a recorded WAL dump, up to any corruption, or null if there is no dump.
 */
export function dumpedIndexes(
  recording: string,
  member: string,
): { readonly firstIndex: number; readonly lastIndex: number } | null {
  const names = [`wal-dump-${member}.json`, "wal-dump.json"].map((name) => join(RECORDINGS, recording, name));
  const file = names.find((name) => existsSync(name));
  if (file === undefined) return null;
  const segments: readonly { records: readonly DumpedRecord[] }[] = JSON.parse(readFileSync(file, "utf8"));
  const records = segments.flatMap((segment) => segment.records);
  const corruption = records.findIndex(({ crcOK }) => crcOK === false);
  const entries = records
    .slice(0, corruption < 0 ? records.length : corruption)
    .filter(({ type }) => type === "entry");
  const indexes = entries.map(({ value }) => Number(value?.Index));
  return { firstIndex: indexes[0] ?? 0, lastIndex: indexes.at(-1) ?? 0 };
}

interface DumpedRecord {
  readonly type?: string;
  readonly crcOK?: boolean;
  readonly value?: { readonly Index?: number };
}

/** Creates a disposable directory. If `recording` is given, it is extracted into `data`. */
export function temporaryDirectory(recording?: string): { readonly path: string } & Disposable {
  const path = mkdtempSync(join(tmpdir(), "kvctl-data-"));
  if (recording !== undefined) unpackArchive(recordingArchive(recording), path);
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** Encodes a v2 request as entry data. Omitted fields decode as zero. */
export function request(method: string, path: string, value = ""): Uint8Array {
  const fields = [method, path, value].map((text, i) => {
    const bytes = Buffer.from(text);
    const length = bytes.length < 128 ? [bytes.length] : [(bytes.length & 127) | 128, bytes.length >> 7];
    return Buffer.concat([Buffer.from([((i + 2) << 3) | 2, ...length]), bytes]);
  });
  return Buffer.concat(fields);
}

/**
 * Writes a WAL that adds the members and then contains `requests`. The last `openCount` entries are not
 * marked as committed.
 */
export async function writeMember(
  dataDir: string,
  requests: readonly Uint8Array[],
  options: { readonly id?: string; readonly members?: readonly string[]; readonly openCount?: number } = {},
): Promise<void> {
  const { id = "a", members = [id], openCount = 0 } = options;
  const nodeId = parseNodeId(id);
  const metadata = { nodeId, clusterId: parseNodeId("c") };
  const { wal: directory } = pathsOf(dataDir);
  await using wal = await Wal.create(directory, { fileSystem: nodeFileSystem, lockless: true, metadata });
  const added = members.map((member, i) => {
    const context = Buffer.from(
      `{"id":${BigInt(`0x${member}`)},"peerURLs":["http://${member}:1"],"name":"${member}"}`,
    );
    const change = { id: `${i + 1}`, type: ConfChangeType.AddNode, nodeId: parseNodeId(member), context };
    return { type: EntryType.ConfChange, data: encodeConfChange(change) };
  });
  const normal = requests.map((data) => ({ type: EntryType.Normal, data }));
  const entries = [...added, ...normal].map((entry, i) => ({ ...entry, term: 1, index: i + 1 }));
  const commit = entries.length - openCount;
  await wal.save({ term: 1, vote: nodeId, commit }, entries, false);
}

/** Returns the names, sizes and timestamps of all files under `directory`, to detect writes. */
export function traceOf(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .toSorted()
    .map((name) => {
      const { size, mtimeMs, ctimeMs } = statSync(join(directory, name));
      return `${name} ${size} ${mtimeMs} ${ctimeMs}`;
    });
}

/** Runs a command line in this process. */
export async function kvctl(
  ...argv: readonly string[]
): Promise<{ readonly exitCode: number; readonly stdout: string; readonly stderr: string }> {
  const text = { stdout: "", stderr: "" };
  const printer = new Printer({
    stdout: { write: (chunk) => void (text.stdout += chunk) },
    stderr: { write: (chunk) => void (text.stderr += chunk) },
  });
  const exitCode = await runProgram(argv, { printer, confirm: () => null, environment: {} });
  return { exitCode, ...text };
}
