// `history` prints each revision of a subtree as a diff, or as one line of JSON.

import type { Call } from "../cli/command.ts";
import { printDifference } from "../dump/difference.ts";
import { contentField } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { v3PathNote } from "../tree/v3-path.ts";
import { indexOf } from "./undo/candidate.ts";
import { ClusterSources } from "./sources/from-cluster.ts";
import { isRestorable, netChanges } from "./net-changes.ts";
import { formatTime } from "./moment.ts";
import type { HistoryVisitor, Revision, Version } from "./past.ts";
import { RecentRevisions } from "./recent-revisions.ts";
import { commandLine } from "./restore.ts";
import { fileFlags, hasFileSource, readFileHistory, subtreeOf } from "./sources/select-source.ts";

/** Runs `kvctl history`. */
export async function printHistory(call: Call): Promise<void> {
  const limit = call.flags.integer("limit");
  if (limit !== undefined && limit < 1) throw argumentError("--limit must be at least 1");
  await (hasFileSource(call) ? printFromFiles(call, limit) : printFromCluster(call, limit));
  if (call.globals.output === "json") return;
  const { root } = subtreeOf(call);
  const back = commandLine(call, "rollback", root, ["--to", "INDEX", ...fileFlags(call)]);
  call.printer.hint(
    `To revert the last change, run ${commandLine(call, "undo", root, [])}; to go further back, ${back}`,
  );
}

async function printFromFiles(call: Call, limit: number | undefined): Promise<void> {
  const hasWal = call.flags.has("data-dir");
  // A backup alone has only its own state.
  const reach = hasWal ? 0 : Number.POSITIVE_INFINITY;
  const advice = hasWal ? "try an earlier --backup" : "try --data-dir";
  if (limit === undefined) return readFileHistory(call, printerOf(call, reach, advice));
  const recent = new RecentRevisions(limit, limit, false);
  await readFileHistory(call, recent);
  recent.replay(printerOf(call, reach, recent.isCut ? "raise --limit" : advice));
}

async function printFromCluster(call: Call, limit: number | undefined): Promise<void> {
  const subtree = subtreeOf(call);
  await using sources = await ClusterSources.open(call, subtree);
  let wantedCount = limit ?? 1;
  let previous: RecentRevisions | undefined;
  let hasFiles = false;
  const all = await sources.collect((kind) => {
    hasFiles ||= kind === "files";
    // The files replace a log that is incomplete, so they must reach as far.
    if (kind === "files" && limit === undefined && previous?.reach !== 0)
      wantedCount = Math.max(wantedCount, previous?.count ?? 0);
    previous = new RecentRevisions(limit, wantedCount, kind !== "files");
    return previous;
  });
  if (!sources.namesHidden && !hasFiles) {
    if (call.flags.has("hidden")) throw argumentError("--hidden requires root, --data-dir or --backup");
    if (sources.root.node?.dir === true)
      call.printer.warn("any changes of hidden keys are omitted; to see them, run the command as root");
  }
  const last = all.at(-1)!;
  const suffices = last.shortfall() === null;
  const best = suffices
    ? last
    : all.reduce((a, b) => (b.count > a.count || (b.count === a.count && b.reach < a.reach) ? b : a));
  const isUnknown = sources.hasMoves && best.count === 0 && sources.root.node === null;
  const note = isUnknown ? v3PathNote(call.words[0] ?? "") : null;
  if (note !== null) call.printer.note(note);
  const more = limit === undefined ? `pass --limit ${2 * best.count}` : "raise --limit";
  const advice = best.isCut || (suffices && sources.offersFiles) ? more : sources.advice;
  best.replay(printerOf(call, best.reach, advice, true));
}

/**
 * `reach` is the lowest index to which a rollback works, and `advice` says how to get older changes. `hasUndo` is whether
 * `undo` can read the same source.
 */
function printerOf(
  call: Call,
  reach: number,
  advice: string | null,
  hasUndo: boolean = false,
): HistoryVisitor {
  const { globals, printer } = call;
  const { root } = subtreeOf(call);
  const print = globals.output === "json" ? printJson : printText;
  let hasStarted = false;
  return {
    omitsMarks: true,
    onStart: (index) => {
      const hint = index === 0 || advice === null ? "" : `; for older changes, ${advice}`;
      if (hasStarted) printer.warn(`the history has a gap, and continues after index ${index}`);
      else printer.note(`history starts after index ${index}${hint}`);
      hasStarted = true;
    },
    onRevision: (revision, unixMs) => {
      const { undoIndex, isPartial } = revision;
      const works = undoIndex >= reach && !isPartial && isUndoable(revision, root);
      print(revision, works ? undoIndex : null, unixMs === null ? null : formatTime(unixMs), call, hasUndo);
    },
  };
}

function isUndoable(revision: Revision, root: string): boolean {
  for (const [key, change] of netChanges(revision, root)) if (isRestorable(key, change)) return true;
  return false;
}

function printText(
  revision: Revision,
  undoIndex: number | null,
  time: string | null,
  call: Call,
  hasUndo: boolean,
): void {
  const { index, changes } = revision;
  const actions = [...new Set(changes.map(({ action }) => action))].join(", ");
  // The path limits the command to the part of the change that is shown.
  const undo = commandLine(call, "undo", undefined, [
    "--change",
    String(indexOf({ revision })),
    subtreeOf(call).root || "/",
  ]);
  const revert = hasUndo ? `; to revert it: ${undo}` : "";
  const offer = undoIndex === null ? "" : ` (roll back with --to ${undoIndex})${revert}`;
  call.printer.line(`index ${index}${time === null ? "" : ` at ${time}`}: ${actions}${offer}`);
  for (const { key, before, after } of changes)
    printDifference(entryOf(key, before), entryOf(key, after), call, { marksTtls: true });
}

function entryOf(key: string, version: Version | null): Entry | undefined {
  return version === null ? undefined : { key, value: version.value, ttl: version.expires ? 1 : null };
}

function printJson(
  revision: Revision,
  undoIndex: number | null,
  time: string | null,
  { printer }: Call,
): void {
  const changes = revision.changes.map(({ index, action, key, before, after }) => ({
    index,
    action,
    key,
    before: jsonOf(before),
    after: jsonOf(after),
  }));
  printer.line(JSON.stringify({ index: revision.index, undoIndex, time, changes }));
}

function jsonOf(version: Version | null): object | null {
  return version === null ? null : { ...contentField(version.value), expires: version.expires };
}
