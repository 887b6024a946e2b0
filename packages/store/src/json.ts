// Serializes events and counters for snapshots. Field order and escaping match etcd's, so etcd can load the
// result.

import { storedValueOf } from "./binary-extern.ts";
import type { StoredValue } from "./binary-value.ts";
import type { StoreEvent } from "./event.ts";
import type { NodeExtern } from "./node-extern.ts";
import { quoteStored } from "./quote-json.ts";
import { STAT_NAMES, type StoreStats } from "./stats.ts";
import { formatTimestamp } from "./timestamp.ts";

/** JSON text, or a key or value that the caller has to quote. These stay separate because they can be megabytes long. */
export type JsonPart = string | { readonly value: StoredValue };

/** Returns an event with full store paths, in the form that it has in the history of a snapshot. */
export function eventToJsonParts(event: StoreEvent): readonly JsonPart[] {
  const { action, node, prevNode, refresh, groupFrom, groupThrough } = event;
  const parts = [`{"action":"${action}","node":`, ...nodeToJsonParts(node)];
  if (prevNode !== null) parts.push(',"prevNode":', ...nodeToJsonParts(prevNode));
  if (groupFrom < groupThrough) parts.push(`,"groupFrom":${groupFrom},"groupThrough":${groupThrough}`);
  parts.push(refresh ? ',"refresh":true}' : "}");
  return parts;
}

/** Serializes the counters in etcd's order. */
export function statsToJson(stats: StoreStats): string {
  return `{${STAT_NAMES.map((name) => `"${name}":${stats[name]}`).join(",")}}`;
}

/** Returns a node in the form that it has in an event. */
function nodeToJsonParts(node: NodeExtern): readonly JsonPart[] {
  let out = node.dir ? ',"dir":true' : "";
  if (node.expiration !== null) out += `,"expiration":"${formatTimestamp(node.expiration)}"`;
  if (node.ttl !== 0) out += `,"ttl":${node.ttl}`;
  if (node.lease !== undefined) out += `,"lease":${quoteStored(node.lease)}`;
  if (node.modifiedIndex !== 0) out += `,"modifiedIndex":${node.modifiedIndex}`;
  if (node.createdIndex !== 0) out += `,"createdIndex":${node.createdIndex}`;
  if (node.version !== undefined)
    out += `,"revisions":[${node.createRevision},${node.modRevision},${node.version}]`;
  const key = ['{"key":', { value: node.key }];
  const value = storedValueOf(node);
  return value === null ? [...key, `${out}}`] : [...key, ',"value":', { value }, `${out}}`];
}
