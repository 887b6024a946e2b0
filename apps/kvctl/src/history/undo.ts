// `undo` reverts the last change of a key or directory. Unlike `rollback`, it writes only the keys of that change.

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
import { isHidden, parentsOf, rootOf } from "../tree/key-path.ts";
import { VERSION_KEY } from "../tree/version-key.ts";
import { ClusterSources } from "./from-cluster.ts";
import { LastChange } from "./last-change.ts";
import type { Candidate } from "./last-change.ts";
import type { NetChange } from "./left-alone.ts";
import { formatAge, formatTime } from "./moment.ts";
import { inExportOrder } from "./past.ts";
import { readPresent } from "./present.ts";
import { goalOf, restore, rollbackCommand } from "./restore.ts";
import type { Probe, Restoration } from "./restore.ts";

/** The last change, with only the keys that `undo` reverts or that the plan reports as queue items. */
interface Found extends Candidate {
  readonly kind: Probe["kind"];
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
  printer.note(`the last change of ${onOneLine(root || "/")} was ${time}, at index ${revision.index}`);
  if (expiringCount > 0) printer.warn(`${pluralize(expiringCount, "key")} with a TTL or lease left alone`);
  if (revision.hiddenCount > 0)
    printer.warn(
      `${pluralize(revision.hiddenCount, "hidden key")} left alone; to restore hidden keys, run as root: ` +
        rollbackCommand(root, revision.undoIndex, ["--hidden"]),
    );
  const restoration = restorationOf(root, found);
  const isAsking = !flags.has("yes") && !flags.has("dry-run");
  const goal = { ...guardedGoal(call, restoration, found), allowsSteps: () => true, isPrinted: isAsking };
  if (isAsking) await confirmChanges(call, goal);
  await restore(call, restoration, goal);
}

/** @throws {KvctlError} if there is no such change, or no source has all of it */
async function findLastChange(call: Call, root: string): Promise<Found> {
  await using sources = await ClusterSources.open(call, { root, includesHidden: true });
  const { nodes, index } = await readPresent(sources.session, sources.root);
  const expiringNow = new Set([...nodes.values()].filter(expires).map(({ key }) => key));
  const last = (await sources.collect(() => new LastChange(root, expiringNow), false)).at(-1)!;
  const [found, shortfall] = [last.found, last.shortfall()];
  if (shortfall !== null)
    throw sources.failure(
      shortfall,
      "for older states, run kvctl rollback with --backup or an old --data-dir",
    );
  if (found === undefined)
    throw failure(
      `${root || "/"} has no change to undo; keys with a TTL or lease, hidden keys and queue items do not count`,
    );
  const changes = new Map<string, NetChange>();
  let expiringCount = 0;
  const isOverwritten = (key: string, { after }: NetChange): boolean => {
    const node = nodes.get(key);
    if (isHidden(key.slice(root.length)) || node?.dir === true || after?.value === null) return false;
    return node === undefined ? after?.expires === false : node.value !== after?.value;
  };
  for (const [key, change] of inExportOrder(found.changes)) {
    if (key.endsWith(VERSION_KEY)) continue;
    if (index >= found.revision.index && last.isUndone(found, key, change) && isOverwritten(key, change)) {
      call.printer.warn(`${onOneLine(key)} is left alone, because another client wrote it during the change`);
      continue;
    }
    if (last.isUndone(found, key, change) || (isQueueItem(key) && change.before?.expires !== true))
      changes.set(key, change);
    else if (change.before?.expires === true || expiringNow.has(key)) expiringCount++;
  }
  const { node } = sources.root;
  const kind = node?.dir === true ? "directory" : "file";
  return {
    ...found,
    changes,
    expiringCount,
    nowMs: Date.now() + sources.clockOffsetMs,
    kind: node === null ? "missing" : kind,
  };
}

function restorationOf(root: string, { revision: { undoIndex }, changes }: Found): Restoration {
  const values = new Map<string, string | null>();
  const parents = new Set<string>();
  for (const [key, { before }] of changes) {
    if (before !== null) values.set(key, before.value);
    else for (const parent of parentsOf(key)) parents.add(parent);
  }
  const hidden = [...changes.keys()].filter((key) => isHidden(key.slice(root.length)));
  return {
    root,
    index: undoIndex,
    values,
    // The creation of a parent directory has no event.
    keeps: (key, node) => !changes.has(key) && !(parents.has(key) && node.createdIndex > undoIndex),
    hiddenDeletions: [...changes.keys()].filter((key) => isHidden(key) && !values.has(key)),
    flags: hidden.length > 0 ? ["--hidden"] : [],
  };
}

/** Returns a goal that overwrites nothing that has changed since. */
function guardedGoal(call: Call, restoration: Restoration, { changes, kind }: Found): Goal {
  const { root } = restoration;
  const goal = goalOf(call, restoration, kind, changes.size === 1 && changes.get(root)?.before === null);
  const isCurrent = ({ key, before, after }: Change): boolean => {
    const expected = changes.get(goal.directory + key)?.after ?? null;
    if (before !== null) return before.dir || before.value === expected?.value;
    // A key that changes between file and directory is deleted by an earlier step.
    return expected === null || expected.expires || (expected.value === null) !== (after?.value === null);
  };
  const plan = (live: ReadonlyMap<string, Node>): Change[] =>
    goal.plan(live).filter((change) => {
      if (isCurrent(change)) return true;
      const key = goal.directory + change.key;
      if (!isHidden(key.slice(root.length)))
        throw failure(`another client has changed ${key} meanwhile; kvctl history shows the changes`);
      call.printer.warn(`the hidden key ${key} is left alone, because it has changed again`);
      return false;
    });
  return { ...goal, plan };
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
