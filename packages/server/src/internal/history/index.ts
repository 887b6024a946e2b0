/**
 * `@kv/server/internal/history`: the records of a history and the keys that they treat specially, for kvctl.
 *
 * @internal
 * @module
 */

export {
  CURRENT_RUN,
  IMPORT_INDEXES_MAX,
  IMPORT_KEY,
  isMarkKey,
  runMarkOf,
  UNDO_KEY,
  VERSION_KEY,
  type RunMark,
} from "../../api/apply-runs.ts";
export { claimedItem, isLockKey, isQueueItem } from "../../api/recipe-keys.ts";
export { coversPath } from "../../auth/accounts/key-patterns.ts";
export { concerns, recordsOf, type HistoryRecord } from "../../streams/history-records.ts";
export { timeOf } from "../../entries/sync-time.ts";
