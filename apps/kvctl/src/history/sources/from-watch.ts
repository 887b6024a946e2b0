// Reads history from a watch stream, for servers of kv 1.1 and older. A stream has no times, TTL refreshes or contents of
// deleted directories. A past state is the current one with each later change undone.

import type { KeyEvent, Node } from "@kv/client";
import { expires } from "../../apply/plan.ts";
import { parentsOf } from "../../tree/key-path.ts";
import type { Session } from "../../connection/session.ts";
import { onOneLine } from "../../io/escape.ts";
import type { Moment } from "../moment.ts";
import { checkNotInside, inExportOrder, isRemoval, OutOfReach, versionOf, wasExpiring } from "../past.ts";
import type { HistoryVisitor, PastState, Revision, Version } from "../past.ts";
import { readPresent } from "../present.ts";
import type { Root } from "../present.ts";
import { nameSome } from "../../io/pluralize.ts";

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
export async function historyFromWatch(
  session: Session,
  { key: root, index }: Root,
  visitor: HistoryVisitor,
): Promise<void> {
  const { start, groups } = await readChanges(session, root, index);
  const removals = [
    ...directoryRemovals(
      groups.flatMap(({ events }) => events),
      start,
    ),
  ];
  const emptied = new Set(removals.filter(({ lookedEmpty }) => lookedEmpty).map(({ node }) => node));
  visitor.onStart(start);
  for (const group of groups) visitor.onRevision(revisionOf(group, emptied), null);
}

/** @throws {OutOfReach} if the server's history does not determine the state */
export async function stateFromWatch(session: Session, current: Root, moment: Moment): Promise<PastState> {
  if (!("index" in moment)) throw new OutOfReach("this server's history has no times");
  const { index } = moment;
  const root = current.key;
  const { nodes: live, index: through } = await readPresent(session, current);
  const log = await readChanges(session, root, through);
  if (index < log.start) throw new OutOfReach(`the server's history starts at index ${log.start}`);
  for (const group of log.groups) checkNotInside(revisionOf(group, new Set()), index);

  const existing = new Set(live.keys());
  const events = log.groups.flatMap((group) => group.events);
  const refreshed = undo(live, events, index);
  if (refreshed.includes(root)) throw unknownTtl(root);
  // List the keys that have since been removed first, because the others are usually heartbeats.
  refreshed.sort((a, b) => Number(existing.has(a)) - Number(existing.has(b)));
  const nodes = new Map<string, Version>();
  for (const [key, node] of inExportOrder(live))
    if (key.length >= root.length) nodes.set(key.slice(root.length), versionOf(node));
  const emptied: string[] = [];
  for (const { node, lookedEmpty } of directoryRemovals(events, log.start)) {
    const { key, createdIndex, modifiedIndex } = node;
    if (createdIndex > index || modifiedIndex <= index || wasExpiring(nodes, key.slice(root.length)))
      continue;
    if (!lookedEmpty)
      throw new OutOfReach(
        `the server's history lacks the contents of ${onOneLine(key)}, which was deleted at index ${modifiedIndex}`,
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

function revisionOf({ index, events }: Group, emptied: ReadonlySet<Node>): Revision {
  const changes = events.map(({ action, node, prevNode }) => ({
    index: node.modifiedIndex,
    action,
    key: node.key,
    before: prevNode === null ? null : versionOf(prevNode),
    after: isRemoval(action) ? null : versionOf(node),
    ...(isRemoval(action) && prevNode?.dir === true
      ? { removal: { createdIndex: node.createdIndex, contents: emptied.has(node) ? new Map() : null } }
      : {}),
  }));
  return { index, undoIndex: (changes[0]?.index ?? index) - 1, changes, hiddenCount: 0, isPartial: false };
}

function unknownTtl(key: string): Error {
  return new OutOfReach(`the server's history does not show when the TTL of ${onOneLine(key)} changed`);
}
