/**
 * Reads a member's stored state and restores backups offline, without starting the member.
 *
 * @module @kv/server/stored
 */

export { StoredState } from "./stored-state.ts";
export { isNewerKvdRequired } from "../cluster/versions.ts";
export { summarize, summarizeTxn } from "../entries/summary.ts";
export type { EntrySummary, TxnSummary } from "../entries/summary.ts";
export { BackupDecoder, BackupError, backupFileName } from "../maintenance/backup-format.ts";
export type { BackupHeader } from "../maintenance/backup-format.ts";
export { restoreBackup } from "../maintenance/restore.ts";
export type { RestoreOptions, RestoreSummary } from "../maintenance/restore.ts";
