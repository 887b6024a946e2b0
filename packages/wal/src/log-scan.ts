// Scans every segment of a WAL for inspection tools, including the data after a corrupt record. The scan
// holds one segment in memory at a time and neither locks nor modifies files, so a server may keep running.

import * as path from "node:path";
import type { Entry, HardState } from "@kv/raft";
import { EMPTY_HARD_STATE } from "@kv/raft/internal";
import type { Decoder } from "./decoder.ts";
import { frameLengthAt, isZero, recordHeadAt } from "./decoder.ts";
import { LENGTH_FIELD_BYTES } from "./encoder.ts";
import { WalError } from "./errors.ts";
import type { FramePosition } from "./errors.ts";
import type { FileSystem } from "./file-system.ts";
import { checkSegmentComplete, listSegments, readFile, replaySegment } from "./log-reader.ts";
import type { LogTail } from "./log-reader.ts";
import { decodeEntryRecord, decodeMetadata, RecordType } from "./record.ts";
import type { SnapshotPosition, WalMetadata } from "./record.ts";
import { findFrame } from "./repair.ts";
import { Replay } from "./replay.ts";
import { segmentsFrom } from "./segment.ts";
import type { Segment } from "./segment.ts";

/** Callbacks that receive entries from {@link scanLog}. */
export interface LogVisitor {
  /**
   * Called for every entry record, even if it is overwritten later or covered by a snapshot. Copy the data to
   * keep it.
   */
  onEntry?(entry: Entry, at: FramePosition): void;
  /** Called with consecutive entries after the snapshot, once they can no longer be overwritten. */
  onSettled?(entries: readonly Entry[]): void;
  /**
   * Makes the scan partial: it skips the segments before the snapshot, and the records after this returns true.
   *
   * @internal
   */
  isDone?(): boolean;
}

