// From a log that was read to one that is written on. Linux forgets a write that failed: the page counts as
// clean and is still served, so a log may read well after a crash and be gone after the next loss of power.
// Nobody can tell such pages, so unless the last stop was clean, the last segment is written anew, as a file of
// its own, before anything is promised. Those before it were synced before it was begun, by who wrote them: where the
// directory is a copy, as after a restore, they may still be on their way to the disk.

import * as path from "node:path";
import type { HardState } from "@kv/raft";
import { assert } from "./assert.ts";
import { Encoder } from "./encoder.ts";
import { syncFile } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { LogEnd } from "./log-end.ts";
import { readFile } from "./log-reader.ts";
import type { LogTail } from "./log-reader.ts";
import type { WalLogger } from "./options.ts";
import { keepBroken } from "./repair.ts";
import type { Replay } from "./replay.ts";
import type { Segment } from "./segment.ts";
import { SegmentFile } from "./segment-file.ts";
import type { SegmentLocks } from "./segment-locks.ts";

/** Where a log is, and what its files are made with. */
export interface LogPlace {
  readonly directory: string;
  readonly fileSystem: FileSystem;
  readonly locks: SegmentLocks;
  readonly logger: WalLogger | null;
}

/** What reading has found. */
export interface LogFound {
  readonly tail: LogTail;
  /** The segments before the last that were read. */
  readonly earlier: readonly Segment[];
  readonly replay: Replay;
  readonly hardState: HardState;
}

/** Makes the log end where its last good record does, with all before it on the disk. */
export async function continueLog(place: LogPlace, found: LogFound): Promise<LogEnd> {
  const { tail, replay, hardState } = found;
  const metadata = replay.metadataBytes;
  const last = { index: replay.lastIndex, term: replay.entries.at(-1)?.term ?? 0 };
  assert(metadata !== null, "a log without metadata has been refused");
  for (const { name } of found.earlier) await syncFile(place.fileSystem, path.join(place.directory, name));
  const { offset, crc } = tail.cleanStop ?? { offset: tail.endOffset, crc: tail.crc };
  if (tail.cleanStop !== null && !(await hasOtherNames(place, tail.segment))) {
    const file = await SegmentFile.open(place.directory, tail.segment, offset, place.fileSystem);
    await file.datasync();
    await place.fileSystem.syncDirectory(place.directory);
    return new LogEnd(file, new Encoder(crc), metadata, hardState, last);
  }
  if (tail.kind === "torn") await putTornAside(place, tail);
  const encoder = new Encoder(crc);
  let content = tail.bytes.subarray(0, offset);
  if (!tail.isOpened) {
    warnOfLostEnd(place, found);
    // 2.0.0 makes a segment before it syncs the one before, and may die before the opening records are whole.
    const previous = found.earlier.at(-1);
    if (previous !== undefined) {
      const bytes = await readFile(place.fileSystem, path.join(place.directory, previous.name));
      await (await writeAnew(place, previous, bytes)).close();
    }
    encoder.putCrc();
    encoder.putMetadata(metadata);
    content = encoder.take();
  }
  const file = await writeAnew(place, tail.segment, content);
  return new LogEnd(file, encoder, metadata, hardState, last);
}

/** A copy may be made of links (`cp -al`): what is appended to one of them is in the other, too. */
async function hasOtherNames({ directory, fileSystem }: LogPlace, { name }: Segment): Promise<boolean> {
  const status = await fileSystem.status(path.join(directory, name));
  return (status?.linkCount ?? 1) > 1;
}

async function writeAnew(place: LogPlace, segment: Segment, content: Uint8Array): Promise<SegmentFile> {
  const { directory, fileSystem, locks } = place;
  return SegmentFile.create(directory, segment, content, fileSystem, await locks.blankFor(segment));
}

/** Except by 2.0.0 to 2.0.9, a segment gets its name when its first records are on the disk: more than a crash has happened. */
function warnOfLostEnd({ logger }: LogPlace, { tail, replay }: LogFound): void {
  logger?.warn(
    `the last segment of the log has lost its records: entries behind ${replay.lastIndex} may be missing. If this ` +
      "directory is a copy, stop, and copy all of it again; where other members run, replace this one",
    { segment: tail.segment.name },
  );
}

async function putTornAside({ directory, fileSystem, logger }: LogPlace, tail: LogTail): Promise<void> {
  const { segment, bytes, endOffset } = tail;
  const cutBytes = bytes.length - endOffset;
  logger?.warn("cut off an unfinished write", { segment: segment.name, offset: endOffset, cutBytes });
  await keepBroken(fileSystem, path.join(directory, segment.name), bytes);
}
