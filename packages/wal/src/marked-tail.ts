// Distinguishes a torn write from corruption in a segment with sync markers, where valid frames may follow a hole. See
// repair.ts for other segments.
//
// After the last marker, a flipped bit passes as a torn write if its record contains an all-zero sector.

import { isCleanMarker } from "./clean-shutdown.ts";
import { frameLengthAt, isZero, recordHeadAt, type RecordHead } from "./decoder.ts";
import { LENGTH_FIELD_BYTES } from "./encoder.ts";
import { RecordType } from "./record.ts";
import { corrupt, findFrame, HEAD_MAX_BYTES, SECTOR_BYTES, TORN, ZERO_TAIL_MIN_BYTES } from "./repair.ts";
import type { TailVerdict } from "./repair.ts";
import { isSyncMarker } from "./sync-marker.ts";

/**
 * Classifies the invalid frame at `offset`. It is torn if nothing shows that it was durable, and a part of it was never
 * written.
 */
export function examineMarkedTail(bytes: Uint8Array, offset: number): TailVerdict {
  const marker = findSyncMarker(bytes, offset + 1);
  if (marker >= 0) return corrupt(`the sync marker at offset ${marker} shows that it was durable`);
  if (endsWithUnmarkedSaves(bytes, offset + 1)) return corrupt("later saves show that it was durable");
  const recordStart = offset + LENGTH_FIELD_BYTES;
  if (recordStart > bytes.length) return TORN;
  const head = recordHeadAt(bytes, recordStart, bytes.length);
  // No frame starts here, so a stray bit in the zeros has corrupted nothing.
  if (head === null && isZero(bytes, offset, recordStart)) return TORN;

  const declaredEnd = recordStart + (frameLengthAt(bytes, offset)?.recordBytes ?? Infinity);
  // If the two lengths disagree, the header itself is invalid, and only zeros in the header can explain that.
  const end =
    head?.dataEnd === declaredEnd
      ? declaredEnd
      : Math.min(declaredEnd, head?.dataEnd ?? Infinity, recordStart + HEAD_MAX_BYTES);
  const isCutOff = end > bytes.length;
  const endsInZeros = isZero(bytes, end - ZERO_TAIL_MIN_BYTES, bytes.length);
  if (isCutOff || endsInZeros || hasLostSector(bytes, offset, end)) return TORN;
  return corrupt("the data is not a partial frame");
}

/** Returns the first offset at or after `from` with a sync marker, or -1. */
function findSyncMarker(bytes: Uint8Array, from: number): number {
  for (let offset = findFrame(bytes, from); offset >= 0; offset = findFrame(bytes, offset + 1))
    if (isSyncMarker(bytes, offset, headOfFound(bytes, offset))) return offset;
  return -1;
}

/**
 * Reports whether kv 1.4 has continued the segment after `from`, and has fsynced a save there. That is so if entries
 * precede another save with entries, or a clean shutdown. To exclude WAL bytes inside a user's value, the frames must be
 * consecutive, have no format record between them, and end with the file.
 */
function endsWithUnmarkedSaves(bytes: Uint8Array, from: number): boolean {
  let saveCount = 0;
  let previous: RecordHead | null = null;
  for (let offset = findFrame(bytes, from); offset >= 0; offset = findFrame(bytes, previous.dataEnd)) {
    const head = headOfFound(bytes, offset);
    if (previous?.dataEnd !== offset || head.type === RecordType.Format) [saveCount, previous] = [0, null];
    if (head.type === RecordType.Entry && previous?.type !== RecordType.Entry) saveCount++;
    previous = head;
  }
  if (previous?.dataEnd !== bytes.length) return false;
  const isClosed =
    previous.type === RecordType.State && isCleanMarker(bytes, previous.dataStart, previous.dataEnd);
  return saveCount >= (isClosed ? 1 : 2);
}

/** Decodes the header of a frame that `findFrame` has validated. */
function headOfFound(bytes: Uint8Array, offset: number): RecordHead {
  return recordHeadAt(bytes, offset + LENGTH_FIELD_BYTES, bytes.length)!;
}

/** Reports whether a sector that overlaps `bytes[offset, end)` has only zeros from `offset` on. */
function hasLostSector(bytes: Uint8Array, offset: number, end: number): boolean {
  for (let sector = offset - (offset % SECTOR_BYTES); sector < end; sector += SECTOR_BYTES) {
    if (isZero(bytes, Math.max(sector, offset), Math.min(sector + SECTOR_BYTES, bytes.length))) return true;
  }
  return false;
}