/** Describes one segment file. */
export interface ScannedSegment {
  readonly name: string;
  readonly sizeBytes: number;
  /** The index of the segment's first entry, or 0 if it has no entries. */
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** The result of {@link scanLog}. It describes the WAL up to the first corrupt record. */
export interface LogScan {
  /** The segments, oldest first, up to and including a corrupt one. */
  readonly segments: readonly ScannedSegment[];
  /** Null if the header records cannot be read. */
  readonly metadata: WalMetadata | null;
  readonly hardState: HardState;
  /** The data format, if it is above 1. See `Wal.raiseFormat`. */
  readonly format?: number;
  /** The index of the last valid entry, or of the snapshot if no entry follows it. */
  readonly lastIndex: number;
  /** The entries that were not passed to `onSettled` because they may still be overwritten. */
  readonly open: readonly Entry[];
  /** Whether the WAL has the snapshot's record, which a server needs to open it. */
  readonly hasSnapshotRecord: boolean;
  /** Whether etcd 3 wrote to the last segment. */
  readonly hasPadding: boolean;
  /** Whether the WAL ends with this package's clean-shutdown marker. */
  readonly isClosed: boolean;
  /** The start of a torn write, which the next start truncates. etcd 2 rejects one that is all zeros. */
  readonly torn: (FramePosition & { readonly isZero: boolean }) | null;
  /**
   * The name of the last segment if its header records are missing. Its content is lost, and a server starts
   * without it. A crash alone cannot cause this, except while etcd 2.0.0 to 2.0.9 creates a segment.
   */
  readonly lostEnd: string | null;
  /** The error that would prevent a server from opening the WAL. */
  readonly error: WalError | null;
  /** An error in old segments that a server no longer reads. */
  readonly oldError: WalError | null;
}

/** An entry found after a corrupt record. */
export interface RemainingEntry {
  readonly entry: Entry;
  readonly at: FramePosition;
}

/** A snapshot position that covers every entry. */
const END: SnapshotPosition = { index: Number.MAX_SAFE_INTEGER, term: 0 };

/**
 * Scans all segments of a WAL. Applies the same checks as `Wal.open` and `readAll`, but returns corruption
 * errors instead of throwing them.
 *
 * @throws {WalError} `E_IO` if the files cannot be read, `E_LAYOUT` if they have a newer data format.
 */
export async function scanLog(
  directory: string,
  options: { readonly at: SnapshotPosition; readonly fileSystem: FileSystem; readonly visitor?: LogVisitor },
): Promise<LogScan> {
  const { at, fileSystem, visitor = {} } = options;
  const segments = await listSegments(directory, fileSystem);
  const scanned: ScannedSegment[] = [];
  const readAll = async (part: readonly Segment[], record: Recorder): Promise<LogTail | null> => {
    let tail: LogTail | null = null;
    for (const [i, segment] of part.entries()) {
      if (visitor.isDone?.() === true) break;
      const file = { fileSystem, path: path.join(directory, segment.name) };
      const bytes = await readFile(fileSystem, file.path);
      const crc: number | null = tail?.crc ?? (segment.sequence === 0 ? 0 : null);
      try {
        tail = await replaySegment(segment, bytes, crc, record, file);
        if (record.isOld || i < part.length - 1) checkSegmentComplete(tail);
      } finally {
        const { firstIndex, lastIndex } = record;
        scanned.push({ name: segment.name, sizeBytes: bytes.length, firstIndex, lastIndex });
      }
    }
    return tail;
  };

  let needed: readonly Segment[] = segments;
  let missing: WalError | null = null;
  try {
    needed = segmentsFrom(segments, at.index);
  } catch (error) {
    missing = asCorruption(error);
    // The WAL cannot be replayed without its first segment, but its content is still reported.
    if (missing.code === "E_NO_SEGMENT") needed = [];
  }
  const old = visitor.isDone === undefined ? segments.slice(0, segments.length - needed.length) : [];
  const covered = new Replay(END);
  const isOld = missing === null;
  const oldError = await readAll(old, new Recorder(covered, visitor, isOld)).then(() => null, asCorruption);

  const replay = new Replay(at);
  const recorder = new Recorder(replay, visitor, false);
  let tail: LogTail | null = null;
  let error = missing;
  try {
    tail = await readAll(needed, recorder);
    if (missing === null) replay.finish();
  } catch (damage) {
    error ??= asCorruption(damage);
  }
  const metadataBytes = replay.metadataBytes ?? covered.metadataBytes;
  return {
    segments: scanned,
    metadata: metadataBytes === null ? null : decodeMetadata(metadataBytes),
    hardState: replay.hardState ?? EMPTY_HARD_STATE,
    ...(replay.format > 1 ? { format: replay.format } : {}),
    lastIndex: replay.lastIndex,
    open: replay.entries,
    hasSnapshotRecord: replay.hasSnapshotRecord,
    hasPadding: recorder.hasPadding,
    isClosed: tail !== null && tail.cleanStop !== null,
    torn: tail === null || tail.kind !== "torn" ? null : tornEnd(tail),
    lostEnd: tail === null || tail.isOpened ? null : tail.segment.name,
    error,
    oldError,
  };
}

/**
 * Yields every entry that is recognizable by its framing, from `from` to the end of the WAL. These are the
 * entries that truncating at `from` would lose. The corrupt record is included if it still parses. Copy the
 * data to keep it.
 *
 * @throws {WalError} `E_IO`
 */
export async function* readAfterCorruption(
  directory: string,
  from: FramePosition,
  fileSystem: FileSystem,
): AsyncGenerator<RemainingEntry, void, void> {
  const segments = await listSegments(directory, fileSystem);
  const first = segments.findIndex(({ name }) => name === from.segment);
  for (const [i, { name }] of segments.slice(Math.max(0, first)).entries()) {
    const bytes = await readFile(fileSystem, path.join(directory, name));
    for (let at = findFrame(bytes, i === 0 ? from.offset : 0); at >= 0;) {
      const recordStart = at + LENGTH_FIELD_BYTES;
      // findFrame has validated the length field and the header.
      const { recordBytes, paddingBytes } = frameLengthAt(bytes, at)!;
      const head = recordHeadAt(bytes, recordStart, recordStart + recordBytes)!;
      const entry = head.type === RecordType.Entry ? entryIn(bytes, head.dataStart, head.dataEnd) : null;
      if (entry !== null) yield { entry, at: { segment: name, offset: at } };
      at = findFrame(bytes, recordStart + recordBytes + paddingBytes);
    }
  }
}

function tornEnd({ segment, endOffset, bytes }: LogTail): NonNullable<LogScan["torn"]> {
  return { segment: segment.name, offset: endOffset, isZero: isZero(bytes, endOffset, bytes.length) };
}

/** Decodes an entry, or returns null if it is malformed. */
function entryIn(bytes: Uint8Array, start: number, end: number): Entry | null {
  try {
    return decodeEntryRecord(bytes.subarray(start, end));
  } catch {
    return null;
  }
}

/** Returns corruption errors and rethrows all others, including I/O errors and a newer data format. */
function asCorruption(error: unknown): WalError {
  if (error instanceof WalError && error.code !== "E_IO" && error.code !== "E_LAYOUT") return error;
  throw error;
}

/** Forwards records to a `Replay` and reports entries to the visitor. */
class Recorder {
  firstIndex = 0;
  lastIndex = 0;
  hasPadding = false;
  /** Whether these segments are too old for a server to read. */
  readonly isOld: boolean;
  readonly #replay: Replay;
  readonly #visitor: LogVisitor;

  constructor(replay: Replay, visitor: LogVisitor, isOld: boolean) {
    this.#replay = replay;
    this.#visitor = visitor;
    this.isOld = isOld;
  }

  get isSegmentOpened(): boolean {
    return this.#replay.isSegmentOpened;
  }

  isDone(): boolean {
    return this.#visitor.isDone?.() === true;
  }

  beginSegment(): void {
    this.firstIndex = 0;
    this.lastIndex = 0;
    this.#replay.beginSegment();
  }

  take(decoder: Decoder, segment: string): void {
    this.hasPadding = decoder.hasPadding;
    this.#replay.take(decoder, segment);
    if (decoder.type === RecordType.State) {
      const settled = this.#replay.takeSettled();
      if (settled.length > 0) this.#visitor.onSettled?.(settled);
    }
    if (decoder.type !== RecordType.Entry) return;
    const entry = decodeEntryRecord(decoder.bytes.subarray(decoder.dataStart, decoder.dataEnd));
    if (entry === null) return; // the replay has already rejected it
    if (this.firstIndex === 0) this.firstIndex = entry.index;
    this.lastIndex = entry.index;
    this.#visitor.onEntry?.(entry, { segment, offset: decoder.offset });
  }
}
