// Makes a directory match a set of entries, for `apply` and `rollback`: reads the directory, plans the changes and
// writes them by compare-and-swap.
//
// Checking the changed keys is not enough: two runs that change different keys would both succeed and leave a
// mixture of their files. Every run that writes therefore also swaps a hidden version key, which it read before
// the directory. The run that loses compares again.

import { EtcdErrorCode } from "@kv/client";
import type { Client, Node, Txn } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { withDeniedDirectory } from "../errors/format-error.ts";
import type { Call } from "../cli/command.ts";
import { printDifference } from "../dump/difference.ts";
import type { Session } from "../connection/session.ts";
import { pluralize } from "../io/pluralize.ts";
import { TXN_LIMITS, splitIntoBatches } from "../tree/batches.ts";
import type { Batch, TxnCost } from "../tree/batches.ts";
import type { Entry } from "../dump/format.ts";
import { failure } from "../errors/kvctl-error.ts";
import { expires } from "./plan.ts";
import type { Change } from "./plan.ts";
import { entryOf } from "../dump/export-subtree.ts";
import { isHidden, rootOf } from "../tree/key-path.ts";
import { hasListings, readTree } from "../tree/read-tree.ts";
import { HAS_HIDDEN_KEYS, VERSION_KEY } from "../tree/version-key.ts";

/** Each failed attempt means that another writer made progress. */
const ATTEMPTS_MAX = 10;

/** The server's limits on a transaction, less what the version key needs. */
const LIMITS = { ...TXN_LIMITS, writes: TXN_LIMITS.writes - 1, bytes: TXN_LIMITS.bytes - 4096 };

/** An upper bound on the JSON of one check and one write, apart from the key and the value. */
const CHANGE_OVERHEAD_BYTES = 128;

interface Target {
  readonly client: Client;
  readonly signal: AbortSignal | undefined;
  /** The directory's path without a trailing slash: "" for the root. */
  readonly root: string;
  /** Whether the server has listings and read-only transactions. Only those report leases. */
  readonly hasKvApi: boolean;
}

/** The state that a directory should have. */
export interface Goal {
  readonly directory: string;
  /** The wanted entries by relative key. */
  readonly entries: ReadonlyMap<string, Entry>;
  /** Returns the changes for the live nodes. It is called once per attempt. */
  readonly plan: (live: ReadonlyMap<string, Node>) => Change[];
  /** Whether to create the directory even if it gets no keys. Default: false. */
  readonly createsEmpty?: boolean;
  /** Runs between an attempt's read and its writes, unless an earlier attempt has written. */
  readonly beforeFirstWrite?: () => Promise<void>;
}

