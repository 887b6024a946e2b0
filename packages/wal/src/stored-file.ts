// Reads the segments and snapshots of an open storage in chunks. No file stays open between two reads, so a slow
// reader holds neither a descriptor nor the space of a purged file.

import { join } from "node:path";
import type { Entry } from "@kv/raft";
import { Decoder, frameLengthAt } from "./decoder.ts";
import { LENGTH_FIELD_BYTES } from "./encoder.ts";
import { WalError } from "./errors.ts";
import { withFile, type FileSystem } from "./file-system.ts";
import type { SnapshotPosition } from "./record.ts";
import { Replay } from "./replay.ts";

/** Takes about a millisecond to replay. */
const CHUNK_BYTES = 128 * 1024;

/**
 * A WAL segment or a snapshot, as it was when it was listed.
 *
 * @internal
 */
export class StoredFile {
  readonly name: string;
  /** The numbers in the name. For a segment, `term` is its sequence number. */
  readonly position: SnapshotPosition;
  readonly sizeBytes: number;
  readonly #directory: string;
  readonly #fileSystem: FileSystem;

  private constructor(fileSystem: FileSystem, directory: string, name: string, sizeBytes: number) {
    this.name = name;
    const [term = 0, index = 0] = name.split("-").map((hex) => Number.parseInt(hex, 16));
    this.position = { term, index };
    this.sizeBytes = sizeBytes;
    this.#directory = directory;
    this.#fileSystem = fileSystem;
  }

  /** Returns those of the named files that still exist. `sizes` replaces the size of a file that is being written. */
  static async list(
    fileSystem: FileSystem,
    directory: string,
    names: readonly string[],
    sizes: Readonly<Record<string, number>> = {},
  ): Promise<StoredFile[]> {
    const files: StoredFile[] = [];
    for (const name of names) {
      const status = await fileSystem.status(join(directory, name));
      if (status !== null)
        files.push(new StoredFile(fileSystem, directory, name, sizes[name] ?? status.sizeBytes));
    }
    return files;
  }

  /**
   * Fills `buffer`, or a part of it at the end of the file, and returns that part. Reuse the buffer, because a new one
   * for each chunk causes several full GCs per second.
   *
   * @throws {WalError} `E_IO` if the file has been purged or truncated.
   */
  async read(offset: number, buffer: Uint8Array): Promise<Uint8Array> {
    const chunk = buffer.subarray(0, this.sizeBytes - offset);
    try {
      const path = join(this.#directory, this.name);
      const count = await withFile(this.#fileSystem, path, "read", (file) => file.read(chunk, offset));
      if (count < chunk.length) throw new Error("it is too short");
      return chunk;
    } catch (cause) {
      throw new WalError("E_IO", `${this.name} cannot be read`, { cause });
    }
  }
}

/**
 * Yields the committed entries after a snapshot, one batch for each chunk that it reads, except for the last few.
 * Their data is overwritten when the next batch is requested.
 *
 * @throws {WalError} `E_IO`, or the error of a gap or of corruption.
 */
export async function* replayInChunks(
  segments: readonly StoredFile[],
  at: SnapshotPosition,
): AsyncGenerator<readonly Entry[], void, void> {
  const replay = new Replay(at);
  const chunk = new Uint8Array(CHUNK_BYTES);
  let crc: number | null = null;
  for (const file of segments.slice(segments.findLastIndex(({ position }) => position.index <= at.index))) {
    replay.beginSegment();
    for (let [offset, buffer] = [0, chunk]; offset < file.sizeBytes;) {
      const decoder: Decoder = new Decoder(await file.read(offset, buffer), crc);
      while (decoder.next()) replay.take(decoder, file.name);
      yield replay.takeSettled();
      for (const [i, entry] of replay.entries.entries())
        if (entry.data?.buffer === chunk.buffer) replay.entries[i] = { ...entry, data: entry.data.slice() };
      if (decoder.stop === "zeros") break; // etcd 3's preallocation
      if (decoder.offset > 0) {
        [offset, buffer, crc] = [offset + decoder.offset, chunk, decoder.crc];
        continue;
      }
      const frame = frameLengthAt(decoder.bytes, 0);
      const frameBytes = frame === null ? 0 : LENGTH_FIELD_BYTES + frame.recordBytes + frame.paddingBytes;
      if (!(frameBytes > buffer.length && offset + frameBytes <= file.sizeBytes))
        throw new WalError("E_DAMAGED", decoder.reason, { at: { segment: file.name, offset } });
      buffer = new Uint8Array(frameBytes);
    }
  }
}
