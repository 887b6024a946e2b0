// Predicts by how many bytes a request would grow a subtree of the local store.

import type { Store } from "@kv/store";
import {
  BinaryValue,
  DIRECTORY_BYTES,
  peekText,
  RawValue,
  storedValueOf,
  stringBytes,
  type StoredValue,
} from "@kv/store/internal";
import type { Change } from "../entries/changes.ts";
import { contentBytes, escapeBound, escapeBytes } from "../entries/write-cost.ts";

/**
 * The most memory per UTF-16 unit of a path: two bytes, doubled because a long string can leave half of a V8 heap page
 * unused.
 */
const PATH_UNIT_MAX_BYTES = 4;

const SLASH = 0x2f;

/** A node that a range delete removes, with its cost without its children. */
export interface FreedNode {
  readonly path: string;
  readonly sizeBytes: number;
  readonly isDirectory: boolean;
}

/** The nodes whose current state lowers a prediction. */
export interface Assumptions {
  /** The nearest existing directories above new nodes. */
  readonly parents: string[];
  readonly overwritten: string[];
  /** The overwritten files that become smaller, and the deleted subtrees, each with the bytes that it frees. */
  readonly shrunk: { readonly path: string; readonly sizeBytes: number }[];
  readonly deleted: { readonly path: string; readonly sizeBytes: number }[];
  freed: readonly FreedNode[];
}

/**
 * Returns the net growth of the subtree at `root` if all changes succeed, and fills `assumptions`. The root of the whole
 * store is "". It stops counting above `ceilingBytes`.
 */
export function subtreeGrowth(
  usage: Store["usage"],
  root: string,
  changes: readonly Change[],
  ceilingBytes: number,
  assumptions?: Assumptions,
): number {
  const deleted: string[] = [];
  let created: Set<string> | undefined;
  let growthBytes = 0;
  for (const { op, path, value: written } of changes) {
    if (op === "delete") {
      const target = isWithin(root, path) ? root : path;
      if (!isWithin(target, root)) continue;
      const sizeBytes = surviving(usage, deleted, target)?.sizeBytes ?? 0;
      if (sizeBytes > 0) assumptions?.deleted.push({ path: target, sizeBytes });
      growthBytes -= sizeBytes;
      deleted.push(target);
      continue;
    }
    if (!isWithin(path, root)) continue;
    const value = written && usage.formOf(written);
    const existing = op === "append" ? null : surviving(usage, deleted, path);
    if (existing !== null) {
      const addedBytes = Math.max(
        overwriteGrowth(storedValueOf(existing), value),
        op === "may-set" ? 0 : -Infinity,
      );
      assumptions?.overwritten.push(path);
      if (addedBytes < 0) assumptions?.shrunk.push({ path, sizeBytes: -addedBytes });
      growthBytes += addedBytes;
    }
    if (existing !== null || op === "update") continue;
    growthBytes += newNodeBytes(path, value);
    for (let parent = parentOf(path); parent.length >= root.length; parent = parentOf(parent)) {
      if (growthBytes > ceilingBytes) return growthBytes;
      if (created?.has(parent) === true) break;
      if (surviving(usage, deleted, parent) !== null) {
        assumptions?.parents.push(parent);
        break;
      }
      (created ??= new Set()).add(parent);
      growthBytes += newNodeBytes(parent, null);
    }
  }
  return growthBytes;
}

/**
 * Returns by how much the changes raise the extra bytes that their values need as escaped JSON, as in a snapshot. The
 * memory budget counts those bytes, but quotas do not.
 */
export function escapeGrowth(usage: Store["usage"], changes: readonly Change[]): number {
  let growthBytes = 0;
  for (const { path, value, escapeBytes: textBytes } of changes) {
    const newBytes = value instanceof BinaryValue ? Math.max(textBytes, escapeBytes(value)) : textBytes;
    if (newBytes > 0) growthBytes += Math.max(0, newBytes - escapeBytes(storedValueOf(usage.at(path)) ?? ""));
  }
  return growthBytes;
}

/** Returns an upper bound of `subtreeGrowth` plus `escapeGrowth`, by assuming that no node exists. */
export function growthBound(changes: readonly Change[]): number {
  let sizeBytes = 0;
  for (const { op, path, value, escapeBytes: extraBytes } of changes) {
    if (op === "delete") continue;
    const pathBytes = PATH_UNIT_MAX_BYTES * path.length;
    sizeBytes += pathBytes + contentBytes(value) + extraBytes;
    if (value instanceof BinaryValue) sizeBytes += escapeBound(value);
    for (let at = 1; at < path.length; at++)
      if (path.charCodeAt(at) === SLASH) sizeBytes += pathBytes + DIRECTORY_BYTES;
  }
  return sizeBytes;
}

function surviving(usage: Store["usage"], deleted: readonly string[], path: string) {
  for (const gone of deleted) if (isWithin(path, gone)) return null;
  return usage.at(path);
}

function overwriteGrowth(previous: StoredValue | null, value: StoredValue | null): number {
  if (previous === null) return 0; // only a directory's TTL can change
  const growthBytes = contentBytes(value) - contentBytes(previous);
  if (growthBytes <= 0 || value === null) return growthBytes;
  // A value that is no longer than the previous one counts as no growth, so that a full quota admits it. Its cost can
  // still be higher, because short strings count two bytes per character.
  return lengthOf(value) <= lengthOf(previous) ? 0 : growthBytes;
}

function lengthOf(value: StoredValue): number {
  return value instanceof RawValue ? value.content.length : Buffer.byteLength(peekText(value));
}

/** Returns the cost that the store assigns to a node, without its children. */
export function newNodeBytes(path: string, value: StoredValue | null): number {
  const slash = path.lastIndexOf("/");
  return slash + stringBytes(path.slice(slash + 1)) + contentBytes(value);
}

export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

/** Reports whether `path` is `root` or lies below it. */
export function isWithin(path: string, root: string): boolean {
  return path.startsWith(root) && (path.length === root.length || path[root.length] === "/");
}
