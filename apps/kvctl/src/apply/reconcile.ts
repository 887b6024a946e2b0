// Makes a directory match a set of entries, for `apply`, `rollback` and `undo`: reads the directory, plans the changes
// and writes them. If another client interferes, it compares again.

import { UPGRADE_COMMAND } from "@kv/server/internal";
import { EtcdErrorCode } from "@kv/client";
import type { Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { textToBytes } from "@kv/store";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { printDifference } from "../dump/difference.ts";
import type { Session } from "../connection/session.ts";
import { onOneLine } from "../io/escape.ts";
import { pluralize } from "../io/pluralize.ts";
import { TXN_LIMITS, splitIntoBatches } from "../tree/batches.ts";
import type { Batch, TxnCost } from "../tree/batches.ts";
import { failure } from "../errors/kvctl-error.ts";
import { readDirectory, readKeys } from "./live-keys.ts";
import type { Target } from "./live-keys.ts";
import { expires, isDirectory } from "./plan.ts";
import type { Change } from "./plan.ts";
import { isOutOfSpace, RunWriter } from "./run-writer.ts";
import type { SkipListener } from "./run-writer.ts";
import { rootOf } from "../tree/key-path.ts";
import { hasListings } from "../tree/read-tree.ts";

/** Each failed attempt means that another writer made progress. */
const ATTEMPTS_MAX = 10;

/** The server's limits on a transaction, less what the version key needs. */
const LIMITS = { ...TXN_LIMITS, writes: TXN_LIMITS.writes - 1, bytes: TXN_LIMITS.bytes - 4096 };

/** An upper bound on the JSON of one check and one write, apart from the key and the value. */
const CHANGE_OVERHEAD_BYTES = 128;

/** The state that a directory should have. */
export interface Goal {
  readonly directory: string;
  /** The relative key of the only file that may change. The directory's other keys are then neither read nor written. */
  readonly only?: string | undefined;
  /** The hidden keys that `plan` needs, by relative key. */
  readonly hiddenKeys: readonly string[];
  /** Whether `plan` also needs the other hidden keys, if the server lists them. Default: false. */
  readonly listsHidden?: boolean;
  /** Returns the changes for the live nodes. It is called once per attempt. */
  readonly plan: (live: ReadonlyMap<string, Node>) => Change[];
  /** Whether to create the directory, or to end an interrupted run in it, even if no key changes. Default: false. */
  readonly createsEmpty?: boolean;
  /** Whether the run may take several steps without --batches. It is called until it returns true. */
  readonly allowsSteps?: (live: ReadonlyMap<string, Node>) => boolean;
  /** Whether the history must show even a single step as a run. Default: false. */
  readonly marksOneStep?: boolean;
  /** Whether the changes have been printed already. Default: false. */
  readonly isPrinted?: boolean;
  /** Whether to shorten long and binary values in the printed changes. Default: false. */
  readonly abridges?: boolean;
  /** What to do after a run that stopped halfway. Default: to run the command again. */
  readonly remedy?: string;
  /** Called after each write that has changed a key. */
  readonly onWrite?: () => void;
  /** Runs between an attempt's read and its writes, unless an earlier attempt has written. */
  readonly beforeFirstWrite?: () => Promise<void>;
  /** Runs before the writes of an attempt that takes several steps. */
  readonly beforeSteps?: (session: Connection) => Promise<void>;
  /** Runs once the directory matches. */
  readonly afterWrites?: (session: Connection) => Promise<void>;
  /** If set, the run omits a file that another client writes meanwhile, and continues. */
  readonly onSkip?: SkipListener;
  /** Returns whether another attempt can avoid the error of a write. */
  readonly recovers?: (error: unknown, session: Connection) => Promise<boolean>;
}

type Connection = Pick<Session, "client" | "signal">;

/** Returns the changes that `reconcile` would write now. */
export async function previewChanges({ client, signal }: Session, goal: Goal): Promise<Change[]> {
  const root = rootOf(goal.directory);
  const target = { client, signal, root, hasKvApi: await hasListings(client, signal) };
  return goal.plan((await readLive(target, goal)) ?? new Map());
}

/** Prints and writes the changes, as --dry-run and --batches allow. */
export async function reconcile(call: Call, { client, signal }: Connection, goal: Goal): Promise<void> {
  const { flags, printer } = call;
  const { level, features } = await client.features({ signal });
  // Only etcd knows how large a gateway's transaction may be, so --batches writes single keys there.
  let hasTxn = level >= 1 || (features.includes("txn-write") && !flags.has("batches"));
  let allowsSteps = flags.has("batches");
  const noTxn = features.includes("level")
    ? `transactions are off at feature level 0 (to enable them, run ${UPGRADE_COMMAND})`
    : "this server has no transactions";
  const root = rootOf(goal.directory);
  const target = { client, signal, root, hasKvApi: features.includes("list") };
  let count = 0;
  const report = (changes: readonly Change[]): void => {
    if (goal.isPrinted !== true) for (const change of changes) printChange(change, call, goal.abridges);
    count += changes.length;
    goal.onWrite?.();
  };
  const writer = new RunWriter(target, goal.only === undefined, report, goal.onSkip);
  let { plan } = goal;

  /** Returns false if another attempt is needed. */
  const attempt = async (): Promise<boolean> => {
    if (!flags.has("dry-run")) await writer.begin();
    const live = await readLive(target, goal);
    const changes = plan(live ?? new Map());
    allowsSteps ||= goal.only !== undefined || goal.allowsSteps?.(live ?? new Map()) === true;
    const batches = splitIntoBatches(changes, (change) => (hasTxn ? costOf(change, root) : null), LIMITS);
    // Without batches, writing the version key creates the directory. A permission for DIR/* covers that.
    const isOnlyCreation = goal.createsEmpty === true && live === null && changes.length === 0;
    if (isOnlyCreation) changes.push({ key: "", before: null, after: { key: "", value: null, ttl: null } });
    const obstacle = hasTxn || batches.length === 0 ? obstacleToTxn(batches) : noTxn;
    if (flags.has("dry-run")) for (const change of changes) printChange(change, call, goal.abridges);
    if (obstacle !== null && !allowsSteps)
      throw failure(`nothing was written: ${obstacle}; pass --batches to write in several steps`);
    if (flags.has("dry-run")) {
      printer.note(`dry run: ${pluralize(changes.length, "change")}`);
      return true;
    }
    if (changes.length > 0 && count === 0) await goal.beforeFirstWrite?.();
    if (batches.length > 1) await goal.beforeSteps?.(target);
    try {
      const isDue = changes.length > 0 || (goal.createsEmpty === true && writer.hasMark);
      if (isDue && !(await writer.write(batches, obstacle === null, goal.marksOneStep))) return false;
    } catch (error) {
      if ((await goal.recovers?.(error, target)) === true) return false;
      if (level < 1 && hasTxn && isCode(error, EtcdErrorCode.LimitExceeded)) {
        if (!allowsSteps)
          throw failure(`${error.etcdCause}; pass --batches to write in several steps`, error);
        hasTxn = false;
        return false;
      }
      if (writer.isFull || !isOutOfSpace(error)) throw error;
      const { freesSpace, inFreeingOrder } = await import("./freeing-order.ts");
      if (!freesSpace(root, changes, live ?? new Map())) throw error;
      writer.isFull = true;
      plan = (nodes) => inFreeingOrder(root, goal.plan(nodes), nodes, LIMITS.writes);
      return false;
    }
    if (isOnlyCreation) report(changes);
    await goal.afterWrites?.(target);
    printer.note(count === 0 ? "no changes" : `applied ${pluralize(count, "change")}`);
    return true;
  };

  try {
    for (let attempts = 0; attempts < ATTEMPTS_MAX; attempts++) {
      const countBefore = count;
      if (await attempt()) return;
      // A run that yields to other clients has less to do after each write.
      if (goal.onSkip !== undefined && count > countBefore) attempts = 0;
    }
    throw failure(
      `other clients changed ${onOneLine(root + (goal.only ?? "") || "/")} during each of ${ATTEMPTS_MAX} attempts`,
    );
  } catch (error) {
    if (count > 0)
      printer.note(`applied only ${pluralize(count, "change")}${goal.remedy ?? "; run the command again"}`);
    if (goal.only !== undefined) throw error;
    throw withDeniedDirectory(error, `${onOneLine(root)}/`, flags.has("dry-run") ? "read" : "read and write");
  }
}

export function printChange(
  { key, before, after, move }: Change,
  call: Call,
  abridges: boolean = false,
): void {
  const value = before?.dir === false ? (before.value ?? "") : null;
  const removed = before === null ? undefined : { key, value, ttl: expires(before) ? 1 : null };
  if (move !== undefined) {
    call.printer.note(
      `${onOneLine(before?.key ?? "")} ${move === "up" ? "replaces its directory" : "moves to ~value"}`,
    );
    if (value === after?.value) return;
  }
  const added = after?.lease === undefined ? after : { ...after, ttl: 1 };
  printDifference(removed, added ?? undefined, call, { marksTtls: true, abridges });
}

function readLive(
  target: Target,
  { only, hiddenKeys, listsHidden }: Goal,
): Promise<Map<string, Node> | null> {
  return only === undefined ? readDirectory(target, hiddenKeys, listsHidden) : readKeys(target, [only]);
}

function costOf(change: Change, root: string): TxnCost | null {
  // A transaction can neither create an empty directory nor delete a directory only if it is empty.
  if (isDirectory(change)) return null;
  const path = root + change.key;
  const texts = [path, path, change.move && path, change.after?.value, change.after?.lease];
  const bytes = texts.reduce((sum, text) => sum + jsonBytes(text ?? ""), CHANGE_OVERHEAD_BYTES);
  const writes = change.move === undefined ? 1 : 2;
  return { writes, bytes, recursiveDeletes: Number(change.isReplaced === true) };
}

/** Text that is not valid UTF-8 is sent in base64. */
function jsonBytes(text: string): number {
  return text.isWellFormed()
    ? Buffer.byteLength(JSON.stringify(text))
    : 4 * Math.ceil(textToBytes(text).length / 3);
}

/** Returns why the values cannot be written in one transaction, or null if they can. */
function obstacleToTxn(batches: readonly Batch<Change>[]): string | null {
  const replaced = batches.flatMap(({ items }) => items).findLast(({ isReplaced }) => isReplaced);
  if (replaced?.before?.dir === true)
    return `a transaction cannot replace the directory ${onOneLine(replaced.before.key)} with a key`;
  const [first, second] = batches.filter(({ items }) => !items.every(isDirectory));
  if (second === undefined && first?.isTxn !== false) return null;
  return `the change exceeds one transaction (${LIMITS.writes} keys, 1 MiB, ${LIMITS.recursiveDeletes} keys that become directories)`;
}
