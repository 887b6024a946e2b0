// Decides what a start does with a data directory, from the facts of inspect.ts and the flags. Pure.
//
// A member that starts from the wrong directory looks healthy while its keys are missing. A directory that could be
// misread is therefore rejected.

import type { LogFields } from "@kv/http";
import type { Store } from "@kv/store";
import type { OpenedStorage, WalError } from "@kv/wal";
import { storedMembers } from "../cluster/cluster.ts";
import { initialLevelOf } from "../config/config.ts";
import { StartError, type ErrorFields, type StartErrorCode } from "../errors/fatal-errors.ts";
import { hasStarted } from "../guards/decide-start.ts";
import { LAST_BACKUP_PATH } from "../maintenance/backups.ts";
import type { EtcdutlRestore } from "./etcdutl-files.ts";
import type { DataDirFacts, DataDirFlags } from "./inspect.ts";

type Warning = readonly [message: string, fields: LogFields];

/** A member starts from an `empty` or `etcd2-or-kv` directory. Every other kind is converted and classified again. */
export type Classification =
  | { readonly kind: "empty" | "etcd2-or-kv"; readonly warnings: readonly Warning[] }
  | { readonly kind: "old-layout" | "etcd3" | "takeover-committed" | "stray-database" }
  | { readonly kind: "etcdutl-restored"; readonly restore: EtcdutlRestore }
  | { readonly kind: "rejected"; readonly error: StartError | WalError };

/** The remedy if one member's files are corrupt. */
export const CORRUPT_HINT =
  "start etcd and replace this member, or restore a snapshot on every member with etcdutl";

/** Creates the error of a takeover that has changed nothing. */
export function takeoverError(reason: string, hint: string, details: LogFields = {}): StartError {
  const fields = { code: "takeover-rejected", reason, ...details, hint };
  return new StartError("E_V3_DATA", "cannot take over etcd's data", { fields });
}

export function classify(facts: DataDirFacts, flags: DataDirFlags): Classification {
  const { paths, database, lastWriter, etcdutlRestore, isTakeoverCommitted } = facts;
  if (facts.isOldLayout) return { kind: "old-layout" };
  if (etcdutlRestore !== null) return { kind: "etcdutl-restored", restore: etcdutlRestore };
  if (flags.replaceEtcd3) {
    if (isTakeoverCommitted) return { kind: "takeover-committed" };
    // An etcd that is started on kv's WAL creates an empty database before it exits.
    if (database === "empty" && lastWriter === "kv") return { kind: "stray-database" };
    if (database !== "missing") return { kind: "etcd3" };
    // kv would skip the v3 entries of that WAL.
    if (lastWriter === "etcd3") {
      const error = takeoverError(`${paths.v3Database} is missing`, `check --data-dir, or ${CORRUPT_HINT}`);
      return { kind: "rejected", error };
    }
  } else if (isTakeoverCommitted || (database !== "missing" && !flags.takeOverV3Data)) {
    return rejected("E_V3_DATA", "experimental-v3demo cannot be disabled once it is enabled", {
      code: "v3-data-present",
      hint: "--replace-etcd3 takes over all data. --take-over-v3-data serves only the v2 keys; copy the directory first, etcd 3 cannot reuse it",
    });
  }
  // etcd 3 creates its database even if all its clients use v2.
  if (database !== "v3-data") return classifyWal(facts, flags, []);

  const level = facts.walFiles.length > 0 ? (flags.featureLevel ?? 0) : initialLevelOf(flags);
  if (level > 0 && facts.hasServedV2 !== true)
    return rejected(
      "E_V3_DATA",
      "--take-over-v3-data would serve the v3 API without etcd's v3 keys and users",
      {
        code: "v3-data-hidden",
        hint: "use --replace-etcd3 instead",
      },
    );
  const message = "etcd's v3 keys and users are hidden; only --replace-etcd3 takes them over";
  return classifyWal(facts, flags, [[message, { code: "v3-data-hidden", path: paths.v3Database }]]);
}

/** Whether an `etcd2-or-kv` directory is unchanged since a restore. Only its opened WAL and snapshot show that. */
export function isRestored({ log, snapshot }: OpenedStorage, store: Store): boolean {
  if (log.entries.length > 0 || log.hardState.term !== snapshot?.meta.term) return false;
  return store.peek(LAST_BACKUP_PATH) !== null && !storedMembers(store).some(hasStarted);
}

function classifyWal(facts: DataDirFacts, flags: DataDirFlags, warnings: Warning[]): Classification {
  const { walFiles, unusedWal, lostWalError } = facts;
  const walDir = facts.paths.wal;
  if (walFiles.some((name) => name.includes(".wal"))) {
    // A restored backup needs its own WAL: the old one would replay the writes that the restore was to undo.
    const message = "ignoring a second WAL in the data directory because --wal-dir is set";
    if (unusedWal !== null) warnings.push([message, { code: "unused-wal", walDir, unused: unusedWal }]);
    return { kind: "etcd2-or-kv", warnings };
  }
  if (facts.isInsideWalDir) {
    const fields = { code: "data-dir-inside-wal-dir", walDir, dataDir: flags.dataDir };
    return rejected("E_DATA_DIR", "--wal-dir must not contain the data directory", fields);
  }
  // Unrelated files would be reported as a corrupt or locked WAL.
  if (walFiles.length > 0) {
    const fields = { code: "wal-dir-not-empty", walDir, files: walFiles.join(",") };
    return rejected("E_DATA_DIR", "the WAL directory contains other files but no WAL", fields);
  }
  if (unusedWal !== null) {
    const hint = "stop the service before you move the WAL";
    const fields = { code: "wal-not-moved", walDir, found: unusedWal, hint };
    return rejected("E_DATA_DIR", "--wal-dir has no WAL, but the data directory has one", fields);
  }
  if (lostWalError !== null) return { kind: "rejected", error: lostWalError };
  // Both imply an earlier start: the first start creates the snapshot directory, and the flag needs a WAL.
  if (flags.forceNewCluster || facts.hasSnapDir)
    warnings.push(["no WAL found: this member starts without any keys", { code: "wal-missing", walDir }]);
  return { kind: "empty", warnings };
}

function rejected(code: StartErrorCode, message: string, fields: ErrorFields): Classification {
  return { kind: "rejected", error: new StartError(code, message, { fields }) };
}
