/**
 * `@kv/server/internal/stored`: backup files and entry summaries, for kvctl.
 *
 * @internal
 * @module
 */

export { isNewerKvdRequired } from "../../cluster/versions.ts";
export type { RequestSummary, TxnSummary } from "../../entries/entry-kind.ts";
export { summarizeRequest } from "../../entries/summary.ts";
export { BackupDecoder, backupFileName } from "../../maintenance/backup-format.ts";
