// Streams a snapshot into an open file.

import type { SnapshotMeta } from "@kv/raft";
import { assertBytes } from "../assert.ts";
import { crc32c } from "../crc32c.ts";
import { writeAll, type FileHandle } from "../file-system.ts";
import { encodeSnapshotFrame, encodeSnapshotTail, HEAD_BYTES } from "./snapshot-file.ts";

/** The maximum size of one write, which keeps each checksum call under a millisecond. */
const WRITE_BYTES = 1024 * 1024;
/**
 * Fsync periodically: one fsync of 200 MB stalls the WAL's fsync for 100 ms, one of a few MiB for 10 to 15
 * ms.
 */
const SYNC_EVERY_BYTES = 4 * 1024 * 1024;

/** A snapshot's state, as one buffer or as a sequence of chunks. */
export type SnapshotChunks = Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>;

/**
 * Streams the body of a snapshot file, then writes its header and fsyncs it. Returns the size of the state.
 *
 * @param meta If it is a function, it is called after the last chunk.
 * @param overlapsFsync Continues to write during each periodic fsync, which saves a third of the time.
 */
export async function writeSnapshot(
  file: FileHandle,
  meta: SnapshotMeta | (() => SnapshotMeta),
  data: SnapshotChunks,
  overlapsFsync: boolean = false,
): Promise<number> {
  let syncing = Promise.resolve();
  let sizeBytes = HEAD_BYTES;
  let syncedBytes = 0;
  let bodyCrc = 0;
  const append = async (chunk: Uint8Array): Promise<void> => {
    assertBytes(chunk);
    for (let start = 0; start < chunk.length; start += WRITE_BYTES) {
      const part = chunk.subarray(start, start + WRITE_BYTES);
      bodyCrc = crc32c(part, bodyCrc);
      await writeAll(file, part, sizeBytes);
      sizeBytes += part.length;
      if (sizeBytes - syncedBytes < SYNC_EVERY_BYTES) continue;
      await syncing;
      syncing = file.datasync();
      if (overlapsFsync) syncing.catch(() => undefined); // thrown at the next await
      else await syncing;
      syncedBytes = sizeBytes;
    }
  };
  let tail: Uint8Array;
  try {
    for await (const chunk of data instanceof Uint8Array ? [data] : data) await append(chunk);
    tail = encodeSnapshotTail(typeof meta === "function" ? meta() : meta);
    await append(tail);
  } finally {
    await syncing;
  }
  const stateBytes = sizeBytes - HEAD_BYTES - tail.length;
  const { head, trailer } = encodeSnapshotFrame(stateBytes, tail, bodyCrc);
  await writeAll(file, trailer, sizeBytes);
  await writeAll(file, head, 0);
  await file.datasync();
  return stateBytes;
}
