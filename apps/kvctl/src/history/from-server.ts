// Reads history from a server's change log. A past state is the current one with each later change undone.

import { EtcdErrorCode } from "@kv/client";
import type { KeyEvent, Node } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { compareText } from "@kv/store";
import { expires } from "../apply/plan.ts";
import { parentsOf } from "../tree/key-path.ts";
import type { Session } from "../connection/session.ts";
import { failure } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import type { Moment } from "./moment.ts";
import { checkNotInside, isRemoval, wasExpiring } from "./past.ts";
import type { HistoryVisitor, PastState, Revision, Version } from "./past.ts";
import { readTree } from "../tree/read-tree.ts";
import { nameSome } from "../io/pluralize.ts";

const NEXT_SOURCE = "run the command on a member with --data-dir, or pass --backup";
const NAMED_KEYS_MAX = 5;

interface Group {
  readonly index: number;
  readonly events: readonly KeyEvent[];
}

/** Every change of a subtree after the index `start`. */
interface ChangeLog {
  readonly start: number;
  readonly groups: readonly Group[];
}

/** Visits the revisions that the server remembers. */
export async function historyFromServer(
  session: Session,
  root: string,
  visitor: HistoryVisitor,
): Promise<void> {
  const { index } = await readRoot(session, root);
  const { start, groups } = await readChanges(session, root, index);
  visitor.onStart(start);
  for (const group of groups) visitor.onRevision(revisionOf(group), null);
}

/** @throws {KvctlError} if the server's history does not determine the state */
export async function stateFromServer(session: Session, root: string, moment: Moment): Promise<PastState> {
  if (!("index" in moment)) throw unavailable("a server's history has no times");
  const { index } = moment;
  const current = await readRoot(session, root);
  if (index > current.index)
    throw failure(`index ${index} is ahead of the cluster, which is at ${current.index}`);
  const live = new Map(current.node === null ? [] : [[root, current.node]]);
  // The two reads may differ in their index, because every change between them is undone too.
  const listedIndex = await listInto(live, session, root);
  const log = await readChanges(session, root, Math.max(current.index, listedIndex));
  if (index < log.start) throw unavailable(`the server's history starts at index ${log.start}`);
  for (const group of log.groups) checkNotInside(revisionOf(group), index);

  const existing = new Set(live.keys());
  const events = log.groups.flatMap((group) => group.events);
  const refreshed = undo(live, events, index);
  if (refreshed.includes(root)) throw unknownTtl(root);
  // List the keys that have since been removed first, because the others are usually heartbeats.
  refreshed.sort((a, b) => Number(existing.has(a)) - Number(existing.has(b)));
  const nodes = new Map<string, Version>();
  for (const node of inExportOrder(live.values()))
    if (node.key.length >= root.length) nodes.set(node.key.slice(root.length), versionOf(node));
  const emptied: string[] = [];
  for (const { node, lookedEmpty } of directoryRemovals(events, log.start)) {
    const { key, createdIndex, modifiedIndex } = node;
    if (createdIndex > index || modifiedIndex <= index || wasExpiring(nodes, key.slice(root.length)))
      continue;
    if (!lookedEmpty)
      throw unavailable(
        `the server's history lacks the contents of ${key}, which was deleted at index ${modifiedIndex}`,
      );
    emptied.push(key);
  }
  // These are not errors, because any old heartbeat causes the first, and undoing a rollback can cause the second.
  const warnings = [
    ...warningAbout(refreshed, "omitted keys may have been permanent until a later TTL refresh"),
    ...warningAbout(
      emptied,
      "deleted directories may have held hidden keys, or subdirectories with only those",
    ),
  ];
  return { index, clusterId: null, nodes, hiddenCount: 0, warnings };
}

function warningAbout(keys: readonly string[], problem: string): string[] {
  if (keys.length === 0) return [];
  return [`${problem}: ${onOneLine(nameSome(keys, NAMED_KEYS_MAX))}; to check, ${NEXT_SOURCE}`];
}

async function readRoot(
  { client, signal }: Session,
  root: string,
): Promise<{ index: number; node: Node | null }> {
  if (!(await client.features({ signal })).features.includes("watch"))
    throw unavailable("this server does not offer its history");
  const { index, reads } = await client.txn().get(root).commit({ stale: false, signal });
  return { index, node: reads[0] ?? null };
}

