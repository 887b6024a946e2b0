// Computes the writes and deletes that turn one tree into another.

import type { UnixNanos, WalkedNode } from "@kv/store";

/** A file or directory without its indexes. The path is a store path, so client keys are under `/1`. */
export interface MigrationNode extends Pick<WalkedNode, "path" | "value" | "expiration"> {
  /**
   * Whether this is an implicit directory, which exists only while it has contents. v3 clients create these.
   */
  readonly isImplied?: boolean;
}

/** Nodes by path. A directory precedes its contents. */
export type NodeMap = ReadonlyMap<string, MigrationNode>;

/** The changes between two trees. Apply `gone` before `changed`. */
export interface Difference {
  /** Nodes to delete, because they are unwanted or have the wrong type. */
  readonly gone: readonly MigrationNode[];
  /** Nodes to write, because they are missing or differ in value or expiration. */
  readonly changed: readonly MigrationNode[];
}

/** The two sides differ in precision: v2 servers report whole seconds, and lease IDs encode milliseconds. */
const EXPIRATION_TOLERANCE_NANOS = 2_000_000_000n;

/**
 * Returns the changes that turn `found` into `wanted`. Nodes that have expired at `now` count as absent.
 *
 * Users and roles are nodes under `/2`. If `wanted` has only keys, omit `/2` from `found`. Otherwise the
 * users are deleted, which disables authentication.
 */
export function differenceOf(wanted: NodeMap, found: NodeMap, now: UnixNanos): Difference {
  const gone: MigrationNode[] = [];
  const changed: MigrationNode[] = [];
  for (const node of found.values()) {
    if (isExpired(node, now) || node.isImplied === true) continue;
    const other = wanted.get(node.path);
    const isWanted = other !== undefined && (other.value === null) === (node.value === null);
    // If the wanted node has expired, delete the copy unless it is about to expire too.
    if (!isWanted || (isExpired(other, now) && !hasSameExpiration(node, other))) gone.push(node);
  }
  for (const node of wanted.values()) {
    if (isExpired(node, now)) continue;
    const other = found.get(node.path);
    const isThere = other !== undefined && other.isImplied !== true;
    if (!isThere || other.value !== node.value || !hasSameExpiration(other, node)) changed.push(node);
  }
  return { gone, changed };
}

function isExpired({ expiration }: MigrationNode, now: UnixNanos): boolean {
  return expiration !== null && expiration <= now;
}

function hasSameExpiration(
  { expiration: one }: MigrationNode,
  { expiration: other }: MigrationNode,
): boolean {
  if (one === null || other === null) return one === other;
  const delta = one - other;
  return -EXPIRATION_TOLERANCE_NANOS < delta && delta < EXPIRATION_TOLERANCE_NANOS;
}
