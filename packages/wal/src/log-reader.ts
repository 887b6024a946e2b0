// Reads WAL segments in order without modifying them. Used for opening, inspecting and backing up a WAL.

import * as path from "node:path";
import { setImmediate } from "node:timers/promises";
import { isCleanMarker } from "./clean-shutdown.ts";
import { Decoder, isZero } from "./decoder.ts";
import { WalError } from "./errors.ts";
import { listOrEmpty, withFile } from "./file-system.ts";
import type { FileSystem } from "./file-system.ts";
import { examineMarkedTail } from "./marked-tail.ts";
import { RecordType } from "./record.ts";
import type { SnapshotPosition } from "./record.ts";
import { examineTail } from "./repair.ts";
import { Replay } from "./replay.ts";
import type { LogContent } from "./replay.ts";
import { segmentsFrom, segmentsOf } from "./segment.ts";
import type { Segment } from "./segment.ts";
import { SyncMarkerTracker } from "./sync-marker.ts";

/** The number of bytes replayed before yielding to the event loop, which takes 5 to 10 ms. */
const SLICE_BYTES = 1024 * 1024;

/** A record's offset and the rolling CRC before it. */
export interface RecordPosition {
  readonly offset: number;
  readonly crc: number;
}

/** The file from which a segment was read. */
export interface SegmentSource {
  readonly fileSystem: FileSystem;
  readonly path: string;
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
   * What follows the last valid frame: nothing (`clean`), preallocated space (`zeros`) or a torn write (`torn`).
   */
  readonly kind: "clean" | "zeros" | "torn";
  /** Whether etcd 3 wrote to this segment. If so, unpadded frames should not be appended to it. */
  readonly hasPadding: boolean;
  /** Whether the segment has its header records (CRC and metadata). */
  readonly isOpened: boolean;
  /** The position of the clean-shutdown marker, or null if there is none. Everything before it is durable. */
  readonly cleanStop: RecordPosition | null;
  /** The offset of the last sync marker, or null if there is none. Everything before it is durable. */
  readonly syncedOffset: number | null;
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
    const file = { fileSystem, path: path.join(directory, segment.name) };
    const tail = await replaySegment(segment, await readFile(fileSystem, file.path), crc, replay, file);
    if (i === segments.length - 1) return { replay, tail };
    checkSegmentComplete(tail);
    crc = tail.crc;
  }
  throw new WalError("E_NO_SEGMENT", "wal: file not found: no segment to read");
}

/** Reports whether a segment ends like a finished one. Only etcd 3 may leave zeros in it. */
export function hasFinishedEnd({ kind, hasPadding }: LogTail): boolean {
  return kind === "clean" || (kind === "zeros" && hasPadding);
}

/** Throws `E_TORN` if a segment ends early, which only the last one may. */
export function checkSegmentComplete(tail: LogTail): void {
  if (hasFinishedEnd(tail) && tail.isOpened) return;
  const at = { segment: tail.segment.name, offset: tail.endOffset };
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
    throw unreadableError(filePath, cause);
  }
}

function unreadableError(filePath: string, cause: unknown): WalError {
  return new WalError("E_IO", `${path.basename(filePath)} cannot be read`, { cause });
}

/**
 * Passes every record of a segment to `replay`. `crc` is the rolling CRC at the end of the previous segment,
 * or null if that segment was not read. Pass `file` if a server may be writing to it.
 *
 * @throws {WalError} See {@link readSegments}.
 */
export async function replaySegment(
  segment: Segment,
  bytes: Uint8Array,
  crc: number | null,
  replay: Pick<Replay, "beginSegment" | "take" | "isSegmentOpened"> & { isDone?(): boolean },
  file: SegmentSource | null = null,
): Promise<LogTail> {
  const decoder = new Decoder(bytes, crc);
  replay.beginSegment();
  let marker: RecordPosition | null = null;
  let crcBefore = decoder.crc;
  let sliceEnd = SLICE_BYTES;
  const syncMarkers = new SyncMarkerTracker();
  while (decoder.next() || (await nextAfterRereading(decoder, file))) {
    if (decoder.offset >= sliceEnd) {
      if (replay.isDone?.() === true) break;
      sliceEnd = decoder.offset + SLICE_BYTES;
      await setImmediate();
    }
    replay.take(decoder, segment.name);
    syncMarkers.take(decoder);
    const isMarker =
      decoder.type === RecordType.State && isCleanMarker(bytes, decoder.dataStart, decoder.dataEnd);
    marker = isMarker ? { offset: decoder.offset, crc: crcBefore } : null;
    crcBefore = decoder.crc;
  }
  const kind = tailKind(decoder, segment, syncMarkers.isMarked);
  return {
    segment,
    bytes,
    endOffset: decoder.offset,
    crc: decoder.crc,
    kind,
    hasPadding: decoder.hasPadding,
    isOpened: replay.isSegmentOpened,
    cleanStop: kind === "clean" ? marker : null,
    syncedOffset: syncMarkers.lastOffset,
  };
}

/**
 * Reads the rest of the file again until the frame at the decoder's offset is valid or the bytes stay the same. A server
 * that overwrites zeros can overtake a read, which then returns a hole that the file never had.
 */
async function nextAfterRereading(decoder: Decoder, source: SegmentSource | null): Promise<boolean> {
  if (source === null) return false;
  const { fileSystem, path: filePath } = source;
  while (decoder.stop === "bad") {
    const known = decoder.bytes.subarray(decoder.offset);
    const current = Buffer.alloc(known.length);
    await withFile(fileSystem, filePath, "read", (file) => file.read(current, decoder.offset)).catch(
      (cause: unknown) => Promise.reject(unreadableError(filePath, cause)),
    );
    if (current.equals(known)) return false;
    known.set(current);
    if (decoder.retry()) return true;
  }
  return false;
}

function tailKind(decoder: Decoder, segment: Segment, hasSyncMarkers: boolean): LogTail["kind"] {
  const { bytes, offset, crc, hasPadding } = decoder;
  if (decoder.stop === "end") return "clean";
  if (hasSyncMarkers && isZero(bytes, offset, bytes.length)) return "zeros";
  // Without sync markers, only etcd 3 preallocates. Zeros after unpadded frames are a torn write.
  if (decoder.stop === "zeros") return hasPadding ? "zeros" : "torn";
  const verdict = hasSyncMarkers
    ? examineMarkedTail(bytes, offset)
    : examineTail(bytes, { offset, crc, isPreallocated: hasPadding });
  if (verdict.kind === "torn") return "torn";
  throw new WalError(
    decoder.isCrcMismatch ? "E_CRC" : "E_DAMAGED",
    `${decoder.reason}; this is not the end of an unfinished write: ${verdict.reason}`,
    { at: { segment: segment.name, offset: decoder.offset } },
  );
}
