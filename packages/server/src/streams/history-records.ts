// Describes what an event of the change log did to a subtree, in enough detail to undo it. `GET /kv/history` sends these
// records, and kvctl derives the same ones when it replays a WAL.

import type { Action, ChangeLog, NodeExtern, NodeView, StoreEvent } from "@kv/store";
import { asExtern, copyExtern, homeOf, isMove, storedValueOf, VALUE_NAME } from "@kv/store/internal";
import { importMarkOf, isMarkKey, runMarkOf, VERSION_KEY, type RunMark } from "../api/apply-runs.ts";

/** The keys whose history is read. */
export interface HistoryScope {
  /** A clean store path. */
  readonly path: string;
  readonly recursive: boolean;
  /** Whether hidden keys have records with their names and values. Otherwise they are only counted. */
  readonly includesHidden: boolean;
  /** Set if the reader may read only some of the keys. */
  readonly filter?: KeyFilter | undefined;
}

/** Selects store paths. */
export interface KeyFilter {
  readonly includes: (path: string) => boolean;
  /** Whether the filter may include a path below a directory. */
  readonly leadsInto: (directory: string) => boolean;
}

/** One item of a history. `through` is the last index of the event's transaction or ended lease. */
export type HistoryRecord<Node = NodeExtern> =
  /** Every change after `index` follows. It comes first, and after each gap. */
  | { readonly type: "start"; readonly index: number }
  /** The leader's clock after the changes up to `index`, or null if their time is unknown. */
  | { readonly type: "time"; readonly index: number; readonly unixMs: number | null }
  | {
      readonly type: "change";
      readonly index: number;
      readonly through: number;
      readonly action: Action;
      readonly node: Node;
      readonly prevNode: Node | null;
      /** Whether the change removed a directory whose contents are unknown. */
      readonly lacksContents: boolean;
      /** Whether the change's transaction also wrote keys outside the scope. */
      readonly isShared: boolean;
    }
  /** A node that the preceding change removed with its directory. Parents come first. */
  | { readonly type: "removed"; readonly node: Node }
  /** A permanent hidden key was changed or removed. */
  | { readonly type: "hidden"; readonly index: number; readonly through: number }
  | { readonly type: "run"; readonly through: number; readonly key: string; readonly mark: RunMark }
  /** The mark's own transaction and those that end at `indexes` belong to one import. */
  | {
      readonly type: "import";
      readonly through: number;
      readonly key: string;
      readonly indexes: readonly number[];
    };

/** Reports whether `recordsOf` may yield anything for an event. It is much cheaper. */
export function concerns({ node: { key } }: StoreEvent, { path }: HistoryScope): boolean {
  return key.startsWith(path) || path.startsWith(key) || isMarkKey(key);
}

/** Returns an event's records. They stay valid if the log evicts the event while they are iterated. */
export function recordsOf(log: ChangeLog, event: StoreEvent, scope: HistoryScope): Iterable<HistoryRecord> {
  const { action, etcdIndex: index, groupThrough: through } = event;
  const { path, recursive, includesHidden, filter } = scope;
  const { node, prevNode } = isBeforeMove(event, path) ? renamed(event, path) : event;
  const { key } = node;
  // Skip heartbeats, but not the refresh that gives a permanent key a TTL.
  if (event.refresh && expires(prevNode) && expires(node)) return [];
  const isDescendant = recursive && isBelow(key, path);
  const isHidden = isDescendant && !includesHidden && key.includes("/_", path.length);
  const records: HistoryRecord[] = [];
  const isReadable =
    filter === undefined || filter.includes(key) || (event.isDirectoryRemoval() && filter.leadsInto(key));
  if (isHidden) {
    const isPermanent = !expires(prevNode ?? node) || (storedValueOf(node) !== null && !expires(node));
    if (isReadable && isPermanent && !isMarkKey(key)) records.push({ type: "hidden", index, through });
  } else if (
    isReadable &&
    (key === path || isDescendant || (event.isDirectoryRemoval() && isBelow(path, key)))
  ) {
    if (log.isLost(event)) return [{ type: "start", index: through }];
    const directory = event.isDirectoryRemoval() ? log.removedBy(event) : null;
    const lacksContents = event.isDirectoryRemoval() && directory === null;
    const flags = { lacksContents, isShared: event.groupFrom < through && writesOutside(log, event, scope) };
    const change = { type: "change", index, through, action, node, prevNode, ...flags } as const;
    if (directory !== null) return removalRecords(change, directory, scope);
    records.push(change);
  }
  const mark = key.endsWith(VERSION_KEY) ? runMarkOf(node.value) : null;
  if (mark !== null && overlaps(key.slice(0, -VERSION_KEY.length), scope))
    records.push({ type: "run", through, key, mark });
  const indexes = importMarkOf(node);
  if (indexes !== null && overlaps(key.slice(0, key.lastIndexOf("/")), scope))
    records.push({ type: "import", through, key, indexes });
  return records;
}

