// A sync marker starts the first write after each fsync of a preallocated segment, and proves that everything before it
// was durable. A power loss can keep any subset of the unsynced sectors, so valid frames may follow a hole. The hole is
// corruption only if a marker follows it.
//
// The marker is a format record with a second field, which every reader of data format 4 ignores. That field holds the
// offset of the marker's own frame, so that WAL bytes inside a user's value do not pass as a marker.

import { varintAt, type Decoder, type RecordHead } from "./decoder.ts";
import { RecordType } from "./record.ts";

/** The format field takes two bytes, and the tag of the offset follows it. */
const OFFSET_TAG_POSITION = 2;
const OFFSET_TAG = 0x10;

/** Reports whether the record of the frame at `offset` is a sync marker. The record may be corrupt. */
export function isSyncMarker(bytes: Uint8Array, offset: number, record: Omit<RecordHead, "crc">): boolean {
  const tagAt = record.dataStart + OFFSET_TAG_POSITION;
  if (record.type !== RecordType.Format || tagAt >= record.dataEnd || bytes[tagAt] !== OFFSET_TAG)
    return false;
  return varintAt(bytes, tagAt + 1, record.dataEnd)?.value === offset;
}

/**
 * Follows the records of a segment, and reports whether the last ones were written with sync markers. kv 1.4 continues
 * a segment without markers, and then every hole that precedes a valid frame is corruption again.
 */
export class SyncMarkerTracker {
  /** The offset of the last marker, or null if there is none. */
  lastOffset: number | null = null;
  /** The number of saves with entries since the last marker. Each is fsynced, so a marker must precede the second. */
  #saveCount = Infinity;
  #previous: RecordType = RecordType.Crc;

  get isMarked(): boolean {
    return this.#saveCount <= 1;
  }

  take(decoder: Decoder): void {
    const { bytes, offset, type } = decoder;
    if (isSyncMarker(bytes, offset, decoder)) {
      this.#saveCount = 0;
      this.lastOffset = offset;
    } else if (type === RecordType.Entry && this.#previous !== RecordType.Entry) this.#saveCount++;
    this.#previous = type;
  }
}
