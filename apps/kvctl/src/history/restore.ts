// Writes past values back, for `rollback` and `undo`. The writes are new events, so watches and fencing tokens stay
// valid.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { isQueueItem } from "@kv/server/internal/history";
import { expires } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import { previewChanges, printChange, reconcile } from "../apply/reconcile.ts";
import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import { isOutcomeUnknown } from "../errors/format-error.ts";
import { failure, KvctlError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { nameSome, pluralize } from "../io/pluralize.ts";
import { shellWord } from "../io/shell-quote.ts";
import { trapTermination } from "../process/signals.ts";
import { parentOf } from "../tree/key-path.ts";
import { VERSION_KEY } from "../tree/version-key.ts";
import { fileAbove, readRoot } from "./present.ts";
import { V2_READ } from "../tree/read-tree.ts";

const IN_ORDER_KEY = /\/\d{20}$/;

/** A change takes up to two lines, and a small screen has 24. */
const CONFIRMED_MAX = 8;

/** The subtree that a command writes. */
export interface Restoration {
  readonly root: string;
  /** Returns the lines that say how to continue and how to go back, if the writes after `undoIndex` stop halfway. */
  readonly adviceAfter: (undoIndex: number) => readonly string[];
}

/** What the root is now. */
export interface Probe {
  readonly index: number;
  readonly kind: "file" | "directory" | "missing";
  /** Whether the feature level is 2 or higher, where a key can move to `~value`. */
  readonly hasMoves?: boolean;
  /** The file above a missing root, which has to move to `~value` first. */
  readonly obstacle?: string | undefined;
}

/**
 * Returns the directory in which a root gets its past `values`, by absolute key. A file, or a directory without keys,
 * is restored within its parent, whose other keys are kept.
 */
export function placementOf(
  root: string,
  values: ReadonlyMap<string, string | null>,
  { kind, obstacle }: Probe,
  isInParent: boolean,
): Pick<Goal, "directory" | "only"> {
  const past = values.get(root);
  const isEmptyDirectory = kind === "missing" && values.size === 1 && past === null;
  if (
    !isInParent &&
    obstacle === undefined &&
    kind !== "file" &&
    typeof past !== "string" &&
    !isEmptyDirectory
  )
    return { directory: root };
  const directory = parentOf(obstacle ?? root);
  const isOneFile =
    obstacle === undefined &&
    kind !== "directory" &&
    past !== null &&
    values.size === Number(values.has(root));
  return { directory, only: isOneFile ? root.slice(directory.length) : undefined };
}

/** `command` also restores the items. */
export function queueWarning(items: readonly string[], command: string): string {
  const queues = nameSome([...new Set(items.map((key) => onOneLine(parentOf(parentOf(key)) || "/")))]);
  return (
    `${pluralize(items.length, "item")} of the queue ${queues} left alone, so that no job is lost or repeated; ` +
    `to restore them too, run ${command}`
  );
}

export function inOrderWarning(changes: readonly Change[], directory: string): string | null {
  const { length } = changes.filter(({ key }) => IN_ORDER_KEY.test(key) && !isQueueItem(directory + key));
  return length === 0
    ? null
    : `this changes ${pluralize(length, "in-order key")}; if they form a queue, jobs can be lost or repeated`;
}

/**
 * Prints the changes and asks whether to write them, unless --yes or --dry-run is set. Returns whether it has.
 *
 * @throws {KvctlError} if the user declines, or there is no terminal
 */
export async function confirmChanges(call: Call, goals: readonly Goal[]): Promise<boolean> {
  if (call.flags.has("yes") || call.flags.has("dry-run")) return false;
  // The session closes first, so that time spent at the prompt does not count against it.
  const preview = async (): Promise<{ changes: Change[]; endpoint: string }> => {
    await using session = await call.connect({ lists: true });
    const plans: Change[][] = [];
    for (const goal of goals) plans.push(await previewChanges(session, goal));
    return { changes: plans.flat(), endpoint: session.client.endpoints[0] ?? "" };
  };
  const { changes, endpoint } = await preview();
  const shown = call.globals.output === "json" ? changes : changes.slice(0, CONFIRMED_MAX);
  for (const change of shown) printChange(change, call, true);
  if (shown.length < changes.length)
    call.printer.note(`and ${countByKind(changes.slice(shown.length))}; --dry-run prints all changes`);
  const confirm = call.confirm();
  if (confirm === null) throw new KvctlError("E_ARGUMENT", "nothing was changed; confirm with --yes");
  if (!(await confirm(`At ${endpoint}: Undo it with ${pluralize(changes.length, "change")}? [y/N] `)))
    throw new KvctlError("E_COMMAND", "nothing was changed");
  return true;
}

/** Returns a text such as `30 more to create, 2 more to delete`. */
function countByKind(changes: readonly Change[]): string {
  const counts = new Map<string, number>();
  for (const { before, after } of changes) {
    const kind = after === null ? "delete" : before === null ? "create" : "overwrite";
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return Array.from(counts, ([kind, count]) => `${count} more to ${kind}`).join(", ");
}

/**
 * Writes a goal. If it stops halfway, it prints the commands that continue and that go back. After any
 * write, `onWritten` gets the index that undoes it.
 */
export async function restore(
  call: Call,
  restoration: Restoration,
  goal: Goal,
  onWritten: (undoIndex: number) => void = () => undefined,
): Promise<void> {
  const { printer } = call;
  const { root } = restoration;
  await using session = await call.connect({ lists: true, writes: true });
  const trap = trapTermination();
  const signal = AbortSignal.any([trap.signal, ...(session.signal === undefined ? [] : [session.signal])]);
  // The writes are conditional on the read, so an index between the two has exactly the values that they replace.
  let undoIndex: number | undefined;
  const beforeFirstWrite = async (): Promise<void> => {
    undoIndex = (await probe({ ...session, signal }, root)).index;
  };
  let hasWritten = false;
  const onWrite = (): void => {
    hasWritten = true;
    session.extendDeadline();
  };
  try {
    await reconcile(call, { ...session, signal }, { ...goal, beforeFirstWrite, onWrite, remedy: "" });
  } catch (error) {
    if (undoIndex !== undefined && (hasWritten || trap.signal.aborted || isOutcomeUnknown(error))) {
      for (const line of restoration.adviceAfter(undoIndex)) printer.note(line);
    }
    throw error;
  } finally {
    if (undoIndex !== undefined) onWritten(undoIndex);
    trap[Symbol.dispose]();
    // A shell aborts its script only if the command dies of the signal.
    if (trap.signal.aborted) process.kill(process.pid, String(trap.signal.reason));
  }
}

/** Formats a kvctl command for a shell. It addresses the same cluster as `call`, as the same user. */
export function commandLine(
  call: Call,
  name: string,
  root: string | undefined,
  flags: readonly string[],
): string {
  const path = root === undefined ? [] : [root || "/"];
  // `rollback` rejects "/" without --yes, because an unset shell variable can produce it.
  const needsYes = root === "" && name === "rollback" && !flags.includes("--yes");
  return onOneLine(
    ["kvctl", name, ...path, ...flags, ...(needsYes ? ["--yes"] : []), ...call.globals.targetFlags]
      .map(shellWord)
      .join(" "),
  );
}

/**
 * Returns the store index, and what `root` is now, without listing a directory.
 *
 * @throws {KvctlError} if the root is a directory with a TTL, with which the restored keys would expire
 */
export async function probe(session: Session, root: string): Promise<Probe> {
  const { client, signal } = session;
  const checkPermanent = (node: Node | null | undefined): void => {
    if (node?.dir === true && expires(node))
      throw failure(
        `${onOneLine(root)} now has a TTL; remove it with updatedir --ttl 0, and run the command again`,
      );
  };
  const { features, level } = await client.features({ signal });
  if (features.includes("list")) {
    const { index, node } = await readRoot(session, root);
    checkPermanent(node);
    const hasMoves = level >= 2;
    if (node === null)
      return {
        index,
        kind: "missing",
        hasMoves,
        obstacle: hasMoves ? await fileAbove(session, root) : undefined,
      };
    return { index, kind: node.dir ? "directory" : "file", hasMoves };
  }
  const found = await probeBelow(session, root);
  if (found.kind === "directory")
    checkPermanent((await client.keys.find(`${root}/`, { ...V2_READ, signal }))?.node);
  return found;
}

/** Probes through the v2 API. A permission for DIR/* covers a key below the directory, but not DIR itself. */
async function probeBelow({ client, signal }: Session, root: string): Promise<Probe> {
  try {
    const { etcdIndex } = await client.keys.get(root + VERSION_KEY, { quorum: true, signal });
    return { index: etcdIndex, kind: "directory" };
  } catch (error) {
    if (!(error instanceof EtcdError) || error.index === null) throw error;
    const { index, errorCode, etcdCause } = error;
    if (errorCode === EtcdErrorCode.NotDirectory) return { index, kind: "file" };
    if (errorCode !== EtcdErrorCode.KeyNotFound) throw error;
    // The cause is the first missing key of the path.
    return { index, kind: etcdCause.endsWith(VERSION_KEY) ? "directory" : "missing" };
  }
}