/** Reports whether an event of feature level 2 is about the key that has since moved to the `~value` file `path`. */
function isBeforeMove({ node, prevNode }: StoreEvent, path: string): boolean {
  const { dir, version } = prevNode ?? node;
  return (
    version !== undefined && !dir && !node.dir && isBelow(path, node.key) && homeOf(path) === homeOf(node.key)
  );
}

function renamed({ node, prevNode }: StoreEvent, key: string): Pick<StoreEvent, "node" | "prevNode"> {
  return { node: copyExtern(node, { key }), prevNode: prevNode && copyExtern(prevNode, { key }) };
}

/** The last result of `writesOutside` for each reader, so that a group is scanned only once. */
const scannedGroups = new WeakMap<HistoryScope, { readonly through: number; readonly result: boolean }>();

/** Reports whether an event's group wrote a key outside the scope, apart from marks, moves and emptied parents. */
function writesOutside(log: ChangeLog, event: StoreEvent, scope: HistoryScope): boolean {
  const known = scannedGroups.get(scope);
  if (known?.through === event.groupThrough) return known.result;
  let result = false;
  for (const other of log.from(event.groupFrom)) {
    const { node, prevNode, groupThrough } = other;
    if (groupThrough > event.groupThrough || (result && !isMove(other))) break;
    const isParent = isBelow(scope.path, node.key) || scope.filter?.leadsInto(node.key) === true;
    const isEmptied = prevNode?.dir === true && prevNode.version === 0 && isParent;
    const isWithin =
      (node.key === scope.path || isBelow(node.key, scope.path)) &&
      scope.filter?.includes(node.key) !== false;
    result = !isWithin && !isEmptied && !isMove(other) && !isMarkKey(node.key);
  }
  scannedGroups.set(scope, { through: event.groupThrough, result });
  return result;
}

/** Reports whether a directory has keys of the scope. */
function overlaps(directory: string, { path, recursive, includesHidden, filter }: HistoryScope): boolean {
  if (filter?.leadsInto(directory) === false) return false;
  if (directory === path || isBelow(path, directory)) return true;
  return recursive && isBelow(directory, path) && (includesHidden || !directory.includes("/_", path.length));
}

function* removalRecords(
  change: HistoryRecord & { readonly type: "change" },
  directory: NodeView,
  { path, recursive, includesHidden, filter }: HistoryScope,
): Generator<HistoryRecord, void, void> {
  const { index, through, node } = change;
  const isAncestor = node.key.length < path.length;
  let top: NodeView | undefined = directory;
  if (isAncestor)
    for (const name of path.slice(node.key.length + 1).split("/"))
      if (top?.children !== null || name !== VALUE_NAME || change.prevNode?.version === undefined)
        top = top?.children?.get(name);
  if (top === undefined) return;
  yield change;
  const topPath = isAncestor ? path : node.key;
  if (isAncestor && filter?.includes(path) !== false) yield { type: "removed", node: externOf(top, path) };
  const open =
    recursive && top.children !== null ? [{ path: topPath, children: top.children.entries() }] : [];
  for (let parent = open.at(-1); parent !== undefined; parent = open.at(-1)) {
    const next = parent.children.next();
    if (next.done === true) {
      open.pop();
      continue;
    }
    const [name, child] = next.value;
    const removed = externOf(child, `${parent.path}/${name}`);
    if (child.children !== null && filter?.leadsInto(removed.key) !== false)
      open.push({ path: removed.key, children: child.children.entries() });
    if (filter?.includes(removed.key) === false) continue;
    if (includesHidden || !removed.key.includes("/_", path.length)) yield { type: "removed", node: removed };
    else if (!removed.dir && !expires(removed) && `/${name}` !== VERSION_KEY)
      yield { type: "hidden", index, through };
  }
}

function externOf(node: NodeView, key: string): NodeExtern {
  const { expiration, modifiedIndex, createdIndex, lease } = node;
  const dir = node.children !== null;
  const value = dir ? null : storedValueOf(node);
  const extern = { key, value, dir, expiration, ttl: 0, nodes: null, modifiedIndex, createdIndex };
  return asExtern(lease === undefined ? extern : { ...extern, lease });
}

function expires(node: NodeExtern | null): boolean {
  return node !== null && (node.expiration !== null || node.lease !== undefined);
}

function isBelow(path: string, directory: string): boolean {
  return path[directory.length] === "/" && path.startsWith(directory);
}
