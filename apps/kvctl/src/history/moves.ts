// Follows keys across moves. At feature level 3, a v3 key whose path is a directory is stored in that directory's
// `~value` file, and it is the same key at either path.

import type { Node } from "@kv/client";
import { homeOf, valuePathIn } from "@kv/store/internal";
import type { Change } from "../apply/plan.ts";
import { isWithin, parentsOf } from "../tree/key-path.ts";
import { fileOf } from "./net-changes.ts";
import type { NetChange } from "./net-changes.ts";
import { inExportOrder } from "./past.ts";

type Live = ReadonlyMap<string, Node>;
type Values = ReadonlyMap<string, string | null>;

/** Returns the path that names the key of a file within `root`. The root itself may be a `~value`. */
export function homeWithin(path: string, root: string): string {
  const home = homeOf(path);
  return isWithin(home, root) ? home : root;
}

/** Joins the changes of each key that involve a `~value` file into one change at the key's own path. */
export function joinMoves(changes: Map<string, NetChange>, root: string): void {
  for (const [path, { before, after }] of changes) {
    const home = homeWithin(path, root);
    if (home === path || (fileOf(before) ?? fileOf(after)) === null) continue;
    const other = changes.get(home);
    changes.delete(path);
    const change = {
      before: fileOf(before) ?? fileOf(other?.before),
      after: fileOf(after) ?? fileOf(other?.after),
    };
    changes.set(home, change);
  }
}

/** What `planWithMoves` needs to know. Keys are relative to `directory`. */
export interface MoveOptions {
  readonly directory: string;
  /** Selects the live nodes that stay although `values` lacks them. */
  readonly keeps: (node: Node) => boolean;
  /** The absolute paths that were files. Each replaces its directory again if only `~value` remains in it. */
  readonly files: ReadonlySet<string>;
}

/**
 * Calls `plan` with each key at the same path on both sides, so that no key is deleted and created again, and adds the
 * moves. A move down is part of the transaction that writes the values. A move up follows it.
 */
export function planWithMoves(
  current: Live,
  values: Values,
  options: MoveOptions,
  plan: (live: Live, values: Values) => Change[],
): Change[] {
  const { keeps } = options;
  const directories = new Set<string>();
  const homes = new Set<string>();
  for (const [key, value] of values) {
    for (const parent of parentsOf(key)) directories.add(parent);
    if (value === null) directories.add(key);
    else homes.add(homeOf(key));
  }

  const live = new Map(current);
  const wanted = new Map<string, string | null>();
  const moved = new Map<string, Node>();
  for (const [key, node] of current) {
    // The client that refreshes a TTL uses the v2 API, and would lose its key.
    if (node.dir || !directories.has(key) || node.expiration !== null) continue;
    if (!homes.has(homeOf(key)) && !keeps(node)) continue;
    let path = key;
    for (; directories.has(path); path = valuePathIn(path)) {
      live.set(path, plainNode(node.key, null));
      wanted.set(path, null);
    }
    live.set(path, node);
    moved.set(path, node);
  }

  const occupied = new Set(directories);
  for (const [key, node] of live)
    for (const parent of parentsOf(key))
      if (keeps(node) || (!node.dir && homeOf(key) === homeOf(parent))) occupied.add(parent);
  for (const [key, value] of values) {
    let path = key;
    if (value !== null) for (; occupied.has(path); path = valuePathIn(path)) wanted.set(path, null);
    wanted.set(path, value);
  }

  const changes = plan(live, inExportOrder(wanted));
  const written = new Map(changes.map(({ key, after }) => [key, after]));
  const down = Array.from(moved, ([key, before]): Change => {
    const after = written.get(key) ?? { key, value: before.value, ttl: null, lease: before.lease };
    return { key, before, after, isReplaced: true, move: "down" };
  });
  const remaining = new Map(Array.from(live, ([key, { dir, value }]) => [key, dir ? null : value]));
  for (const [key, after] of written)
    if (after === null) remaining.delete(key);
    else remaining.set(key, after.value);
  return [...down, ...changes.filter(({ key }) => !moved.has(key)), ...movesUp(remaining, options)];
}

function movesUp(remaining: Values, { directory, files }: MoveOptions): Change[] {
  const shared = new Set<string>();
  for (const key of remaining.keys())
    for (const parent of parentsOf(key)) if (homeOf(parent) !== homeOf(key)) shared.add(parent);
  return [...remaining].flatMap(([from, value]): Change[] => {
    const key = parentsOf(from).find((parent) => files.has(directory + parent) && !shared.has(parent));
    if (key === undefined || value === null) return [];
    return [
      { key, before: plainNode(directory + from, value), after: { key, value, ttl: null }, move: "up" },
    ];
  });
}

/** Stands for a node that an earlier write of the plan creates or changes. */
function plainNode(key: string, value: string | null): Node {
  const unknown = { ttl: null, expiration: null, nodes: null, createdIndex: 0, modifiedIndex: 0 };
  return { key, value, dir: value === null, ...unknown };
}
