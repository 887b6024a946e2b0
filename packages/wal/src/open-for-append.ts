// Prepares a WAL for appending after it has been read.
//
// If writeback fails, Linux marks the page clean and keeps serving it from the page cache. The WAL can
// therefore read correctly after a crash and still lose data at the next power loss. Such pages cannot be
// detected, so after an unclean shutdown they are written again before anything is acknowledged: the frames after
// the last sync marker, or else the whole last segment, as a new file.
//
// Earlier segments were fsynced before the last one was created. They are fsynced again in case the directory
// is a fresh copy, such as a restored backup.

import * as path from "node:path";
import type { HardState } from "@kv/raft";
import { assert } from "./assert.ts";
import { Encoder } from "./encoder.ts";
import { syncFile } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { WalWriter } from "./writer.ts";
import { readFile } from "./log-reader.ts";
import type { LogTail } from "./log-reader.ts";
import type { WalLogger } from "./options.ts";
import { saveCopy } from "./repair.ts";
import type { Replay } from "./replay.ts";
import { BROKEN_SUFFIX, type Segment } from "./segment.ts";
import { SegmentFile } from "./segment-file.ts";
import type { SegmentLocks } from "./segment-locks.ts";

/** The WAL directory and the dependencies for creating files in it. */
export interface WalContext {
  readonly directory: string;
  readonly fileSystem: FileSystem;
  readonly locks: SegmentLocks;
  readonly logger: WalLogger | null;
}

/** The result of reading the WAL. */
export interface LogFound {
  readonly tail: LogTail;
  /** The segments that were read, except the last. */
  readonly earlier: readonly Segment[];
  readonly replay: Replay;
  readonly hardState: HardState;
}

/** Truncates the WAL after its last valid record, makes it durable and opens it for appending. */
export async function continueLog(place: WalContext, found: LogFound): Promise<WalWriter> {
  const { tail, replay, hardState } = found;
  const metadata = replay.metadataBytes;
  const last = { index: replay.lastIndex, term: replay.entries.at(-1)?.term ?? 0 };
  assert(metadata !== null, "the WAL has metadata");
  for (const { name } of found.earlier) await syncFile(place.fileSystem, path.join(place.directory, name));
  const { offset, crc } = tail.cleanStop ?? { offset: tail.endOffset, crc: tail.crc };
  if (tail.kind === "torn") await saveTornSegment(place, tail);
  const durableEnd = tail.cleanStop?.offset ?? tail.syncedOffset;
  if (durableEnd !== null && !(await hasHardLinks(place, tail.segment))) {
    const unsynced = tail.bytes.subarray(durableEnd, offset);
    const file = await SegmentFile.open(place.directory, tail.segment, offset, unsynced, place.fileSystem);
    await place.fileSystem.syncDirectory(place.directory);
    return new WalWriter(file, new Encoder(crc), metadata, hardState, last);
  }
  const encoder = new Encoder(crc);
  let content = tail.bytes.subarray(0, offset);
  if (!tail.isOpened) {
    warnOfLostEnd(place, found);
    // etcd 2.0.0 creates a segment before it fsyncs the previous one, and can crash before it has written the
    // header records.
    const previous = found.earlier.at(-1);
    if (previous !== undefined) {
      const bytes = await readFile(place.fileSystem, path.join(place.directory, previous.name));
      await (await rewriteSegment(place, previous, bytes)).close();
    }
    encoder.putCrc();
    encoder.putMetadata(metadata);
    encoder.putFormat(replay.format);
    content = encoder.take();
  }
  const file = await rewriteSegment(place, tail.segment, content);
  return new WalWriter(file, encoder, metadata, hardState, last);
}

/** Reports whether a segment has other hard links. Appending to it would modify a copy made with `cp -al`. */
async function hasHardLinks({ directory, fileSystem }: WalContext, { name }: Segment): Promise<boolean> {
  const status = await fileSystem.status(path.join(directory, name));
  return (status?.linkCount ?? 1) > 1;
}

async function rewriteSegment(
  place: WalContext,
  segment: Segment,
  content: Uint8Array,
): Promise<SegmentFile> {
  const { directory, fileSystem, locks } = place;
  return SegmentFile.create(directory, segment, content, fileSystem, await locks.blankFor(segment));
}

/**
 * Warns of possible data loss. Except in etcd 2.0.0 to 2.0.9, a segment gets its name only after its header
 * records are durable, so a crash alone cannot have caused this.
 */
function warnOfLostEnd({ logger }: WalContext, { tail, replay }: LogFound): void {
  logger?.warn("last WAL segment has lost its records; entries may be missing", {
    code: "wal-segment-empty",
    segment: tail.segment.name,
    lastIndex: replay.lastIndex,
  });
}

async function saveTornSegment({ directory, fileSystem, logger }: WalContext, tail: LogTail): Promise<void> {
  const { segment, bytes, endOffset } = tail;
  const cutBytes = bytes.length - endOffset;
  logger?.warn("truncated a torn write at the end of the WAL", {
    code: "wal-torn-write",
    segment: segment.name,
    offset: endOffset,
    cutBytes,
  });
  await saveCopy(fileSystem, path.join(directory, segment.name + BROKEN_SUFFIX), bytes);
  await fileSystem.syncDirectory(directory);
}
