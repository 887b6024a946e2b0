// The external representation of a node: an immutable copy for events and responses. Hot path.

import { sortByText } from "@kv/shared/byte-strings";
import { asExtern } from "./binary-extern.ts";
import { createRevisionOf, modRevisionOf, versionOf } from "./key-space/revisions.ts";
import type { StoreNode } from "./node.ts";
import type { GetOptions } from "./options.ts";
import { isHiddenName } from "./path.ts";
import { NANOS_PER_SECOND, type UnixNanos } from "./timestamp.ts";

/** A node as of an event or a read. `key` is the full path, including the namespace (`/1/foo`). */
export interface NodeExtern {
  readonly key: string;
  /** Null for directories and for the `node` of a removal. An empty value is "". */
  readonly value: string | null;
  readonly dir: boolean;
  readonly expiration: UnixNanos | null;
  /** The remaining seconds, rounded up. Negative if overdue. 0 is omitted from responses. */
  readonly ttl: number;
  /** The visible children of an expanded directory. Null if it is empty or not expanded. */
  readonly nodes: readonly NodeExtern[] | null;
  readonly modifiedIndex: number;
  readonly createdIndex: number;
  /** The ID of the file's lease. Absent if it has none. */
  readonly lease?: string | undefined;
  /** The three numbers are in the events of feature level 2, except in the `node` of a removal. @internal */
  readonly createRevision?: number;
  /** @internal */
  readonly modRevision?: number;
  /** For a directory, the number of visible files in it. @internal */
  readonly version?: number;
}

/** The clock used to compute `ttl`. It never affects the tree. */
export type Now = () => UnixNanos;

const INT64_MAX = (1n << 63n) - 1n;

/** Copies a node without its children. */
export function externOf(node: StoreNode, key: string, now: Now): NodeExtern {
  const extern = {
    key,
    value: node.children === null ? node.stored : null,
    dir: node.children !== null,
    expiration: node.expiration,
    ttl: node.expiration === null ? 0 : secondsUntil(node.expiration, now()),
    nodes: null,
    modifiedIndex: node.modifiedIndex,
    createdIndex: node.createdIndex,
  };
  return asExtern(node.lease === undefined ? extern : { ...extern, lease: node.lease });
}

/** Like `externOf`, with the numbers that an event has at feature level 2. */
export function versionedExternOf(node: StoreNode, key: string, now: Now): NodeExtern {
  const { children } = node;
  const extern = {
    key,
    value: children === null ? node.stored : null,
    dir: children !== null,
    expiration: node.expiration,
    ttl: node.expiration === null ? 0 : secondsUntil(node.expiration, now()),
    nodes: null,
    modifiedIndex: node.modifiedIndex,
    createdIndex: node.createdIndex,
    createRevision: children === null ? createRevisionOf(node) : 0,
    modRevision: children === null ? modRevisionOf(node) : 0,
    version: children === null ? versionOf(node) : children.totalKeys,
  };
  return asExtern(node.lease === undefined ? extern : Object.assign(extern, { lease: node.lease }));
}

/** Copies a node with its children, or with all descendants if `recursive`. */
export function expandedExternOf(node: StoreNode, key: string, options: GetOptions, now: Now): NodeExtern {
  if (node.children === null) return externOf(node, key, now);
  const prefix = key === "/" ? "/" : `${key}/`;
  const nodes: NodeExtern[] = [];
  for (const child of node.children.values()) {
    if (options.hidden !== true && isHiddenName(child.name)) continue;
    const childKey = prefix + child.name;
    nodes.push(
      options.recursive ? expandedExternOf(child, childKey, options, now) : externOf(child, childKey, now),
    );
  }
  if (options.sorted) sortByText(nodes, ({ key: path }) => path);
  return {
    key,
    value: null,
    dir: true,
    expiration: node.expiration,
    ttl: node.expiration === null ? 0 : secondsUntil(node.expiration, now()),
    nodes: nodes.length === 0 ? null : nodes,
    modifiedIndex: node.modifiedIndex,
    createdIndex: node.createdIndex,
  };
}

/** Returns the `node` of a delete or expire event at `index`. */
export function removedExternOf(
  node: StoreNode,
  key: string,
  { index, isExpiry }: { readonly index: number; readonly isExpiry: boolean },
): NodeExtern {
  return {
    key,
    value: null,
    // etcd 2.3.8 omits `dir` from expire events.
    dir: node.isDirectory && !isExpiry,
    expiration: null,
    ttl: 0,
    nodes: null,
    modifiedIndex: index,
    createdIndex: node.createdIndex,
  };
}

/**
 * Returns the seconds from `now` to `expiration`, rounded up. The difference is clamped to int64 nanoseconds.
 */
export function secondsUntil(expiration: UnixNanos, now: UnixNanos): number {
  let left = expiration - now;
  if (left > INT64_MAX) left = INT64_MAX;
  if (left < -INT64_MAX) left = -INT64_MAX;
  const seconds = Number(left / NANOS_PER_SECOND);
  return left % NANOS_PER_SECOND > 0n ? seconds + 1 : seconds;
}
