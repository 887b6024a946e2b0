// What has to be written and removed so that one tree becomes like another one.

import type { UnixNanos, WalkedNode } from "@kv/store";

/** A file or directory, apart from its indexes. The path is that of the store: clients' keys are below `/1`. */
export interface MovedNode extends Pick<WalkedNode, "path" | "value" | "expiration"> {
  /** A directory that exists only as long as something is in it, as v3 software makes them. */
  readonly isImplied?: boolean;
}

/** Nodes by path. A directory comes before what is in it. */
export type NodeMap = ReadonlyMap<string, MovedNode>;

/** Steps from one tree to another one: first what goes, then what comes. */
export interface Difference {
  /** Nodes that are not wanted, or of which the other kind is. */
  readonly gone: readonly MovedNode[];
  /** Nodes that are missing or have another value or end. */
  readonly changed: readonly MovedNode[];
}

/** Both sides know ends in their own precision: servers print whole seconds, leases count milliseconds. */
const SAME_END_NANOS = 2_000_000_000n;

/**
 * What turns `found` into `wanted`. What has expired at `now` is in neither.
 *
 * Users and roles are nodes, too, below `/2`: where `wanted` has only keys, leave them out of `found`, or they go, and with them
 * authentication.
 */
export function differenceOf(wanted: NodeMap, found: NodeMap, now: UnixNanos): Difference {
  const gone: MovedNode[] = [];
  const changed: MovedNode[] = [];
  for (const node of found.values()) {
    if (isOver(node, now) || node.isImplied === true) continue;
    const other = wanted.get(node.path);
    const isWanted = other !== undefined && (other.value === null) === (node.value === null);
    // One that has ended is wanted no more. It is not left to end by itself unless it does so at the same time.
    if (!isWanted || (isOver(other, now) && !endsWith(node, other))) gone.push(node);
  }
  for (const node of wanted.values()) {
    if (isOver(node, now)) continue;
    const other = found.get(node.path);
    const isThere = other !== undefined && other.isImplied !== true;
    if (!isThere || other.value !== node.value || !endsWith(other, node)) changed.push(node);
  }
  return { gone, changed };
}

function isOver({ expiration }: MovedNode, now: UnixNanos): boolean {
  return expiration !== null && expiration <= now;
}

function endsWith({ expiration: one }: MovedNode, { expiration: other }: MovedNode): boolean {
  if (one === null || other === null) return one === other;
  const apart = one - other;
  return -SAME_END_NANOS < apart && apart < SAME_END_NANOS;
}
