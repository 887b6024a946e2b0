// Reads history from a server's change log. A past state is the current one with each later change undone.

import { EtcdError, EtcdErrorCode } from "@kv/client";
import type { KeyEvent, Node } from "@kv/client";
import { compareText } from "@kv/store";
import { expires } from "../apply/plan.ts";
import { parentsOf } from "../apply/tree.ts";
import type { Session } from "../connection/session.ts";
import { failure } from "../errors.ts";
import type { Moment } from "./moment.ts";
import { checkNotInside, isRemoval, wasExpiring } from "./past.ts";
import type { HistoryVisitor, PastState, Revision, Version } from "./past.ts";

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

  const events = log.groups.flatMap((group) => group.events);
  undo(live, events, index);
  const nodes = new Map<string, Version>();
  for (const node of inExportOrder(live.values()))
    if (node.key.length >= root.length) nodes.set(node.key.slice(root.length), versionOf(node));
  for (const { key, createdIndex, modifiedIndex } of opaqueRemovals(events, log.start)) {
    if (createdIndex > index || modifiedIndex <= index || wasExpiring(nodes, key.slice(root.length)))
      continue;
    throw unavailable(
      `the server's history lacks the contents of ${key}, which was deleted at index ${modifiedIndex}`,
    );
  }
  return { index, clusterId: null, nodes, hiddenCount: 0 };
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
  const listing = client.keys.list(root, { recursive: true, stale: false, signal });
  try {
    for await (const node of listing) nodes.set(node.key, node);
    return listing.index;
  } catch (error) {
    if (!(error instanceof EtcdError) || error.index === null) throw error;
    if (error.errorCode !== EtcdErrorCode.KeyNotFound && error.errorCode !== EtcdErrorCode.NotDirectory)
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

/** Returns `nodes` to their state at `index`, apart from the contents of deleted directories. */
function undo(nodes: Map<string, Node>, events: readonly KeyEvent[], index: number): void {
  const written = new Map<string, Node>();
  for (const { node, prevNode } of events.toReversed()) {
    if (node.modifiedIndex <= index) written.set(node.key, written.get(node.key) ?? node);
    else if (prevNode === null) nodes.delete(node.key);
    else nodes.set(node.key, prevNode);
  }
  // Two changes have no event: the creation of a parent directory, and a TTL refresh.
  for (const [key, node] of nodes) {
    if (node.dir && node.createdIndex > index) nodes.delete(key);
    else if (node.modifiedIndex > index && !(expires(node) && expires(written.get(key) ?? node)))
      throw unavailable(`the server's history does not show when the TTL of ${key} changed`);
  }
}

/**
 * Yields the removals of directories that may have had contents, which no event lists. A directory is known to
 * have been empty only if the events reach back to its creation.
 */
function* opaqueRemovals(events: readonly KeyEvent[], start: number): Generator<Node> {
  const children = new Map<string, Set<string>>();
  for (const { action, node, prevNode } of events) {
    const path = [...parentsOf(node.key), node.key];
    if (isRemoval(action)) {
      const wasEmpty = node.createdIndex > start && (children.get(node.key)?.size ?? 0) === 0;
      if (prevNode?.dir === true && !wasEmpty) yield node;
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

function unavailable(reason: string): Error {
  return failure(`${reason}; run the command on a member with --data-dir, or pass --backup`);
}
