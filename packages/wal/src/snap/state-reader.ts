// Streams the state from a snapshot file, to send it to a follower or to restore it at startup. Allocating
// and reading 200 MB in one buffer takes a second; streaming takes a tenth of that.

import * as path from "node:path";
import type { Snapshot, SnapshotMeta, SnapshotSource } from "@kv/raft";
import { decodeSnapshot } from "@kv/raft/codec";
import { crc32c } from "../crc32c.ts";
import { WalError } from "../errors.ts";
import { SNAPSHOT_MODE, withFile } from "../file-system.ts";
import type { FileHandle, FileSystem } from "../file-system.ts";
import {
  encodeCrc,
  HEAD_BYTES,
  readSnapshotLayout,
  TRAILER_BYTES,
  type SnapshotLayout,
} from "./snapshot-file.ts";

/** The size of each chunk. */
const CHUNK_BYTES = 1024 * 1024;
/**
 * The size limit for the metadata that follows the state. A file that exceeds it is loaded whole, not
 * streamed.
 */
const TAIL_MAX_BYTES = 1024 * 1024;

/** The number of active readers, by file path. */
const readerCounts = new Map<string, number>();

/**
 * Reports whether this process is reading `file`. If so, the file may be unlinked but must not be truncated.
 */
export function isBeingRead(file: string): boolean {
  return readerCounts.has(file);
}

function countReader(file: string, change: 1 | -1): void {
  const count = (readerCounts.get(file) ?? 0) + change;
  if (count === 0) readerCounts.delete(file);
  else readerCounts.set(file, count);
}

/**
 * Streams the state in `file`, which must be `sizeBytes` long. The last chunk is withheld until the CRC is
 * verified.
 *
 * @param reuseBuffer If true, each chunk is overwritten when the next is requested.
 * @throws {WalError} `E_IO` if the file is missing, unreadable or corrupt.
 */
export async function* readState(
  fileSystem: FileSystem,
  file: string,
  sizeBytes: number,
  reuseBuffer: boolean = false,
): AsyncGenerator<Uint8Array> {
  let handle: FileHandle | null = null;
  countReader(file, 1);
  try {
    handle = await fileSystem.open(file, "read", SNAPSHOT_MODE);
    yield* readChecked(handle, sizeBytes, reuseBuffer);
  } catch (cause) {
    throw new WalError("E_IO", `the state in ${path.basename(file)} cannot be read`, { cause });
  } finally {
    countReader(file, -1);
    await handle?.close();
  }
}

/** Streams the state from a snapshot file. */
export interface StateSource extends SnapshotSource {
  /**
   * Like `read`, but takes a third of the time because each chunk is overwritten when the next one is requested.
   * Every source that this package returns has it.
   */
  readReusingBuffer?(): AsyncIterable<Uint8Array>;
}

/** Returns a source for the state in a file. Each read calls `file`, because a spooled file is renamed. */
export function stateSource(fileSystem: FileSystem, file: () => string, sizeBytes: number): StateSource {
  const readReusingBuffer = (): AsyncIterable<Uint8Array> => readState(fileSystem, file(), sizeBytes, true);
  const read = (): AsyncIterable<Uint8Array> => readState(fileSystem, file(), sizeBytes);
  return { sizeBytes, read, readReusingBuffer };
}

/** Returns a snapshot's state, wherever it is. The caller must not retain a chunk after requesting the next. */
export function stateOf(snapshot: Snapshot): Uint8Array | AsyncIterable<Uint8Array> {
  const source: (SnapshotSource & Pick<StateSource, "readReusingBuffer">) | undefined = snapshot.source;
  return source?.readReusingBuffer?.() ?? source?.read() ?? snapshot.data ?? new Uint8Array();
}

/** The snapshot that a node starts from. */
export interface StoredSnapshot extends Snapshot {
  readonly source?: StateSource;
}

/** Describes a validated snapshot file. */
export interface StateFile {
  readonly meta: SnapshotMeta;
  readonly stateBytes: number;
  /** The file's header bytes. */
  readonly head: Uint8Array;
}

/**
 * Verifies a file's CRC and returns its metadata without retaining the state. Returns null if the file is
 * corrupt or has an unexpected layout; the caller then falls back to `decodeSnapshotFile`.
 *
 * @throws {WalError} `E_IO` if the file cannot be read.
 */
export async function checkStateFile(fileSystem: FileSystem, file: string): Promise<StateFile | null> {
  try {
    const status = await fileSystem.status(file);
    return await withFile(fileSystem, file, "read", (handle) => checkFile(handle, status?.sizeBytes ?? 0));
  } catch (cause) {
    throw new WalError("E_IO", `${path.basename(file)} cannot be read`, { cause });
  }
}

