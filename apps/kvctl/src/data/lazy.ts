// The single lazily loaded entry point for all code that reads data directories. With several entry points,
// the bundler would split the code that they share with run.js into two more chunks to load on every run. For
// the same reason, these modules import session.ts only with `import()`.

export { applyFile } from "../apply/apply.ts";
export { readComparable } from "../apply/layers.ts";
export { printFile, warnAboutHiddenKeys } from "../apply/print-file.ts";
export { readHiddenKeys } from "../apply/reconcile.ts";
export { downloadBackup } from "../backup/download.ts";
export { restoreFrom } from "../backup/restore.ts";
export { printHistory } from "../history/print-history.ts";
export { rollBack } from "../history/rollback.ts";
export { exportPast } from "../history/sources.ts";
export { cutDirectory } from "./cut.ts";
export { exportDirectory } from "./export.ts";
export { importIntoV3 } from "./import-v3.ts";
export { inspectDirectories } from "./inspect.ts";
export { listLog } from "./list-log.ts";
export { missingWalReason } from "./locate.ts";
export { mayHaveV3Keys } from "./has-v3-keys.ts";
export { clearV2 } from "../migration/clear-v2.ts";
export { moveToV2 } from "../migration/to-v2.ts";
export { moveToV3 } from "../migration/to-v3.ts";
export { backUp, nodeFileSystem, pathsOf, WalError } from "@kv/wal";
