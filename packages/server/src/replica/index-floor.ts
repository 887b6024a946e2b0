// Raises the store index after a recovery at feature level 1, so that no index of a lost write is used again.
//
// The recovered data cannot show how far the lost cluster got, so the floor comes from the wall clock. It travels
// in a FLOOR entry, because members that were restored separately share no time until they have a leader.
// --force-new-cluster appends the entry to the WAL, and the first leader of a restored cluster proposes it.
//
// A release that predates the entry stops at it instead of diverging. Each member compacts the entry into a
// snapshot before it becomes ready, so such a release can still join the cluster or open the directory.

import type { Store } from "@kv/store";
import type { Logger } from "../logger.ts";

/** The content of a FLOOR entry. */
export interface IndexFloor {
  /** The entry applies only at this store index, which makes it safe to repeat. 0 means at any index. */
  readonly atIndex: number;
  readonly floor: number;
}

/** A restore sets this key to its final index. The floor is due as long as nothing else has been written. */
export const RESTORED_INDEX_PATH: string = "/0/restored_index";

/** Added to the index if the clock gives no floor above it. It affects how an entry applies, so it is fixed. */
export const INDEX_BUMP = 1_000_000_000;

/** Keeps indexes within 15 digits until 2051, which is all that earlier releases accept in an event ID. */
const EPOCH_MS = Date.UTC(2020, 0, 1);
/** No cluster sustains a million writes per second, so its index never overtakes the clock. */
const INDEXES_PER_MS = 1_000;
/** The year 2162. A clock beyond it is wrong, and must not use up the safe integers. */
const FLOOR_MAX = 2 ** 52;

/** A v2 request with ID 0 and method FLOOR, up to the tag of its path. The path is `atIndex/floor`. */
const ENTRY_START = "\x08\x00\x12\x05FLOOR\x1a";

/** Returns the floor for a wall clock time, or 0 if the time is implausible. */
export function indexFloorAt(unixMs: number): number {
  const floor = Math.floor(unixMs - EPOCH_MS) * INDEXES_PER_MS;
  return floor > 0 && floor <= FLOOR_MAX ? floor : 0;
}

/** Whether the store was restored and must not be written before a FLOOR entry. */
export function awaitsIndexFloor(store: Store): boolean {
  return store.peek(RESTORED_INDEX_PATH) === String(store.index);
}

/** Encodes a FLOOR entry. */
export function encodeIndexFloor({ atIndex, floor }: IndexFloor): Uint8Array {
  const path = `${atIndex}/${floor}`;
  return Buffer.from(ENTRY_START + String.fromCodePoint(path.length) + path, "latin1");
}

/** Decodes a FLOOR entry. Returns null for any other bytes. */
export function decodeIndexFloor(data: Uint8Array): IndexFloor | null {
  const bytes = Buffer.from(data.buffer, data.byteOffset, data.length);
  if (bytes.toString("latin1", 0, ENTRY_START.length) !== ENTRY_START) return null;
  const match = /^(\d{1,16})\/(\d{1,16})$/.exec(bytes.toString("latin1", ENTRY_START.length + 1));
  if (match === null || Number(match[2]) > FLOOR_MAX) return null;
  return { atIndex: Number(match[1]), floor: Number(match[2]) };
}

/** Applies a FLOOR entry. Returns false for a repeated one, which has no effect. */
export function applyIndexFloor(store: Store, { atIndex, floor }: IndexFloor): boolean {
  if (atIndex !== 0 && atIndex !== store.index) return false;
  store.skipTo(floor > store.index ? floor : store.index + INDEX_BUMP);
  return true;
}

/** Logs the index that a FLOOR entry has led to. */
export function logIndexFloor(logger: Logger, { floor }: IndexFloor, index: number): void {
  if (index === floor) logger.info("raised the store index after a recovery", { index });
  else
    logger.warn("the clock is behind the store index: this recovery may reuse indexes", {
      code: "index-ahead-of-clock",
      index,
      floor,
    });
}