async function checkFile(handle: FileHandle, sizeBytes: number): Promise<StateFile | null> {
  if (sizeBytes < HEAD_BYTES) return null;
  const head = await readChunk(handle, 0, HEAD_BYTES);
  const layout = layoutIn(head);
  if (layout === null) return null;
  const { contentStart, stateStart, stateBytes } = layout;
  const contentEnd = contentStart + layout.contentBytes;
  if (contentEnd + (layout.crc === null ? TRAILER_BYTES : 0) !== sizeBytes) return null;
  const tailStart = stateStart + stateBytes;
  const tailBytes = contentEnd - tailStart;
  if (tailBytes < 0 || tailBytes > TAIL_MAX_BYTES) return null;
  let actual = 0;
  for await (const chunk of chunksOf(handle, contentStart, contentEnd, true)) actual = crc32c(chunk, actual);
  if (!(await hasCrc(handle, layout, actual))) return null;
  const { meta, data } = decodeSnapshot(await readChunk(handle, tailStart, tailBytes));
  return data === null ? { meta, stateBytes, head } : null;
}

async function hasCrc(handle: FileHandle, layout: SnapshotLayout, actual: number): Promise<boolean> {
  if (layout.crc !== null) return layout.crc === actual;
  const trailer = await readChunk(handle, layout.contentStart + layout.contentBytes, TRAILER_BYTES);
  return Buffer.compare(trailer, encodeCrc(actual)) === 0;
}

function layoutIn(head: Uint8Array): SnapshotLayout | null {
  try {
    return readSnapshotLayout(head);
  } catch {
    return null; // a snapshot without a state has a different header
  }
}

async function* readChecked(
  handle: FileHandle,
  sizeBytes: number,
  reuseBuffer: boolean,
): AsyncGenerator<Uint8Array> {
  const start = await readChunk(handle, 0, HEAD_BYTES);
  const layout = readSnapshotLayout(start);
  const { contentStart, contentBytes, stateStart, stateBytes } = layout;
  if (stateBytes !== sizeBytes) throw new Error(`it has ${stateBytes} bytes instead of ${sizeBytes}`);
  let actual = crc32c(start.subarray(contentStart, stateStart), 0);
  const stateEnd = stateStart + stateBytes;
  const checkTail = async (): Promise<void> => {
    const tail = await readChunk(handle, stateEnd, contentStart + contentBytes - stateEnd);
    if (!(await hasCrc(handle, layout, crc32c(tail, actual)))) throw new Error("its checksum is wrong");
  };
  if (stateBytes === 0) await checkTail();
  let leftBytes = stateBytes;
  for await (const chunk of chunksOf(handle, stateStart, stateEnd, reuseBuffer)) {
    actual = crc32c(chunk, actual);
    leftBytes -= chunk.length;
    if (leftBytes === 0) await checkTail();
    yield chunk;
  }
}

/** Yields a byte range in chunks, reading one chunk ahead. */
async function* chunksOf(
  handle: FileHandle,
  start: number,
  end: number,
  reuseBuffer: boolean,
): AsyncGenerator<Uint8Array> {
  let [memory, other] = reuseBuffer
    ? [new Uint8Array(CHUNK_BYTES), new Uint8Array(CHUNK_BYTES)]
    : [null, null];
  const readAt = (offset: number): Promise<Uint8Array> => {
    [memory, other] = [other, memory];
    const chunk = readChunk(handle, offset, Math.min(CHUNK_BYTES, end - offset), other);
    chunk.catch(() => undefined); // the error is thrown when the chunk is awaited
    return chunk;
  };
  let next = readAt(start);
  try {
    for (let offset = start; offset < end; offset += CHUNK_BYTES) {
      const chunk = await next;
      if (offset + CHUNK_BYTES < end) next = readAt(offset + CHUNK_BYTES);
      yield chunk;
    }
  } finally {
    await next.catch(() => undefined); // finish the read before the file is closed
  }
}

/** Reads `length` bytes into the start of `memory`, or into a new buffer if it is null. */
async function readChunk(
  handle: FileHandle,
  offset: number,
  length: number,
  memory: Uint8Array | null = null,
): Promise<Uint8Array> {
  const chunk = memory === null ? new Uint8Array(length) : memory.subarray(0, length);
  if ((await handle.read(chunk, offset)) < length) throw new Error("it is too short");
  return chunk;
}