/** Prints and writes the changes, as --dry-run and --batches allow. */
export async function reconcile(
  call: Call,
  { client, signal }: Pick<Session, "client" | "signal">,
  { directory, entries, plan, createsEmpty = false, beforeFirstWrite }: Goal,
): Promise<void> {
  const { flags, printer } = call;
  const { level, features } = await client.features({ signal });
  // Only etcd knows how large a gateway's transaction may be, so --batches writes single keys there.
  const hasTxn = level >= 1 || (features.includes("txn-write") && !flags.has("batches"));
  const noTxn = features.includes("level")
    ? "transactions require feature level 1 (to enable it, run kvctl cluster upgrade)"
    : "this server has no transactions";
  const root = rootOf(directory);
  const target = { client, signal, root, hasKvApi: features.includes("list") };
  let count = 0;
  const report = (changes: readonly Change[]): void => {
    for (const change of changes) printChange(change, call);
    count += changes.length;
  };
  try {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const [version = null] = await readKeys(target, [VERSION_KEY]);
      const live = await readDirectory(target, entries);
      const changes = plan(live ?? new Map());
      const batches = splitIntoBatches(changes, (change) => (hasTxn ? costOf(change, root) : null), LIMITS);
      const isOnlyCreation = createsEmpty && live === null && changes.length === 0;
      if (isOnlyCreation) changes.push({ key: "", before: null, after: { key: "", value: null, ttl: null } });
      const obstacle = hasTxn || batches.length === 0 ? obstacleToTxn(batches) : noTxn;
      if (flags.has("dry-run")) for (const change of changes) printChange(change, call);
      if (obstacle !== null && !flags.has("batches"))
        throw failure(`nothing was written: ${obstacle}; pass --batches to write in several steps`);
      if (flags.has("dry-run")) {
        printer.note(`dry run: ${pluralize(changes.length, "change")}`);
        return;
      }
      if (changes.length > 0 && count === 0) await beforeFirstWrite?.();
      // Without batches, writing the version key creates the directory. A permission for DIR/* covers that.
      const isAtomic = obstacle === null && !isOnlyCreation;
      if (changes.length === 0 || (await write(target, batches, version, isAtomic, report))) {
        if (isOnlyCreation) report(changes);
        printer.note(count === 0 ? "no changes" : `applied ${pluralize(count, "change")}`);
        return;
      }
    }
    throw failure(`other clients changed ${root || "/"} during each of ${ATTEMPTS_MAX} attempts`);
  } catch (error) {
    if (count > 0) printer.note(`applied only ${pluralize(count, "change")}; run the command again`);
    if (level < 1 && hasTxn && isCode(error, EtcdErrorCode.LimitExceeded))
      throw failure(`${error.etcdCause}; pass --batches to write in several steps`, error);
    throw withDeniedDirectory(error, `${root}/`, flags.has("dry-run") ? "read" : "read and write");
  }
}

function printChange({ key, before, after }: Change, call: Call): void {
  const value = before?.dir === false ? (before.value ?? "") : null;
  const removed = before === null ? undefined : { key, value, ttl: expires(before) ? 1 : null };
  printDifference(removed, after ?? undefined, call, { marksTtls: true });
}

/** Returns the live state of the hidden keys among `entries`, which a listing of `directory` omits. */
export async function readHiddenKeys(
  { client, signal }: Session,
  directory: string,
  entries: readonly Entry[],
  { stale }: { readonly stale: boolean },
): Promise<Entry[]> {
  const keys = entries.map(({ key }) => key).filter(isHidden);
  if (keys.length === 0) return [];
  const root = rootOf(directory);
  const hasKvApi = await hasListings(client, signal);
  const nodes = await readKeys({ client, signal, root, hasKvApi }, keys, stale);
  return nodes.filter((node) => node !== null).map((node) => entryOf(node, root.length));
}

async function readKeys(target: Target, keys: readonly string[], stale = false): Promise<(Node | null)[]> {
  const { client, signal, root, hasKvApi } = target;
  const options = { stale, signal };
  const paths = keys.map((key) => root + key);
  const nodes: (Node | null)[] = [];
  while (paths.length > 0) {
    const chunk = paths.splice(0, TXN_LIMITS.writes);
    if (hasKvApi) nodes.push(...(await client.keys.getMany(chunk, options)));
    else for (const path of chunk) nodes.push((await client.keys.find(path, options))?.node ?? null);
  }
  return nodes;
}

/**
 * Returns the nodes below the root by relative key, including the hidden ones that `wanted` names, or null if the
 * root does not exist.
 */
async function readDirectory(
  target: Target,
  wanted: ReadonlyMap<string, Entry>,
): Promise<Map<string, Node> | null> {
  const { client, signal, root } = target;
  const live = new Map<string, Node>();
  try {
    // With the trailing slash, a permission for DIR/* is sufficient on /v2.
    for (const node of (await readTree(client, `${root}/`, { stale: false, signal })).nodes) {
      if (node.key.length <= root.length) throw failure(`${root} is not a directory`);
      live.set(node.key.slice(root.length), node);
    }
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
    return null;
  }
  for (const node of await readKeys(target, [...wanted.keys()].filter(isHidden)))
    if (node !== null) live.set(node.key.slice(root.length), node);
  return live;
}

/** A transaction can neither create an empty directory nor delete a directory only if it is empty. */
function isDirectory({ before, after }: Change): boolean {
  return before?.dir === true || after?.value === null;
}

