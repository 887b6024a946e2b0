// Predicts by how many bytes a request would grow a subtree of the local store. Hot path.

import { cleanPath, DIRECTORY_BYTES, FILE_BYTES, stringBytes, type Store } from "@kv/store";
import { isV2Request, type Proposal } from "../entries/kinds.ts";

/** Stands for the name of an in-order key. No key has index 0. */
const IN_ORDER_SUFFIX = `/${"0".repeat(20)}`;

/** Two bytes, doubled for the page space that a long name can leave unusable. */
const PATH_UNIT_MAX_BYTES = 4;

/** A write to a clean store path. `update` needs an existing key, and `append` always creates one. */
export interface Change {
  readonly op: "set" | "update" | "append" | "delete";
  readonly path: string;
  /** Null for a directory. */
  readonly value: string | null;
}

/** Returns the changes of a PUT, POST or transaction. A refresh has none. */
export function changesOf(request: Proposal): readonly Change[] {
  if (!isV2Request(request)) return request.writes.map(({ op, path, value }) => change(op, path, value));
  const { path, val, prevExist } = request;
  const value = request.dir ? null : val;
  if (request.method === "POST") return [change("append", path, value)];
  if (prevExist === false) return [change("set", path, value)];
  if (request.refresh === true) return [];
  const isUpdate = prevExist === true || request.prevIndex !== 0 || request.prevValue !== "";
  return [isUpdate ? change("update", path, val) : change("set", path, value)];
}

/** Returns the net growth of the subtree at `root` if all changes succeed. It stops counting above `ceilingBytes`. */
export function subtreeGrowth(
  usage: Store["usage"],
  root: string,
  changes: readonly Change[],
  ceilingBytes: number,
): number {
  const deleted: string[] = [];
  let created: Set<string> | undefined;
  let growthBytes = 0;
  for (const { op, path, value } of changes) {
    if (op === "delete") {
      const target = isWithin(root, path) ? root : path;
      if (!isWithin(target, root)) continue;
      growthBytes -= surviving(usage, deleted, target)?.sizeBytes ?? 0;
      deleted.push(target);
      continue;
    }
    if (!isWithin(path, root)) continue;
    const existing = op === "append" ? null : surviving(usage, deleted, path);
    if (existing !== null) growthBytes += overwriteGrowth(existing.value, value);
    if (existing !== null || op === "update") continue;
    growthBytes += newNodeBytes(path, value);
    for (let parent = parentOf(path); parent.length >= root.length; parent = parentOf(parent)) {
      if (growthBytes > ceilingBytes) return growthBytes;
      if (created?.has(parent) === true || surviving(usage, deleted, parent) !== null) break;
      (created ??= new Set()).add(parent);
      growthBytes += newNodeBytes(parent, null);
    }
  }
  return growthBytes;
}

/** Returns an upper bound of `subtreeGrowth` without reading the store, by assuming that no node exists. */
export function growthBound(root: string, changes: readonly Change[]): number {
  let sizeBytes = 0;
  for (const { path, value } of changes) {
    const pathBytes = PATH_UNIT_MAX_BYTES * path.length;
    sizeBytes += pathBytes + contentBytes(value);
    for (let at = root.length; at < path.length; at++)
      if (path[at] === "/") sizeBytes += pathBytes + DIRECTORY_BYTES;
  }
  return sizeBytes;
}

function change(op: Change["op"], path: string, value: string | null): Change {
  return { op, path: op === "append" ? cleanPath(path) + IN_ORDER_SUFFIX : cleanPath(path), value };
}

function surviving(usage: Store["usage"], deleted: readonly string[], path: string) {
  for (const gone of deleted) if (isWithin(path, gone)) return null;
  return usage.at(path);
}

function overwriteGrowth(previous: string | null, value: string | null): number {
  if (previous === null) return 0; // only a directory's TTL can change
  const growthBytes = contentBytes(value) - contentBytes(previous);
  if (growthBytes <= 0 || value === null) return growthBytes;
  // A shorter value can cost more, because short strings count two bytes per character. It must still pass.
  return Buffer.byteLength(value) <= Buffer.byteLength(previous) ? 0 : growthBytes;
}

/** Equals the cost that the store assigns to the node. */
function newNodeBytes(path: string, value: string | null): number {
  const slash = path.lastIndexOf("/");
  return slash + stringBytes(path.slice(slash + 1)) + contentBytes(value);
}

function contentBytes(value: string | null): number {
  return value === null ? DIRECTORY_BYTES : FILE_BYTES + stringBytes(value);
}

function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

function isWithin(path: string, root: string): boolean {
  return path.startsWith(root) && (path.length === root.length || path[root.length] === "/");
}
