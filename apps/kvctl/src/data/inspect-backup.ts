// `data inspect FILE` verifies a backup's checksum and loads its keys, as a restore would.

import { statSync } from "node:fs";
import { Readable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { NO_TIME, surveyEtcdSnapshot } from "@kv/server/internal/backend";
import { BackupError, StoredState, type BackupHeader } from "@kv/server/stored";
import { BackupDecoder } from "@kv/server/internal/stored";
import { StoreDataError, type Store } from "@kv/store";
import { maybeWarnOutdated, readDatabaseOrChunks, readSnapshotOrChunks } from "../backup/etcd-snapshot.ts";
import { sourceName } from "../backup/source.ts";
import type { Printer } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import { DataError } from "./data-error.ts";
import { unreadable } from "./locate.ts";
import {
  ownBudgetBytes,
  snapshotVerdict,
  takeoverLines,
  takeoverReportOf,
  type TakeoverReport,
} from "./rehearsal.ts";
import { countKeys, type Report } from "./report.ts";
import { keysText, line } from "./report-text.ts";

/** A backup's entry in the output of `-o json`. `directory` is the argument, as in the other entries. */
export type BackupReport = { readonly directory: string } & (
  | { readonly status: "damaged" | "incomplete"; readonly problem: string }
  | {
      readonly status: "good";
      readonly backup: BackupHeader & { readonly sha256: string; readonly isAuthEnabled: boolean };
      readonly keys: Report["keys"];
      /** Present for a snapshot of etcd. */
      readonly takeover?: TakeoverReport;
    }
  // A snapshot whose keys do not fit into kvctl's memory.
  | { readonly status: "good"; readonly takeover: TakeoverReport }
);

/** Whether `path` is stdin, a file or a pipe. */
export function isBackupSource(path: string): boolean {
  try {
    return path === "-" || !statSync(path).isDirectory();
  } catch {
    return false; // `findMember` reports the reason
  }
}

/** @throws {DataError} if the file cannot be read or is not a backup */
export async function inspectBackup(file: string, printer: Printer): Promise<BackupReport> {
  try {
    using progress = new Progress(printer);
    const content = await readDatabaseOrChunks(file, progress, (fd) =>
      surveyEtcdSnapshot(fd, ownBudgetBytes()),
    );
    const good = { directory: file, status: "good" } as const;
    if ("survey" in content) {
      const takeover = takeoverReportOf(content.survey, false);
      if (content.snapshot === null) return { ...good, takeover };
      maybeWarnOutdated(content.snapshot, printer);
      const { store, header, sha256 } = content.snapshot;
      return {
        ...good,
        ...describe({ ...header, sha256 }, store),
        ...(header.time === NO_TIME && { takeover }),
      };
    }
    const { header, snapshot } = await decodeChunks(content);
    const { store } = new StoredState(() => 0n);
    await store.recoverInSlices(Readable.from(snapshot), { pause: setImmediate });
    return { ...good, ...describe(header, store) };
  } catch (cause) {
    if (cause instanceof Error && "syscall" in cause) throw unreadable(file, file, cause);
    if (!(cause instanceof BackupError || cause instanceof StoreDataError)) throw cause;
    const code = cause instanceof BackupError ? cause.code : null;
    if (code === "E_FORMAT") throw new DataError("no-data", sourceName(file), cause.message, cause);
    const status = code === "E_TRUNCATED" ? "incomplete" : "damaged";
    return { directory: file, status, problem: cause.message };
  }
}

function describe(header: BackupHeader & { readonly sha256: string }, store: Store) {
  return {
    backup: { ...header, isAuthEnabled: store.peek("/2/enabled") === "true" },
    keys: { raftIndex: header.raftIndex, etcdIndex: header.index, ...countKeys(store) },
  };
}

/** Reads a backup or a snapshot of etcd into memory. @throws {BackupError} unless its checksum matches */
export async function decodeBackup(
  file: string,
  printer: Printer,
): Promise<{ header: BackupHeader & { readonly sha256: string }; snapshot: readonly Uint8Array[] }> {
  using progress = new Progress(printer);
  const content = await readSnapshotOrChunks(file, progress, printer);
  if ("store" in content) {
    const { store, header, sha256 } = content;
    return {
      header: { ...header, sha256 },
      snapshot: [...store.freezeRaw().slices()].filter((chunk) => chunk !== null),
    };
  }
  return await decodeChunks(content);
}

async function decodeChunks(content: AsyncIterable<Uint8Array>) {
  const decoder = new BackupDecoder();
  const snapshot: Uint8Array[] = [];
  for await (const chunk of content) snapshot.push(decoder.push(chunk));
  return { header: decoder.end(), snapshot };
}

/** Returns the lines of the text report. */
export function backupLines(report: BackupReport): readonly string[] {
  if (report.status !== "good") return [line("verdict", `${report.status}: ${report.problem}`)];
  const { takeover } = report;
  const end = [...takeoverLines(takeover, takeover && snapshotVerdict(takeover)), line("verdict", "good")];
  if (!("backup" in report))
    return [line("backup", "a snapshot that kvctl can load only with more memory"), ...end];
  const { clusterId, time, level, isAuthEnabled } = report.backup;
  return [
    line("backup", time === NO_TIME ? "a snapshot of etcd 3" : `of cluster ${clusterId}, taken at ${time}`),
    line("level", `feature level ${level}, authentication ${isAuthEnabled ? "on" : "off"}`),
    line("keys", keysText(report.keys)),
    ...end,
  ];
}
