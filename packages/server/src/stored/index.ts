/**
 * Reads a member's stored state and restores backups offline, without starting the member.
 *
 * @module @kv/server/stored
 */

export { StoredState } from "./stored-state.ts";
export { isNewerKvdRequired } from "../cluster/versions.ts";
export { summarize, type EntrySummary } from "./entry-summary.ts";
export { summarizeRequest, summarizeTxn } from "../entries/summary.ts";
export type { RequestSummary, TxnSummary } from "../entries/entry-kind.ts";
export { BackupDecoder, BackupError, backupFileName } from "../maintenance/backup-format.ts";
export type { BackupHeader } from "../maintenance/backup-format.ts";
export { restoreBackup } from "../datadir/restore.ts";
export type { RestoreOptions, RestoreSummary } from "../datadir/restore.ts";
