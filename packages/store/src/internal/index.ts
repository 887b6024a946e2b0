/**
 * `@kv/store/internal`: the flat key space of etcd's v3 API, limits and encodings, for kv's own packages. It is outside
 * the compatibility policy.
 *
 * @internal
 * @module
 */

export { asExtern, copyExtern, storedValueOf, textOrRawOf, valueLengthOf } from "../binary-extern.ts";
export {
  binaryOf,
  BinaryValue,
  compareValues,
  peekText,
  RAW_VALUES_LEVEL,
  rawFormOf,
  RawValue,
  textOf,
  type StoredValue,
} from "../binary-value.ts";
export type { FlatKeys } from "../flat/flat-keys.ts";
export { FrozenKeys, type ExtraNode } from "../flat/frozen-keys.ts";
export { fillImage, mergeV2Tree } from "../flat/key-image.ts";
export { boundsTouchedBy, isMove, type KeyChange, type RevisionGroup } from "../flat/key-changes.ts";
export * from "../key-space/key-mapping.ts";
export { RESULT_KEY_BYTES } from "../flat/key-values.ts";
export { boundsOf, includes } from "../flat/key-walk.ts";
export { boundsBelow, keyPrefixOf, type Bounds } from "../key-space/bounds.ts";
export type { QuietKeys } from "../flat/quiet-keys.ts";
export * from "../flat/requests.ts";
export { heldKeys, visitedKeys } from "../flat/selection.ts";
export { UNINDEXED_EVENTS } from "../history/change-index.ts";
export { namesAround, namesOfPath, namesTouching } from "../history/names.ts";
export { findQuietPaths } from "../history/quiet-paths.ts";
export type { QuietSpan, Search } from "../history/quiet-span.ts";
export { Tombstones } from "../history/tombstones.ts";
export {
  DIRECTORY_BYTES,
  eventBytes,
  FILE_BYTES,
  LEASE_BYTES,
  storedBytes,
  stringBytes,
} from "../memory-cost.ts";
export { secondsUntil } from "../node-extern.ts";
export {
  SESSIONS_LEVEL,
  type Obstacle,
  type OutcomeContent,
  type StoredOutcome,
  type WriteId,
} from "../sessions/session-table.ts";
export { sortInSlices } from "../sorted-runs.ts";
export { STAT_NAMES } from "../stats.ts";
export { LEASE_LIMITS, MANY_LEASES_LEVEL } from "../txn/leases.ts";
export { isV3Lease } from "../txn/lease-table.ts";
export { findOverlap, holds as holdsCheck } from "../txn/planner.ts";
export { messageOf } from "../errors.ts";
export { HISTORY_CAPACITY } from "../event-history.ts";
export { statsToJson } from "../json.ts";
export { cleanPath, MAX_PATH_DEPTH } from "../path.ts";
export { QUOTED_UNIT_MAX_BYTES, quoteJson, quoteJsonInto } from "../quote-json.ts";
export { formatTimestamp, parseTimestamp } from "../timestamp.ts";
