// Gives up the end of a damaged log, because somebody has decided that the rest is worth more. What is taken out is
// kept in files beside it. The order lets a cut that was interrupted be repeated: until its last step the log is as
// damaged as before.

import * as path from "node:path";
import { Encoder } from "./encoder.ts";
import { WalError } from "./errors.ts";
import type { FramePosition } from "./errors.ts";
import { SEGMENT_MODE, writeAll } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { listSegments, readFile, replaySegment } from "./log-reader.ts";
import type { SnapshotPosition } from "./record.ts";
import { Replay } from "./replay.ts";
import { BROKEN_SUFFIX, segmentsFrom } from "./segment.ts";
import type { Segment } from "./segment.ts";

/** What a cut has left. */
export interface CutResult {
  /** Of the last entry, or of the snapshot when none is behind it. */
  readonly lastIndex: number;
  /** Names of the files with what was taken out, in the log directory. */
  readonly kept: readonly string[];
}

/** The rest of a log in front of a cut. */
interface Remainder {
  readonly segment: Segment;
  readonly bytes: Uint8Array;
  readonly endOffset: number;
  /** What has to stand behind it so that a server can open the log. */
  readonly ending: Uint8Array;
  readonly lastIndex: number;
}

/**
 * Cuts a log off where a record begins, and puts later segments aside. The caller holds the directory, and knows that
 * no other member relies on what is lost.
 *
 * @param options `snapshot`: the newest that is whole, {0, 0} without one; the log can be opened at it afterwards.
 * @throws {WalError} when nothing sound would be left: with the code of what is wrong in front of the place, `E_ASSERT`
 *   when no record begins there; nothing is changed then. `E_FAILED` when the disk fails.
 */
export async function cutLog(
  directory: string,
  options: {
    readonly at: FramePosition;
    readonly snapshot: SnapshotPosition;
    readonly fileSystem: FileSystem;
    /** Called when it is sure that the log can be cut there, before anything is changed; may throw to leave it. */
    readonly onChecked?: () => Promise<void>;
  },
): Promise<CutResult> {
  const { at, fileSystem } = options;
  const segments = await listSegments(directory, fileSystem);
  const rest = await readFront(directory, segments, options);
  const later = segments.filter(({ sequence }) => sequence > rest.segment.sequence);
  await options.onChecked?.();
  try {
    const kept: string[] = [];
    // First, because it takes space. Then the last segment: a log without its end is still a log, one with a hole is none.
    if (rest.endOffset < rest.bytes.length) kept.push(await copyAside(directory, rest, fileSystem));
    for (const { name } of later.toReversed()) {
      kept.push(await putAside(directory, name, fileSystem));
    }
    await fileSystem.syncDirectory(directory);
    // In place, so that the file goes on belonging to whom it does.
    const file = await fileSystem.open(path.join(directory, rest.segment.name), "write", SEGMENT_MODE);
    try {
      await writeAll(file, rest.ending, rest.endOffset);
      await file.truncate(rest.endOffset + rest.ending.length);
      await file.datasync();
    } finally {
      await file.close();
    }
    return { lastIndex: rest.lastIndex, kept: kept.toSorted() };
  } catch (cause) {
    throw new WalError("E_FAILED", "the log cannot be cut", { at, cause });
  }
}

/** Reads everything in front of the cut as a server would. */
async function readFront(
  directory: string,
  segments: readonly Segment[],
  options: Parameters<typeof cutLog>[1],
): Promise<Remainder> {
  const { at, snapshot, fileSystem } = options;
  const cut = segments.find(({ name }) => name === at.segment);
  const oldest = segments.findLast(({ index }) => index <= snapshot.index) ?? segments[0];
  if (cut === undefined || oldest === undefined || cut.sequence < oldest.sequence) {
    throw new WalError("E_ASSERT", "that is no segment that a server reads", { at });
  }
  const replay = new Replay(snapshot);
  let crc: number | null = oldest.sequence === 0 ? 0 : null;
  let before: Pick<Remainder, "segment" | "bytes" | "endOffset"> | null = null;
  const front = segments.filter(({ sequence }) => sequence <= cut.sequence);
  for (const segment of segmentsFrom(front, snapshot.index)) {
    const bytes = await readFile(fileSystem, path.join(directory, segment.name));
    const isLast = segment === cut;
    const tail = await replaySegment(segment, isLast ? bytes.subarray(0, at.offset) : bytes, crc, replay);
    if (isLast && tail.endOffset !== at.offset) throw noRecord(at, tail.endOffset);
    if (!isLast && tail.kind === "torn") {
      throw new WalError("E_TORN", "there is damage before it", {
        at: { segment: segment.name, offset: tail.endOffset },
      });
    }
    // A segment of which not even the opening records are left goes as a whole.
    if (tail.isOpened) before = { segment, bytes, endOffset: tail.endOffset };
    crc = tail.crc;
    replay.takeSettled(); // one segment at a time is in memory
  }
  if (before === null) throw new WalError("E_NO_SEGMENT", "nothing of the log would be left");
  const hardState = replay.shortenedHardState();
  const encoder = new Encoder(crc ?? 0);
  if (!replay.hasSnapshotRecord) encoder.putSnapshotPosition(snapshot);
  // etcd 2.0 writes the state before its entries.
  if (hardState.term > 0 && hardState !== replay.hardState) encoder.putState(hardState);
  return { ...before, ending: encoder.take().slice(), lastIndex: replay.lastIndex };
}

function noRecord(at: FramePosition, before: number): WalError {
  const message = `no record begins there; the last one in front of it ends at ${before}`;
  return new WalError("E_ASSERT", message, { at });
}

async function putAside(directory: string, name: string, fileSystem: FileSystem): Promise<string> {
  const kept = await freeName(directory, name, fileSystem);
  await fileSystem.rename(path.join(directory, name), path.join(directory, kept));
  return kept;
}

async function copyAside(directory: string, rest: Remainder, fileSystem: FileSystem): Promise<string> {
  const kept = await freeName(directory, rest.segment.name, fileSystem);
  const copy = path.join(directory, kept);
  const file = await fileSystem.open(copy, "create", SEGMENT_MODE);
  try {
    await writeAll(file, rest.bytes, 0);
    await file.datasync();
  } catch (error) {
    // Half a copy on a full disk helps nobody, and that it cannot be removed either says less than why it failed.
    await fileSystem.remove(copy).catch(() => undefined);
    throw error;
  } finally {
    await file.close();
  }
  return kept;
}

/** What was put aside before is never written over. A start keeps torn segments under another name (`keepBroken`). */
async function freeName(directory: string, name: string, fileSystem: FileSystem): Promise<string> {
  for (let number = 1; ; number++) {
    const kept = `${name}.cut${number === 1 ? "" : `.${number}`}${BROKEN_SUFFIX}`;
    if ((await fileSystem.status(path.join(directory, kept))) === null) return kept;
  }
}
