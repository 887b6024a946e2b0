/**
 * `@kv/server/internal/history`: the records of a history and the keys that they treat specially, for kvctl.
 *
 * @internal
 * @module
 */

export { runMarkOf, VERSION_KEY, type RunMark } from "../../api/apply-runs.ts";
export { isLockKey, isQueueItem } from "../../api/recipe-keys.ts";
export { concerns, recordsOf, type HistoryRecord } from "../../streams/history-records.ts";
export { timeOf } from "../../entries/sync-time.ts";
