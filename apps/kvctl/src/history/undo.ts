// `undo` reverts the last change of a key or directory, or the one that `--change` names. Unlike `rollback`, it writes
// only the keys of that change. So do the commands that it prints.

import type { Node } from "@kv/client";
import { isQueueItem } from "@kv/server/internal/history";
import { expires } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import { previewChanges, printChange } from "../apply/reconcile.ts";
import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import { failure, KvctlError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { pluralize } from "../io/pluralize.ts";
import { isHidden, isWithin, parentsOf, rootOf } from "../tree/key-path.ts";
import { v3PathNote } from "../tree/v3-path.ts";
import { VERSION_KEY } from "../tree/version-key.ts";
import { ClusterSources } from "./from-cluster.ts";
import { LastChange } from "./last-change.ts";
import type { Candidate } from "./last-change.ts";
import type { NetChange } from "./left-alone.ts";
import { formatAge, formatTime } from "./moment.ts";
import { homeWithin } from "./moves.ts";
import { inExportOrder } from "./past.ts";
import { fileAbove, readPresent } from "./present.ts";
import { commandLine, goalOf, restore } from "./restore.ts";
import type { Probe, Restoration } from "./restore.ts";

const NOT_COUNTED = "keys with a TTL or lease, hidden keys and queue items do not count";

/** The last change, with only the keys that `undo` reverts or that the plan reports as queue items. */
interface Found extends Candidate, Omit<Probe, "index"> {
  readonly files: Restoration["files"];
  readonly expiringCount: number;
  /** The cluster's clock. */
  readonly nowMs: number;
}

/** Runs `kvctl undo`. */
export async function undo(call: Call): Promise<void> {
  const { flags, printer } = call;
  const root = rootOf(call.words[0] ?? "");
  printer.outliveReader();
  printer.keepPromptsOffStdout();
  const found = await findLastChange(call, root);
  const { revision, unixMs, expiringCount, nowMs } = found;
  const time =
    unixMs === null ? "at an unknown time" : `${formatAge(nowMs - unixMs)} ago (${formatTime(unixMs)})`;
  const name = onOneLine(root || "/");
  const which = flags.has("change") ? "change" : "last change";
  printer.note(`the ${which} of ${name} was ${time}, at index ${revision.index}`);
  // If a parent's removal follows another change, `isShared` shows whether the parent was empty by then.
  const written = revision.changes.filter(({ removal }, at) => at === 0 || removal === undefined);
  const paths = [revision.runDirectory ?? root, ...written.map(({ key }) => key)];
  if (revision.isShared === true || paths.some((path) => !isWithin(path, root)))
    printer.warn(`the change covers more than ${name}; its other keys are left alone`);
  if (expiringCount > 0) printer.warn(`${pluralize(expiringCount, "key")} with a TTL or lease left alone`);
  if (revision.hiddenCount > 0)
    printer.warn(
      `${pluralize(revision.hiddenCount, "hidden key")} left alone; to restore hidden keys, run as root: ` +
        undoCommand(call, root, found),
    );
  const restoration = restorationOf(call, root, found);
  const isAsking = !flags.has("yes") && !flags.has("dry-run");
  const goal = { ...guardedGoal(call, restoration, found), allowsSteps: () => true, isPrinted: isAsking };
  if (isAsking) await confirmChanges(call, goal);
  await restore(call, restoration, goal);
}

/** @throws {KvctlError} if there is no such change, or no source has all of it */
async function findLastChange(call: Call, root: string): Promise<Found> {
  await using sources = await ClusterSources.open(call, { root, includesHidden: true });
  const { nodes, index } = await readPresent(sources.session, sources.root);
  const { hasMoves } = sources;
  const expiring = [...nodes.values()].filter(expires);
  if (hasMoves) for (const node of nodes.values()) if (!node.dir) nodes.set(homeWithin(node.key, root), node);
  const [named, redoAfter] = [call.flags.integer("change"), call.flags.integer("redo")];
  const last = (await sources.collect(() => new LastChange(root, expiring, named, hasMoves), false)).at(-1)!;
  const [found, shortfall] = [last.found, last.shortfall()];
  const note = hasMoves && found === undefined && nodes.size === 0 ? v3PathNote(call.words[0] ?? "") : null;
  if (note !== null) call.printer.note(note);
  if (shortfall !== null)
    throw sources.failure(
      shortfall,
      "for older states, run kvctl rollback with --backup or an old --data-dir",
    );
  const wanted = named === undefined ? `to undo; ${NOT_COUNTED}` : `at index ${named}; see kvctl history`;
  if (found === undefined) throw failure(`${onOneLine(root || "/")} has no change ${wanted}`);
  const changes = new Map<string, NetChange>();
  let expiringCount = 0;
  const isOverwritten = (key: string, { before, after }: NetChange): boolean => {
    const node = nodes.get(key);
    if (last.laterWrites.get(key)?.isOfRun === false) return true;
    if (isHidden(key.slice(root.length)) || node?.dir === true || after?.value === null) return false;
    // An interrupted undo may have deleted a file to make way for a directory.
    if (node === undefined) return after?.expires === false && before?.value !== null;
    return node.value !== after?.value;
  };
  const filled = new Set([...found.changes].flatMap(([key, { after }]) => (after ? parentsOf(key) : [])));
  for (const [key, original] of inExportOrder(found.changes)) {
    if (key.endsWith(VERSION_KEY)) continue;
    if (redoAfter !== undefined && (last.laterWrites.get(key)?.index ?? 0) <= redoAfter) continue;
    const change = redoAfter === undefined ? original : reversed(original, filled.has(key));
    const isItem = isQueueItem(key) && change.before?.expires !== true;
    if (!isItem && !last.isUndone(found, key, original)) {
      if (change.before?.expires === true || last.isExpiring(key)) expiringCount++;
      continue;
    }
    const isReverted = nodes.get(key)?.value === change.before?.value && !isHidden(key.slice(root.length));
    const isWritten = !isItem || call.flags.has("queues");
    if (index >= found.revision.index && isWritten && !isReverted && isOverwritten(key, change))
      call.printer.warn(`${onOneLine(key)} is left alone, because another client has written it`);
    else changes.set(key, change);
  }
  const { node } = sources.root;
  const kind = node?.dir === true ? "directory" : "file";
  return {
    ...found,
    changes,
    hasMoves,
    obstacle: hasMoves && node === null ? await fileAbove(sources.session, root) : undefined,
    files: new Set(
      [...found.changes].flatMap(([key, { before }]) => (typeof before?.value === "string" ? key : [])),
    ),
    expiringCount,
    nowMs: Date.now() + sources.clockOffsetMs,
    kind: node === null ? "missing" : kind,
  };
}

/** Returns what undoing `change` did. `isFilled` means that the change replaced the key with a directory of new keys. */
function reversed({ before, after }: NetChange, isFilled: boolean): NetChange {
  if (after === null && isFilled) return { before: { value: null, expires: false }, after: before };
  return { before: after?.expires === true ? null : after, after: before };
}

/** Returns the command that repeats this call for the same change, with more flags. */
function undoCommand({ flags }: Call, root: string, { revision }: Found, ...more: string[]): string {
  // The index of a run depends on whether the reader sees its hidden keys, but the index of a write does not.
  const { index } = revision.changes.at(-1) ?? revision;
  const redo = flags.has("redo") ? [`--redo=${flags.text("redo")}`] : [];
  const kept = ["queues", "yes"].flatMap((name) => (flags.has(name) ? `--${name}` : []));
  return commandLine("undo", root, ["--change", String(index), ...new Set([...redo, ...more, ...kept])]);
}

function restorationOf(call: Call, root: string, found: Found): Restoration {
  const { changes } = found;
  const undoIndex = call.flags.integer("redo") ?? found.revision.undoIndex;
  const values = new Map<string, string | null>();
  const parents = new Set<string>();
  for (const [key, { before }] of changes) {
    if (before !== null) values.set(key, before.value);
    else for (const parent of parentsOf(key)) parents.add(parent);
  }
  const command = (...more: string[]): string => undoCommand(call, root, found, ...more);
  // One key is written in one step and without a mark, so `--redo` would not recognize the write.
  const canRedo = !call.flags.has("redo") && !(changes.size === 1 && changes.has(root));
  return {
    root,
    values,
    // The creation of a parent directory has no event.
    keeps: (key, node) =>
      changeAt(found, root, key, node.dir) === undefined &&
      !((node.dir || found.hasMoves !== true) && parents.has(key) && node.createdIndex > undoIndex),
    files: found.files,
    hiddenDeletions: [...changes.keys()].filter((key) => isHidden(key) && !values.has(key)),
    queuesCommand: command("--queues"),
    adviceAfter: (index) => [
      `to continue, run: ${command("--yes")}`,
      ...(canRedo ? [`to go back, run: ${command(`--redo=${index}`, "--yes")}`] : []),
    ],
  };
}

/** Returns the change of the node at a path. The change of a file's key is listed under the path from before any move. */
function changeAt(
  { changes, hasMoves = false }: Found,
  root: string,
  path: string,
  dir: boolean,
): NetChange | undefined {
  if (!hasMoves || dir || !isWithin(path, root)) return changes.get(path);
  const home = homeWithin(path, root);
  const change = changes.get(home);
  return home === path || typeof (change?.before?.value ?? change?.after?.value) === "string"
    ? change
    : undefined;
}

/** Returns a goal that overwrites nothing that has changed since. */
function guardedGoal(call: Call, restoration: Restoration, found: Found): Goal {
  const { root } = restoration;
  const { changes } = found;
  const goal = goalOf(call, restoration, found, changes.size === 1 && changes.get(root)?.before === null);
  const isCurrent = ({ key, before, after, move }: Change): boolean => {
    if (move !== undefined && before?.value === after?.value) return true;
    const expected = changeAt(found, root, goal.directory + key, after?.value === null)?.after ?? null;
    if (before !== null) return before.dir || before.value === expected?.value;
    // A key that changes between file and directory is deleted by an earlier step.
    return expected === null || expected.expires || (expected.value === null) !== (after?.value === null);
  };
  const plan = (live: ReadonlyMap<string, Node>): Change[] =>
    goal.plan(live).filter((change) => {
      if (isCurrent(change)) return true;
      const key = goal.directory + change.key;
      if (!isHidden(key.slice(root.length)))
        throw failure(`another client has changed ${onOneLine(key)} meanwhile; see kvctl history`);
      call.printer.warn(`the hidden key ${onOneLine(key)} is left alone, because it has changed again`);
      return false;
    });
  return { ...goal, plan, marksOneStep: goal.directory === root };
}

/** Uses its own session, so that time spent at the prompt does not count against the writes. */
async function confirmChanges(call: Call, goal: Goal): Promise<void> {
  const preview = async (): Promise<{ changes: Change[]; endpoint: string }> => {
    await using session = await call.connect({ lists: true });
    return { changes: await previewChanges(session, goal), endpoint: session.client.endpoints[0] ?? "" };
  };
  const { changes, endpoint } = await preview();
  for (const change of changes) printChange(change, call);
  const confirm = call.confirm();
  if (confirm === null) throw new KvctlError("E_ARGUMENT", "nothing was changed; confirm with --yes");
  if (!(await confirm(`At ${endpoint}: Undo it with ${pluralize(changes.length, "change")}? [y/N] `)))
    throw new KvctlError("E_COMMAND", "nothing was changed");
}
