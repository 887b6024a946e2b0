// Writes zeros ahead of small saves. A save that overwrites them does not change the file's size, so its fdatasync need
// not write the file's metadata. See sync-marker.ts for what that means after a power loss. Hot path.

import type { SegmentFile } from "./segment-file.ts";

/** The first data format that is preallocated. etcd 2 rejects zeros after the last frame. */
export const PREALLOCATED_FORMAT = 4;

/** From this size on, writing a save's space twice costs more than the metadata does. */
const LARGE_SAVE_BYTES = 32 * 1024;

/** The number of small saves that must follow a large one, because large saves would use up the zeros. */
const SMALL_SAVE_STREAK = 16;

/** The amount of zeros that one save writes, which delays its fsync. */
const AHEAD_BYTES = 256 * 1024;

/** Decides when a segment gets more zeros. */
export class Preallocator {
  readonly #segmentSizeBytes: number;
  #smallSaveCount = SMALL_SAVE_STREAK;

  constructor(segmentSizeBytes: number) {
    this.#segmentSizeBytes = segmentSizeBytes;
  }

  /** Registers a save before its write. Returns the offset up to which zeros must follow it, or null if none are due. */
  zerosEndAfter(file: SegmentFile, saveBytes: number): number | null {
    this.#smallSaveCount = saveBytes < LARGE_SAVE_BYTES ? this.#smallSaveCount + 1 : 0;
    if (file.zeroBytes > saveBytes || this.#smallSaveCount < SMALL_SAVE_STREAK) return null;
    return Math.min(file.sizeBytes + saveBytes + AHEAD_BYTES, this.#segmentSizeBytes);
  }
}
