// Chooses the store index after a recovery at feature level 1, so that no index of a lost write is used again.
//
// The recovered data cannot show how far the lost cluster got, so the floor comes from the wall clock. It always
// takes effect through a snapshot, because no raft entry of level 1 can raise the index.

import type { Logger } from "../runtime/logger.ts";

/** Added to the index if the clock gives no floor above it. */
export const INDEX_BUMP = 1_000_000_000;

/** Keeps indexes within 15 digits until 2051, which is all that earlier releases accept in an event ID. */
const EPOCH_MS = Date.UTC(2020, 0, 1);
/** No cluster sustains a million writes per second, so its index never overtakes the clock. */
const INDEXES_PER_MS = 1_000;
/** The year 2162. A clock beyond it is wrong, and must not use up the safe integers. */
const FLOOR_MAX = 2 ** 52;

/** Returns the floor for a wall clock time, or 0 if the time is implausible. */
export function indexFloorAt(unixMs: number): number {
  const floor = Math.floor(unixMs - EPOCH_MS) * INDEXES_PER_MS;
  return floor > 0 && floor <= FLOOR_MAX ? floor : 0;
}

/** Returns the index at which a store that was recovered at `index` continues. */
export function recoveredIndex(index: number, unixMs: number, logger: Pick<Logger, "warn">): number {
  const floor = indexFloorAt(unixMs);
  if (floor > index) return floor;
  const fields = { code: "index-ahead-of-clock", index, floor };
  logger.warn("the clock is behind the store index: this recovery may reuse indexes", fields);
  return index + INDEX_BUMP;
}
