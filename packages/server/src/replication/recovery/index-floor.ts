// Chooses the store index after a recovery at feature level 3, so that no index of a lost write is used again.
//
// The recovered data cannot show how far the lost cluster got, so the floor comes from the wall clock. It always
// takes effect through a snapshot, because no raft entry of level 1 can raise the index.
//
// The floor has two scales. The short one keeps indexes within the 14 digits that Lua prints. kv 1.2 and older know
// only the long one, and may have issued fencing tokens on it even if the data at hand has a small index. A cluster
// therefore uses the short scale only if it is marked for it:
//
// - The members of a new cluster publish the marker with their attributes, which takes no additional index. A member
//   that restarts or joins repeats the marker if any member has it. All backups of a cluster thus have one scale, even if
//   a member runs an older release for a while.
// - A recovery drops the members' attributes, and stores the marker as a key.

import type { Logger } from "@kv/http";
import type { Store } from "@kv/store";
import { MEMBERS } from "../../cluster/cluster.ts";
import { parseJsonObject } from "../../cluster/member.ts";

/** Added to the index if the clock gives no floor above it. */
export const INDEX_BUMP = 1_000_000_000;

/** Keeps indexes within 15 digits until 2051, which is all that earlier releases accept in an event ID. */
const EPOCH_MS = Date.UTC(2020, 0, 1);
/** A cluster's index overtakes the clock only if its average write rate since the last recovery is higher. */
const INDEXES_PER_MS = { short: 100, long: 1_000 };
/** The long scale passed this index in 2023, and the short one reaches it in 2051. */
const SHORT_SCALE_END = 10 ** 14;
const SHORT_SCALE_PATH = "/0/short_index_scale";
/** A new cluster may set the minimum version, etcd's version and a feature level before any member publishes. */
const INITIAL_VERSIONS_MAX = 3;
/** The year 2162. A clock beyond it is wrong, and must not use up the safe integers. */
const FLOOR_MAX = 2 ** 52;

/** Marks an offline store for the short scale, which takes one index. An index on the long scale overrides the marker. */
export function markShortScale(store: Store): void {
  store.set(SHORT_SCALE_PATH, { dir: false, value: "true", expiration: null, refresh: false });
}

/** Stores the members' marker as a key, and returns whether there is one. Call it before a recovery drops members. */
export function keepShortScale(store: Store): boolean {
  const isShort = usesShortScale(store);
  if (isShort && store.peek(SHORT_SCALE_PATH) === null) markShortScale(store);
  return isShort;
}

/** Whether a recovery of this store uses the short scale. */
export function usesShortScale(store: Store): boolean {
  if (store.index >= SHORT_SCALE_END) return false;
  if (store.peek(SHORT_SCALE_PATH) !== null) return true;
  return storedAttributes(store).some((one) => parseJsonObject(one ?? "")?.["shortIndexScale"] === true);
}

/** Whether a member publishes the marker. It must have replayed its WAL and applied its own addition. */
export function publishesShortScale(store: Store): boolean {
  const all = storedAttributes(store);
  const isNew = all.every((one) => one === null) && store.index <= all.length + INITIAL_VERSIONS_MAX;
  return isNew || usesShortScale(store);
}

/** Returns the floor for a wall clock time, or 0 if the time is implausible. */
export function indexFloorAt(store: Store, unixMs: number): number {
  const elapsedMs = Math.floor(unixMs - EPOCH_MS);
  const isPlausible = elapsedMs > 0 && elapsedMs * INDEXES_PER_MS.long <= FLOOR_MAX;
  return isPlausible ? elapsedMs * INDEXES_PER_MS[usesShortScale(store) ? "short" : "long"] : 0;
}

/** Returns the index at which a store that was recovered at `index` continues. */
export function recoveredIndex(index: number, floor: number, logger: Pick<Logger, "warn">): number {
  if (floor > index) return floor;
  const fields = { code: "index-ahead-of-clock", index, floor };
  logger.warn("the clock is behind the store index: this recovery may reuse indexes", fields);
  return index + INDEX_BUMP;
}

/** Returns each member's attributes, or null if it has not published. Unlike a read, it leaves the stats unchanged. */
function storedAttributes(store: Store): (string | null)[] {
  return [...(store.peekNode(MEMBERS)?.children?.keys() ?? [])].map((id) =>
    store.peek(`${MEMBERS}/${id}/attributes`),
  );
}
