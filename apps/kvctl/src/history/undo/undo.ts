// `undo` reverts one change: the last one of a key or directory, or the one that the user names, which may be a
// range. Unlike `rollback`, it writes only the keys of that change. So do the commands that it prints.

import { formatAge } from "@kv/shared/age";
import { coversPath } from "@kv/server/internal/history";
import type { Goal } from "../../apply/reconcile.ts";
import type { Call } from "../../cli/command.ts";
import { usageError } from "../../flags/flags.ts";
import { onOneLine } from "../../io/escape.ts";
import { nameSome, pluralize } from "../../io/pluralize.ts";
import { commonPath, isWithin, parentOf, parentsOf, rootOf } from "../../tree/key-path.ts";
import { nameOf } from "./candidate.ts";
import { formatChangeName, parseChangeName } from "./change-name.ts";
import type { ChangeName } from "./change-name.ts";
import { changeAt, commandFor, lastChange, reachesOutside } from "./choose-change.ts";
import { ClusterSources } from "../sources/from-cluster.ts";
import { formatTime } from "../moment.ts";
import { hasFile } from "../net-changes.ts";
import type { NetChange } from "../net-changes.ts";
import { commandLine, confirmChanges, restore } from "../restore.ts";
import { nothingToRevert, undoGoal } from "./undo-goal.ts";
import { redoOf } from "./undo-plan.ts";

type Changes = ReadonlyMap<string, NetChange>;

interface Prepared {
  /** By root. */
  readonly goals: ReadonlyMap<string, Goal>;
  /** Returns the command that repeats this call for the same change, with more flags. */
  readonly command: (...more: string[]) => string;
}

/** Runs `kvctl undo`. */
export async function undo(call: Call): Promise<void> {
  const { flags, printer, words } = call;
  printer.keepPromptsOffStdout();
  const text = flags.text("change");
  let change = text === undefined ? undefined : parseChangeName(text);
  if (change === null)
    throw usageError(
      `flag --change must be an integer or FIRST..LAST in ascending order, got "${text}"`,
      "kvctl undo",
    );
  let [word] = words;
  if (word === undefined && change === undefined) {
    const picked = await (await import("./change-list.ts")).pickChange(call);
    if (picked === undefined) return;
    [word, change] = [picked.directory, nameOf(picked)];
  }
  printer.outliveReader();
  const { goals, command } = await prepare(call, word, change);
  const isPrinted = await confirmChanges(call, [...goals.values()]);
  let startIndex: number | undefined;
  for (const [root, goal] of goals) {
    // One key is written in one step and without a mark, so `--redo` would not recognize the write.
    const canRedo = !flags.has("redo") && goal.only === undefined;
    const adviceAfter = (undoIndex: number): string[] => [
      `to continue, run: ${command("--yes")}`,
      ...(canRedo ? [`to go back, run: ${command(`--redo=${startIndex ?? undoIndex}`, "--yes")}`] : []),
    ];
    await restore(
      call,
      { root, adviceAfter },
      { ...goal, isPrinted },
      (undoIndex) => (startIndex ??= undoIndex),
    );
  }
}

