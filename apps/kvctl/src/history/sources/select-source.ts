// Reads history from the source that the flags select: the cluster, --data-dir, --backup, or both files.

import { StoreDataError } from "@kv/store";
import { WalError } from "@kv/wal";
import type { Call } from "../../cli/command.ts";
import { onOneLine } from "../../io/escape.ts";
import { pluralize } from "../../io/pluralize.ts";
import type { Entry } from "../../dump/format.ts";
import { argumentError, failure } from "../../errors/kvctl-error.ts";
import { historyFromBackup, historyFromWal, stateFromBackup, stateFromWal } from "./from-files.ts";
import { ClusterSources } from "./from-cluster.ts";
import { parseMoment } from "../moment.ts";
import { permanentEntries } from "../past.ts";
import type { HistoryVisitor, PastState, Subtree } from "../past.ts";
import { openBackup, openTimeline, replayNotes } from "./timeline.ts";
import type { Backup, Timeline } from "./timeline.ts";
import { rootOf } from "../../tree/key-path.ts";

/** Returns the subtree that the command's argument names. */
export function subtreeOf({ words }: Call): Subtree {
  return { root: rootOf(words[0] ?? "") };
}

export function hasFileSource({ flags }: Call): boolean {
  if (!flags.has("data-dir") && flags.has("wal-dir")) throw argumentError("--wal-dir requires --data-dir");
  return flags.has("data-dir") || flags.has("backup");
}

/** Returns the flags that select the same files in a printed command. */
export function fileFlags({ flags }: Call): string[] {
  return ["data-dir", "wal-dir", "backup"].flatMap((name) =>
    flags.has(name) ? `--${name}=${flags.text(name)}` : [],
  );
}

/** Visits every revision of the subtree that --data-dir and --backup have. */
export function readFileHistory(call: Call, visitor: HistoryVisitor): Promise<void> {
  const subtree = subtreeOf(call);
  return withFiles(call, async (timeline, backup) => {
    if (timeline !== null) await historyFromWal(timeline, subtree, visitor);
    else if (backup !== null) await historyFromBackup(backup, subtree, visitor);
  });
}

/**
 * Returns the subtree at the moment that `flag` gives, and reports the keys that `entries` omits.
 *
 * @throws {KvctlError} unless the state is complete, because a partial one would make a rollback delete keys
 */
export async function readPast(
  call: Call,
  flag: "at" | "to",
): Promise<PastState & { readonly entries: readonly Entry[] }> {
  const { flags, printer } = call;
  const subtree = subtreeOf(call);
  const text = flags.text(flag);
  const moment = text === undefined ? null : parseMoment(flag, text, Date.now());
  const past = await withFiles(call, async (timeline, backup) => {
    if (timeline === null && backup !== null) return stateFromBackup(backup, subtree, moment);
    if (moment === null)
      throw argumentError(
        `--${flag} is required; kvctl history lists the changes, and kvctl undo reverts the last one`,
      );
    if (timeline !== null) return stateFromWal(timeline, subtree, moment);
    await using sources = await ClusterSources.open(call, subtree);
    return await sources.readState(moment);
  });
  if (past.nodes.get("")?.expires === true)
    throw failure(
      `${onOneLine(subtree.root)} had a TTL or lease at index ${past.index}; history shows its values`,
    );
  if (moment === null || "unixMs" in moment) printer.note(`using the state at index ${past.index}`);
  const entries = permanentEntries(past);
  if (entries.length < past.nodes.size)
    printer.warn(`${pluralize(past.nodes.size - entries.length, "key")} with a TTL or lease omitted`);
  if (!past.hasHidden) {
    const problem = `the hidden keys at index ${past.index} are unknown`;
    const advice = "to include them, run the command as root, or pass --data-dir or --backup";
    if (flags.has("hidden")) throw failure(`${problem}; ${advice}`);
    printer.warn(`${problem}, and are omitted; ${advice}`);
  }
  return { ...past, entries };
}

/** Returns the entries for `export --at` and `export --backup`. */
export async function exportPast(call: Call): Promise<readonly Entry[]> {
  for (const name of ["before", "without-log", "quorum", "stale"])
    if (call.flags.has(name)) throw argumentError(`--${name} cannot be used with --at or --backup`);
  const { entries, index } = await readPast(call, "at");
  if (entries.length === 0)
    throw failure(`${onOneLine(subtreeOf(call).root)} did not exist at index ${index}`);
  return entries;
}

async function withFiles<T>(
  call: Call,
  read: (timeline: Timeline | null, backup: Backup | null) => Promise<T>,
): Promise<T> {
  const { flags, printer } = call;
  const [dataDir, file] = [flags.text("data-dir"), flags.text("backup")];
  if (dataDir === undefined && flags.has("wal-dir")) throw argumentError("--wal-dir requires --data-dir");
  printer.keepPromptsOffStdout();
  try {
    const backup = file === undefined ? null : await openBackup(file, printer);
    const walDir = flags.text("wal-dir") ?? "";
    const timeline = dataDir === undefined ? null : await openTimeline(dataDir, walDir, backup);
    return await read(timeline && { ...timeline, onProgress: replayNotes(printer) }, backup);
  } catch (error) {
    throw error instanceof WalError || error instanceof StoreDataError
      ? failure(error.message, error)
      : error;
  }
}