function costOf(change: Change, root: string): TxnCost | null {
  if (isDirectory(change)) return null;
  const path = root + change.key;
  const bytes = Buffer.byteLength(JSON.stringify([path, path, change.after?.value])) + CHANGE_OVERHEAD_BYTES;
  return { writes: 1, bytes, recursiveDeletes: Number(change.isReplaced === true) };
}

/** Returns why the values cannot be written in one transaction, or null if they can. */
function obstacleToTxn(batches: readonly Batch<Change>[]): string | null {
  const replaced = batches.flatMap(({ items }) => items).findLast(({ isReplaced }) => isReplaced);
  if (replaced?.before?.dir === true)
    return `a transaction cannot replace the directory ${replaced.before.key} with a key`;
  const [first, second] = batches.filter(({ items }) => !items.every(isDirectory));
  if (second === undefined && first?.isTxn !== false) return null;
  return `the change exceeds one transaction (${LIMITS.writes} keys, 1 MiB, ${LIMITS.recursiveDeletes} keys that become directories)`;
}

/** Writes the batches and reports each. Returns false if another client interfered. */
async function write(
  target: Target,
  batches: readonly Batch<Change>[],
  version: Node | null,
  isAtomic: boolean,
  report: (changes: readonly Change[]) => void,
): Promise<boolean> {
  const storesHidden = batches.some(({ items }) =>
    items.some(({ key, after }) => after !== null && isHidden(key)),
  );
  const value = storesHidden || version?.value === HAS_HIDDEN_KEYS ? HAS_HIDDEN_KEYS : "";
  try {
    // A run in several steps swaps the version before and after them, so that it notices any overlapping run.
    const claimed = isAtomic ? null : await writeOne(target, swap(version, value));
    for (const { items: changes, isTxn } of batches) {
      if (isTxn) {
        const txn = target.client.txn();
        for (const change of isAtomic ? [...changes, swap(version, value)] : changes)
          addTo(txn, target, change);
        if (!(await txn.commit({ signal: target.signal })).ok) return false;
        report(changes);
      } else for (const change of changes) if ((await writeOne(target, change)) !== null) report([change]);
    }
    if (!isAtomic) await writeOne(target, swap(claimed, value));
    return true;
  } catch (error) {
    const { CompareFailed, KeyExists, KeyNotFound } = EtcdErrorCode;
    if (isCode(error, CompareFailed, KeyExists, KeyNotFound)) return false;
    throw error;
  }
}

/** Returns the write of the version key. */
function swap(before: Node | null, value: string): Change {
  return { key: VERSION_KEY, before, after: { key: VERSION_KEY, value, ttl: null } };
}

function addTo(txn: Txn, { root }: Target, { key, before, after, isReplaced }: Change): void {
  const path = before?.key ?? root + key;
  txn.check(before ?? { key: path, exists: false });
  // Only a recursive delete may precede a write below the same key. The check ensures that it is a file.
  if (after === null) txn.delete(path, { recursive: isReplaced });
  else txn.set(path, after.value ?? "", { ttl: after.ttl ?? undefined });
}

/** Writes through /v2. Returns null if a directory was kept because it has hidden or new keys. */
async function writeOne(target: Target, { key, before, after, isReplaced }: Change): Promise<Node | null> {
  const { client, signal, root } = target;
  const path = before?.key ?? root + key;
  if (after !== null) {
    const condition = before === null ? { prevExist: false } : { prevIndex: before.modifiedIndex };
    const options = {
      ...condition,
      dir: after.value === null || undefined,
      ttl: after.ttl ?? undefined,
      signal,
    };
    return (await client.keys.set(path, after.value ?? "", options)).node;
  }
  try {
    const condition = before?.dir === true ? { dir: true } : { prevIndex: before?.modifiedIndex };
    return (await client.keys.delete(path, { ...condition, signal })).node;
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.DirectoryNotEmpty)) throw error;
    if (isReplaced === true) throw failure(`cannot replace ${path}, which has hidden or new keys`, error);
    return null;
  }
}
