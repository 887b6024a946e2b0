// Unpacks data directories recorded from etcd. KV_FIXTURES overrides the location of the recordings.

import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";

const FIXTURES =
  process.env["KV_FIXTURES"] ?? path.join(import.meta.dirname, "../../../../conformance/fixtures");

/** One segment in a `wal-dump*.json`. */
export interface DumpedSegment {
  readonly file: string;
  readonly size: number;
  readonly records: readonly DumpedRecord[];
}

/**
 * A dumped record. The last one may instead give the reason that reading stopped, with only `offset` and
 * `end` set.
 */
export interface DumpedRecord {
  readonly end?: "torn-body" | "zero-length";
  readonly offset: number;
  readonly length: number;
  readonly pad: number;
  readonly type: "crc" | "metadata" | "snapshot" | "entry" | "state";
  readonly crc: string;
  readonly crcOK?: boolean;
  readonly value?: Readonly<Record<string, unknown>>;
}

/** The paths of one member in a recording. */
export interface RecordedMember {
  /** The fixture name, followed by the member name if the fixture has several. */
  readonly name: string;
  readonly fixture: string;
  /** Relative to the unpacked data directory. */
  readonly wal: string;
  readonly snap: string;
  readonly dump: string;
}

/** Every recorded member that has a WAL dump. */
export const RECORDED_MEMBERS: readonly RecordedMember[] = fs
  .readdirSync(path.join(FIXTURES, "disk"))
  .flatMap((fixture) => membersOf(fixture));

/** Unpacks a recording into a temporary directory, which is removed on dispose. */
export function unpackFixture(fixture: string): { readonly dataDir: string } & Disposable {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-wal-"));
  unpackArchive(path.join(FIXTURES, "disk", fixture, "data.tar.gz"), directory);
  return {
    dataDir: path.join(directory, "data"),
    [Symbol.dispose]: () => fs.rmSync(directory, { recursive: true }),
  };
}

export function readDump(member: RecordedMember): readonly DumpedSegment[] {
  const text = fs.readFileSync(path.join(FIXTURES, "disk", member.fixture, member.dump), "utf8");
  const dump: readonly DumpedSegment[] = JSON.parse(text);
  return dump;
}

function membersOf(fixture: string): RecordedMember[] {
  const top = fixture.startsWith("v200") ? "" : "member";
  return fs
    .readdirSync(path.join(FIXTURES, "disk", fixture))
    .filter((name) => name.startsWith("wal-dump"))
    .map((dump) => {
      const member = /^wal-dump-(.+)\.json$/.exec(dump)?.[1] ?? "";
      const base = path.join(member, top);
      return {
        name: member === "" ? fixture : `${fixture}/${member}`,
        fixture,
        wal: path.join(base, "wal"),
        snap: path.join(base, "snap"),
        dump,
      };
    });
}
