// `data inspect` reports on each directory or backup, and checks that the directories are consistent with each other.

import type { Call } from "../cli/command.ts";
import { ExitCode } from "../errors/exit-codes.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { compare, comparisonLines } from "./compare.ts";
import type { Comparison } from "./compare.ts";
import { DataError, STATUS_OF } from "./data-error.ts";
import type { DataErrorKind } from "./data-error.ts";
import { backupLines, inspectBackup, isBackupSource, type BackupReport } from "./inspect-backup.ts";
import { findMember } from "./locate.ts";
import type { MemberPaths } from "./locate.ts";
import { readMember } from "./read-member.ts";
import { Rehearsal, takeoverLines, type TakeoverReport, type TakeoverVerdict } from "./rehearsal.ts";
import { reportOn } from "./report.ts";
import type { Report } from "./report.ts";
import { reportLines } from "./report-text.ts";

/** The result for a directory that could not be inspected. */
interface NoReport {
  readonly directory: string;
  readonly status: DataErrorKind;
  readonly reason: string;
}

/** `takeover` is present if etcd 3 has written the directory. */
type Entry = (Report & { readonly takeover: TakeoverReport | undefined }) | BackupReport | NoReport;

/** The output of `-o json`. */
interface Inspection {
  readonly directories: readonly Entry[];
  /** Null if only one directory, or only backups, were given. */
  readonly comparison: Comparison | null;
  readonly takeover: TakeoverVerdict | undefined;
}

/** Exit codes by decreasing severity. */
const STATUSES: readonly ExitCode[] = [
  ExitCode.Unreadable,
  ExitCode.NoData,
  ExitCode.Incomplete,
  ExitCode.Unhealthy,
  ExitCode.Different,
  ExitCode.NotForEtcd36,
];

/** Inspects the directories in turn, so that only one store is in memory at a time. */
export async function inspectDirectories({ words, flags, globals, printer }: Call): Promise<ExitCode> {
  if (flags.has("wal-dir") && words.some(isBackupSource))
    throw argumentError("--wal-dir requires a data directory");
  printer.outliveReader();
  const isJson = globals.output === "json";
  const directories: Entry[] = [];
  const members: { readonly place: MemberPaths; readonly report: Report }[] = [];
  const rehearsal = new Rehearsal(flags.has("takeover"));
  const print = (directory: string, lines: readonly string[]): void => {
    if (isJson) return;
    if (words.length > 1) printer.line(`${directories.length === 1 ? "" : "\n"}${directory}`);
    for (const line of lines) printer.line(line);
  };
  for (const directory of words) {
    try {
      if (isBackupSource(directory)) {
        const report = await inspectBackup(directory, printer);
        directories.push(report);
        print(directory, backupLines(report));
        continue;
      }
      const place = await findMember(directory, flags.text("wal-dir") ?? "");
      const report = await reportOn(await readMember(place));
      const takeover = report.writtenBy === "etcd 3" ? await rehearsal.add(place) : undefined;
      directories.push({ ...report, takeover });
      members.push({ place, report });
      const verdict = words.length === 1 ? rehearsal.verdict() : undefined;
      print(directory, reportLines(report, takeoverLines(takeover, verdict)));
    } catch (error) {
      if (!(error instanceof DataError)) throw error;
      directories.push({ directory, status: error.kind, reason: error.reason });
      if (!isJson) printer.note(error.message);
    }
  }
  const comparison = words.length === 1 || words.every(isBackupSource) ? null : await compare(members);
  const takeover = rehearsal.verdict();
  if (flags.has("takeover") && !directories.some((one) => "takeover" in one && one.takeover !== undefined))
    printer.warn("--takeover found no data of etcd 3");
  if (isJson) printer.line(JSON.stringify({ directories, comparison, takeover } satisfies Inspection));
  else if (comparison !== null)
    for (const line of [
      "",
      ...takeoverLines(undefined, takeover),
      ...comparisonLines(comparison, takeover?.outcome === "not possible" ? "v2 keys" : "keys"),
    ])
      printer.line(line);

  const found = new Set(directories.map(statusOf));
  if (comparison?.fits === false) found.add(ExitCode.Different);
  return STATUSES.find((status) => found.has(status)) ?? ExitCode.Success;
}

function statusOf(report: Entry): ExitCode {
  if ("reason" in report) return STATUS_OF[report.status];
  if (report.status === "damaged") return ExitCode.Unhealthy;
  if (report.status === "incomplete") return ExitCode.Incomplete;
  return "etcd36" in report && report.etcd36?.starts === false ? ExitCode.NotForEtcd36 : ExitCode.Success;
}