/** Uses its own session, so that time spent at the prompt does not count against the writes. */
async function prepare(
  call: Call,
  word: string | undefined,
  change: ChangeName | undefined,
): Promise<Prepared> {
  const { flags, printer } = call;
  const path = word === undefined ? undefined : rootOf(word);
  const subtree = { root: path ?? "", isFiltered: path === undefined };
  await using sources = await ClusterSources.open(call, subtree);
  const chosen = await (change === undefined
    ? lastChange(call, sources, word ?? "")
    : changeAt(call, sources, change));
  const { revision, unixMs, range } = chosen;
  const redo = flags.integer("redo");
  const changes = redo === undefined ? chosen.changes : redoOf(chosen.changes, chosen.laterWrites, redo);
  const parts =
    path === undefined ? splitByPermission(call, changes, sources.writable) : new Map([[path, changes]]);
  const command = (...more: string[]): string => {
    const kept = ["queues", "yes"].flatMap((name) => (flags.has(name) ? `--${name}` : []));
    const others = new Set([...(redo === undefined ? [] : [`--redo=${redo}`]), ...more, ...kept]);
    return commandLine(call, "undo", path, ["--change", formatChangeName(nameOf(chosen)), ...others]);
  };

  const name = nameSome(Array.from(parts.keys(), (root) => onOneLine(root || "/"))) || "/";
  const nowMs = Date.now() + sources.clockOffsetMs;
  const time =
    unixMs === null ? "at an unknown time" : `${formatAge(nowMs - unixMs)} ago (${formatTime(unixMs)})`;
  printer.note(
    range === undefined
      ? `the ${change === undefined ? "last " : ""}change of ${name} was ${time}, at index ${revision.index}`
      : `the changes of ${name} at the indexes ${formatChangeName(range)} ended ${time}`,
  );
  const isInside = (key: string): boolean =>
    path === undefined
      ? coversPath(sources.writable, { key: key || "/", recursive: false })
      : isWithin(key, path);
  // Without its path, a range would also revert the unrelated changes of that time.
  if ((range === undefined || path === undefined) && reachesOutside(chosen, isInside))
    printer.warn(
      `the change covers more than ${name}; its other keys are left alone; ` +
        `to revert all of it, run${path === undefined ? " as root" : ""}: ${commandFor(call, chosen)}`,
    );
  for (const [key, { before, after }] of changes)
    if (before?.value === null && !before.expires && after?.value === null && after.expires)
      printer.warn(
        `the change gave the directory ${onOneLine(key)} a TTL; if it has expired, roll it back with: ` +
          commandLine(call, "undo", key, ["--to", String(revision.undoIndex)]),
      );
  if (revision.hiddenCount > 0)
    printer.warn(
      `${pluralize(revision.hiddenCount, "hidden key")} left alone; to restore hidden keys, run as root: ${command()}`,
    );
  if (redo === undefined && (parts.size === 0 || (changes.size === 0 && revision.hiddenCount > 0)))
    throw nothingToRevert();

  const options = {
    queuesCommand: command("--queues"),
    includesRoutine: (path === undefined && range === undefined) || revision.runDirectory !== undefined,
    // With a path and an index, the command may be continuing an undo.
    needsEffect: parts.size === 1 && (path === undefined || change === undefined),
  };
  const goals = new Map<string, Goal>();
  for (const [root, part] of parts)
    goals.set(root, await undoGoal(call, sources, { ...chosen, changes: part }, { ...options, root }));
  return { goals, command };
}

/** Groups the keys under roots that the user may list and write, each as deep as possible. */
function splitByPermission(
  { printer }: Call,
  changes: Changes,
  writable: readonly string[],
): Map<string, Changes> {
  const covers = (key: string, recursive = true): boolean =>
    coversPath(writable, { key: key || "/", recursive });
  const groups = new Map<string, Map<string, NetChange>>();
  const denied: string[] = [];
  for (const [key, change] of changes) {
    const isFile = hasFile(change);
    const top = ["", ...parentsOf(key), key].find((path) => covers(path, !isFile || path !== key));
    if (top !== undefined)
      groups.set(top, (groups.get(top) ?? new Map<string, NetChange>()).set(key, change));
    else if (isFile) denied.push(onOneLine(key));
  }
  if (denied.length > 0)
    printer.warn(
      `${pluralize(denied.length, "key")} left alone for lack of write permission: ${nameSome(denied)}`,
    );
  return new Map(
    Array.from(groups, ([top, group]) => {
      const path = commonPath([...group.keys()]);
      // Only a run in a directory has marks, by which a later undo knows that no other client has written the key.
      return [group.size === 1 && path !== top ? parentOf(path) || path : path, group];
    }),
  );
}
