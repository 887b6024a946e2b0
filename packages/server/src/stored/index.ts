/**
 * Reads a member's stored state and restores backups offline, without starting the member.
 *
 * @module @kv/server/stored
 */

export { StoredState } from "./stored-state.ts";
export { summarize, type EntrySummary } from "./entry-summary.ts";
export { BackupError } from "../maintenance/backup-format.ts";
export type { BackupHeader } from "../maintenance/backup-format.ts";
export { restoreBackup } from "../datadir/restore.ts";
export type { RestoreOptions, RestoreSummary } from "../datadir/restore.ts";
