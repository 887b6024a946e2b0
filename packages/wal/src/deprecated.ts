// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import type { BackupPaths } from "./backup.ts";
import { checkWalPresent } from "./data-dir.ts";
import { readAfterCorruption } from "./log-scan.ts";
import type { Retention } from "./storage/disk-storage.ts";
import { forceNewCluster } from "./storage/force-new-cluster.ts";
import { truncateLog, type TruncateResult } from "./truncate.ts";

/** @deprecated Use {@link readAfterCorruption}. */
export const readRemains: typeof readAfterCorruption = readAfterCorruption;

/** @deprecated Use {@link forceNewCluster}. */
export const makeSoleMember: typeof forceNewCluster = forceNewCluster;

/** @deprecated Use {@link Retention}. */
export type KeptFiles = Retention;

/** @deprecated Use {@link truncateLog}. */
export const cutLog: typeof truncateLog = truncateLog;

/** @deprecated Use {@link TruncateResult}. */
export type CutResult = TruncateResult;

/** @deprecated Use {@link checkWalPresent}. */
export const refuseLostLog: typeof checkWalPresent = checkWalPresent;

/** @deprecated Use {@link BackupPaths}. */
export type BackupPlaces = BackupPaths;
