// Reads WAL segments in order without modifying them. Used for opening, inspecting and backing up a WAL.

import * as path from "node:path";
import { setImmediate } from "node:timers/promises";
import { isCleanMarker } from "./clean-shutdown.ts";
import { Decoder } from "./decoder.ts";
import { WalError } from "./errors.ts";
import { listOrEmpty, withFile } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { RecordType } from "./record.ts";
import type { SnapshotPosition } from "./record.ts";
import { examineTail } from "./repair.ts";
import { Replay } from "./replay.ts";
import type { LogContent } from "./replay.ts";
import { segmentsFrom, segmentsOf } from "./segment.ts";
import type { Segment } from "./segment.ts";

/** The number of bytes replayed before yielding to the event loop, which takes 5 to 10 ms. */
const SLICE_BYTES = 1024 * 1024;

/** A record's offset and the rolling CRC before it. */
export interface RecordPosition {
  readonly offset: number;
  readonly crc: number;
}

/** Describes the end of a segment, where the next record would be appended. */
export interface LogTail {
  readonly segment: Segment;
  /** The file's content at the time it was read. */
  readonly bytes: Uint8Array;
  /** The end of the last valid frame. */
  readonly endOffset: number;
  readonly crc: number;
  /**
   * What follows the last valid frame: nothing (`clean`), etcd 3's preallocation (`zeros`) or a torn write
   * (`torn`).
   */
  readonly kind: "clean" | "zeros" | "torn";
  /** Whether etcd 3 wrote to this segment. If so, unpadded frames should not be appended to it. */
  readonly hasPadding: boolean;
  /** Whether the segment has its header records (CRC and metadata). */
  readonly isOpened: boolean;
  /** The position of the clean-shutdown marker, or null if there is none. Everything before it is durable. */
  readonly cleanStop: RecordPosition | null;
}

/**
 * Replays all segments. A torn write at the end of the last one is tolerated and reported in `tail`.
 *
 * @throws {WalError} For any other corruption, with the segment and offset.
 */
export async function readSegments(
  directory: string,
  segments: readonly Segment[],
  at: SnapshotPosition,
  fileSystem: FileSystem,
): Promise<{ replay: Replay; tail: LogTail }> {
  const replay = new Replay(at);
  let crc: number | null = segments[0]?.sequence === 0 ? 0 : null;
  for (const [i, segment] of segments.entries()) {
    const bytes = await readFile(fileSystem, path.join(directory, segment.name));
    const tail = await replaySegment(segment, bytes, crc, replay);
    if (i === segments.length - 1) return { replay, tail };
    checkSegmentComplete(tail);
    crc = tail.crc;
  }
  throw new WalError("E_NO_SEGMENT", "wal: file not found: no segment to read");
}

/** Throws `E_TORN` if a segment ends early, which only the last one may. */
export function checkSegmentComplete({ kind, isOpened, segment, endOffset }: LogTail): void {
  if (kind !== "torn" && isOpened) return;
  const at = { segment: segment.name, offset: endOffset };
  throw new WalError("E_TORN", "a segment other than the last is truncated", { at });
}

/**
 * Reads a WAL without locking or repairing it, so it is safe to call while a server runs.
 *
 * Tolerates a torn tail and a missing snapshot record. Check `hasSnapshotRecord` for the latter.
 *
 * @throws {WalError} The errors of `Wal.open` and `Wal.readAll`, except `E_LOCKED` and `E_NO_SNAPSHOT`.
 */
export async function readLog(
  directory: string,
  options: { readonly at: SnapshotPosition; readonly fileSystem: FileSystem },
): Promise<LogContent & { readonly hasSnapshotRecord: boolean }> {
  const { at, fileSystem } = options;
  const segments = await listSegments(directory, fileSystem);
  const needed = segmentsFrom(segments, at.index);
  let { replay } = await readSegments(directory, needed, at, fileSystem);
  if (replay.metadataBytes === null && segments.length > needed.length) {
    // The last segment has lost its records. The snapshot is still valid, so take the metadata from the
    // previous segment.
    ({ replay } = await readSegments(directory, segments.slice(-needed.length - 1), at, fileSystem));
  }
  return { ...replay.finish(), hasSnapshotRecord: replay.hasSnapshotRecord };
}

/** Lists the segments in a WAL directory, oldest first. A missing directory has none. */
export async function listSegments(directory: string, fileSystem: FileSystem): Promise<Segment[]> {
  return segmentsOf(await listOrEmpty(fileSystem, directory, "WAL"));
}

/** Reads a whole file into an unpooled buffer. */
export async function readFile(fileSystem: FileSystem, filePath: string): Promise<Uint8Array> {
  try {
    const status = await fileSystem.status(filePath);
    if (status === null) throw new Error(`${path.basename(filePath)} is missing`);
    const bytes = Buffer.allocUnsafeSlow(status.sizeBytes);
    return bytes.subarray(0, await withFile(fileSystem, filePath, "read", (file) => file.read(bytes, 0)));
  } catch (cause) {
    throw new WalError("E_IO", `${path.basename(filePath)} cannot be read`, { cause });
  }
}

/**
 * Passes every record of a segment to `replay`. `crc` is the rolling CRC at the end of the previous segment,
 * or null if that segment was not read.
 *
 * @throws {WalError} See {@link readSegments}.
 */
export async function replaySegment(
  segment: Segment,
  bytes: Uint8Array,
  crc: number | null,
  replay: Pick<Replay, "beginSegment" | "take" | "isSegmentOpened"> & { isDone?(): boolean },
): Promise<LogTail> {
  const decoder = new Decoder(bytes, crc);
  replay.beginSegment();
  let marker: RecordPosition | null = null;
  let crcBefore = decoder.crc;
  let sliceEnd = SLICE_BYTES;
  while (decoder.next()) {
    if (decoder.offset >= sliceEnd) {
      if (replay.isDone?.() === true) break;
      sliceEnd = decoder.offset + SLICE_BYTES;
      await setImmediate();
    }
    replay.take(decoder, segment.name);
    const isMarker =
      decoder.type === RecordType.State && isCleanMarker(bytes, decoder.dataStart, decoder.dataEnd);
    marker = isMarker ? { offset: decoder.offset, crc: crcBefore } : null;
    crcBefore = decoder.crc;
  }
  const kind = tailKind(decoder, segment);
  return {
    segment,
    bytes,
    endOffset: decoder.offset,
    crc: decoder.crc,
    kind,
    hasPadding: decoder.hasPadding,
    isOpened: replay.isSegmentOpened,
    cleanStop: kind === "clean" ? marker : null,
  };
}

function tailKind(decoder: Decoder, segment: Segment): LogTail["kind"] {
  if (decoder.stop === "end") return "clean";
  // Only etcd 3 preallocates. Zeros after unpadded frames are a torn write.
  if (decoder.stop === "zeros") return decoder.hasPadding ? "zeros" : "torn";
  const verdict = examineTail(decoder.bytes, {
    offset: decoder.offset,
    crc: decoder.crc,
    isPreallocated: decoder.hasPadding,
  });
  if (verdict.kind === "torn") return "torn";
  throw new WalError(
    decoder.isCrcMismatch ? "E_CRC" : "E_DAMAGED",
    `${decoder.reason}; this is not the end of an unfinished write: ${verdict.reason}`,
    { at: { segment: segment.name, offset: decoder.offset } },
  );
}
