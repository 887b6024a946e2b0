// Writes past values back, for `rollback` and `undo`. The writes are new events, so watches and fencing tokens stay
// valid.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { isQueueItem } from "@kv/server/internal/history";
import { expires, planChanges } from "../apply/plan.ts";
import type { Change } from "../apply/plan.ts";
import { reconcile } from "../apply/reconcile.ts";
import type { Goal } from "../apply/reconcile.ts";
import type { Call } from "../cli/command.ts";
import type { Session } from "../connection/session.ts";
import type { Entry } from "../dump/format.ts";
import { isOutcomeUnknown } from "../errors/format-error.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { nameSome, pluralize } from "../io/pluralize.ts";
import { shellWord } from "../io/shell-quote.ts";
import { trapTermination } from "../process/signals.ts";
import { isHidden, isWithin, parentOf, parentsOf } from "../tree/key-path.ts";
import { VERSION_KEY } from "../tree/version-key.ts";
import { planWithMoves } from "./moves.ts";
import { fileAbove, readRoot } from "./present.ts";

const IN_ORDER_KEY = /\/\d{20}$/;

/** The past state of some keys of a subtree. All keys are absolute. */
export interface Restoration {
  readonly root: string;
  /** The value of each key that existed, or null for a directory. Parents come first. */
  readonly values: ReadonlyMap<string, string | null>;
  /** Selects the live keys that stay although `values` lacks them. */
  readonly keeps: (key: string, node: Node, hasMoves: boolean) => boolean;
  /** The keys that were files, including those that `values` lacks. */
  readonly files: ReadonlySet<string>;
  /** The hidden keys to delete. */
  readonly hiddenDeletions: readonly string[];
  /** The command that also restores the items of queues. */
  readonly queuesCommand: string;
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

/** Returns the goal of a restoration. Its plan prints each warning once. */
export function goalOf(
  call: Call,
  restoration: Restoration,
  { kind: current, hasMoves = false, obstacle }: Omit<Probe, "index">,
  removesRoot = false,
): Goal {
  const { root, values, files, hiddenDeletions } = restoration;
  const keeps = (node: Node): boolean =>
    !isWithin(node.key, root) || restoration.keeps(node.key, node, hasMoves);
  const past = values.get(root);
  // A file, or a directory without keys, is restored within its parent, whose other keys are kept.
  const isSingle =
    removesRoot ||
    obstacle !== undefined ||
    current === "file" ||
    typeof past === "string" ||
    (hasMoves && files.has(root)) ||
    (current === "missing" && values.size === 1 && past === null);
  const directory = isSingle ? parentOf(obstacle ?? root) : root;
  const relative = (key: string): string => key.slice(directory.length);
  const isOneFile =
    isSingle &&
    obstacle === undefined &&
    current !== "directory" &&
    past !== null &&
    values.size === Number(values.has(root));
  const includesQueues = call.flags.has("queues");
  const warned = new Set<string>();
  const warn = (text: string): void => {
    if (!warned.has(text)) call.printer.warn(text);
    warned.add(text);
  };

  const plan = (live: ReadonlyMap<string, Node>, placed: Restoration["values"]): Change[] => {
    const wanted = new Map<string, Entry>();
    const items: string[] = [];
    for (const [key, value] of placed) {
      const absolute = directory + key;
      if (key === "" || key === VERSION_KEY) continue;
      if (expires(live.get(key)))
        warn(`${onOneLine(absolute)} is not restored, because it now has a TTL or lease`);
      if ([...parentsOf(key), key].some((path) => expires(live.get(path)))) continue;
      if (includesQueues || !isQueueItem(absolute)) wanted.set(key, { key, value, ttl: null });
      else if (live.get(key)?.value !== value) items.push(absolute);
    }
    const kept = new Set<string>();
    for (const [key, node] of live) {
      if (keeps(node)) kept.add(key);
      else if (!includesQueues && isQueueItem(node.key) && !expires(node)) {
        kept.add(key);
        if (!values.has(node.key)) items.push(node.key);
      }
    }
    const prunesHidden = hiddenDeletions.length > 0;
    const changes = planChanges(live, wanted, {
      prune: true,
      prunesEmpty: true,
      prunesHidden,
      keeps: (key) => kept.has(key),
    });
    if (items.length > 0) {
      const queues = nameSome([...new Set(items.map((key) => onOneLine(parentOf(parentOf(key)) || "/")))]);
      warn(
        `${pluralize(items.length, "item")} of the queue ${queues} left alone, so that no job is lost or repeated; ` +
          `to restore them too, run ${restoration.queuesCommand}`,
      );
    }
    const ordered = changes.filter(({ key }) => IN_ORDER_KEY.test(key) && !isQueueItem(directory + key));
    if (ordered.length > 0)
      warn(
        `this changes ${pluralize(ordered.length, "in-order key")}; if they form a queue, jobs can be lost or repeated`,
      );
    return changes;
  };
  const placed = new Map(Array.from(values, ([key, value]) => [relative(key), value]));
  return {
    directory,
    only: isOneFile ? relative(root) : undefined,
    hiddenKeys: [...values.keys(), ...hiddenDeletions]
      .map(relative)
      .filter((key) => isHidden(key) && key !== VERSION_KEY),
    plan: (live) =>
      hasMoves ? planWithMoves(live, placed, { directory, keeps, files }, plan) : plan(live, placed),
  };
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
  const onWrite = (): void => void (hasWritten = true);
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

/** Formats a kvctl command for a shell. */
export function commandLine(name: string, root: string, flags: readonly string[]): string {
  return onOneLine(["kvctl", name, root || "/", ...flags].map(shellWord).join(" "));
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
      throw failure(`${onOneLine(root)} now has a TTL; remove it with updatedir, and run the command again`);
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
    checkPermanent((await client.keys.find(`${root}/`, { stale: false, signal }))?.node);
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