/** Adds the subtree's nodes, and returns the index of the listing. */
async function listInto(
  nodes: Map<string, Node>,
  { client, signal }: Session,
  root: string,
): Promise<number> {
  try {
    const tree = await readTree(client, root, { stale: false, signal });
    if (!tree.isExact) throw unavailable("this server does not offer listings");
    for (const node of tree.nodes) nodes.set(node.key, node);
    return tree.index;
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.KeyNotFound, EtcdErrorCode.NotDirectory) || error.index === null)
      throw error;
    return error.index;
  }
}

async function readChanges({ client, signal }: Session, root: string, through: number): Promise<ChangeLog> {
  let log: { start: number; groups: Group[] } = { start: 0, groups: [] };
  for await (const group of client.changesThrough(root, through, { recursive: true, from: 1, signal })) {
    if (group.type === "gap") log = { start: group.through, groups: [] };
    else log.groups.push(group);
  }
  return log;
}

/**
 * Reverts `nodes` to their state at `index`, apart from the contents of deleted directories.
 *
 * @returns The expiring keys that may have been permanent at `index`.
 */
function undo(nodes: Map<string, Node>, events: readonly KeyEvent[], index: number): string[] {
  const written = new Map<string, Node>();
  for (const { node, prevNode } of events.toReversed()) {
    if (node.modifiedIndex <= index) written.set(node.key, written.get(node.key) ?? node);
    else if (prevNode === null) nodes.delete(node.key);
    else nodes.set(node.key, prevNode);
  }
  // Two changes have no event: the creation of a parent directory, and a TTL refresh.
  const refreshed: string[] = [];
  for (const [key, node] of nodes) {
    const write = written.get(key);
    if (node.dir) {
      // A refresh does not change a directory's indexes.
      if (expires(node) && !(expires(write) && write?.createdIndex === node.createdIndex))
        refreshed.push(key);
      if (node.createdIndex > index) nodes.delete(key);
    } else if (node.modifiedIndex > index) {
      if (!expires(node) || !expires(write ?? node)) throw unknownTtl(key);
      if (write === undefined) refreshed.push(key);
    }
  }
  return refreshed;
}

/**
 * Yields the removals of directories, whose contents no event lists. A directory looked empty if the events reach
 * back to its creation and leave no key in it. Hidden keys have no events.
 */
function* directoryRemovals(
  events: readonly KeyEvent[],
  start: number,
): Generator<{ node: Node; lookedEmpty: boolean }> {
  const children = new Map<string, Set<string>>();
  for (const { action, node, prevNode } of events) {
    const path = [...parentsOf(node.key), node.key];
    if (isRemoval(action)) {
      const lookedEmpty = node.createdIndex > start && (children.get(node.key)?.size ?? 0) === 0;
      if (prevNode?.dir === true) yield { node, lookedEmpty };
      children.delete(node.key);
      children.get(path.at(-2) ?? "")?.delete(node.key);
      continue;
    }
    for (const [depth, key] of path.entries()) {
      const parent = path[depth - 1] ?? "";
      children.set(parent, (children.get(parent) ?? new Set<string>()).add(key));
    }
  }
}

/** Sorts depth first, by making the separator the lowest character. */
function inExportOrder(nodes: Iterable<Node>): Node[] {
  return Array.from(nodes, (node) => ({ node, order: node.key.replaceAll("/", "\0") }))
    .toSorted((a, b) => compareText(a.order, b.order))
    .map(({ node }) => node);
}

function revisionOf({ index, events }: Group): Revision {
  const changes = events.map(({ action, node, prevNode }) => ({
    index: node.modifiedIndex,
    action,
    key: node.key,
    before: prevNode === null ? null : versionOf(prevNode),
    after: isRemoval(action) ? null : versionOf(node),
  }));
  return { index, undoIndex: (changes[0]?.index ?? index) - 1, changes };
}

function versionOf(node: Node): Version {
  return { value: node.dir ? null : (node.value ?? ""), expires: expires(node) };
}

function unknownTtl(key: string): Error {
  return unavailable(`the server's history does not show when the TTL of ${key} changed`);
}

function unavailable(reason: string): Error {
  return failure(`${reason}; ${NEXT_SOURCE}`);
}
