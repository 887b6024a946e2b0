// Serializes key events byte for byte as etcd does: fields in a fixed order, with empty, zero and false
// values omitted. Hot path.

import type { NodeFields, NodeExtern, StoreEvent } from "@kv/store";
import { formatTimestamp, quoteJson } from "@kv/store/internal";
import { KEYS_NAMESPACE } from "../../../entries/v2/request.ts";

type File = NodeExtern & { readonly value: string };

/** Serializes an event with its nodes and a trailing newline. */
export function keyEventJson(event: StoreEvent): string {
  if (
    event.prevNode?.key === event.node.key &&
    isPermanentFile(event.node) &&
    isPermanentFile(event.prevNode)
  )
    return overwriteJson(event.action, event.node, event.prevNode);
  const prevNode = event.prevNode === null ? "" : `,"prevNode":${nodeJson(event.prevNode)}`;
  return `{"action":"${event.action}","node":${nodeJson(event.node)}${prevNode}}\n`;
}

/** Serializes the most common write. A join allocates 30% less than the concatenations of `nodeJson`. */
function overwriteJson(action: string, node: File, prevNode: File): string {
  const key = quoteJson(node.key.slice(KEYS_NAMESPACE.length));
  // prettier-ignore
  return [
    '{"action":"', action, '","node":{"key":', key, ',"value":', quoteJson(node.value),
    ',"modifiedIndex":', node.modifiedIndex, ',"createdIndex":', node.createdIndex,
    '},"prevNode":{"key":', key, ',"value":', quoteJson(prevNode.value),
    ',"modifiedIndex":', prevNode.modifiedIndex, ',"createdIndex":', prevNode.createdIndex, "}}\n",
  ].join("");
}

/** Whether the node's JSON consists of its key, its value and both indexes. */
function isPermanentFile(node: NodeExtern): node is File {
  const isFile = node.value !== null && !node.dir && node.nodes === null && !isRoot(node.key);
  return (
    isFile &&
    node.expiration === null &&
    node.ttl === 0 &&
    node.modifiedIndex !== 0 &&
    node.createdIndex !== 0
  );
}

/** Serializes a get of a key without a TTL. `key` is the path that clients see. */
export function readFileJson(key: string, { value, modifiedIndex, createdIndex }: NodeFields): string {
  const indexes = `"modifiedIndex":${modifiedIndex},"createdIndex":${createdIndex}`;
  return `{"action":"get","node":{"key":${quoteJson(key)},"value":${quoteJson(value)},${indexes}}}\n`;
}

/** Serializes an event without its nodes, for `noValueOnSuccess`. */
export function keyEventJsonWithoutNodes(event: StoreEvent): string {
  return `{"action":"${event.action}"}\n`;
}

/**
 * Serializes an event as chunks, inserting the already quoted values without copying. A value whose argument
 * is null is quoted here.
 */
export function keyEventChunks(
  event: StoreEvent,
  quotedValue: readonly (string | Uint8Array)[] | null,
  quotedPrevValue: readonly (string | Uint8Array)[] | null,
): readonly (string | Uint8Array)[] {
  const chunks: (string | Uint8Array)[] = [];
  let text = nodeChunks(chunks, `{"action":"${event.action}","node":`, event.node, quotedValue);
  if (event.prevNode !== null)
    text = nodeChunks(chunks, `${text},"prevNode":`, event.prevNode, quotedPrevValue);
  chunks.push(`${text}}\n`);
  return chunks;
}

/** Appends the chunks up to and including the quoted value, and returns the remaining text. */
function nodeChunks(
  chunks: (string | Uint8Array)[],
  before: string,
  node: NodeExtern,
  quoted: readonly (string | Uint8Array)[] | null,
): string {
  if (quoted === null) return before + nodeJson(node);
  chunks.push(`${before}${keyJson(node)},"value":`, ...quoted); // few enough to spread: each is large
  return nodeRest(node);
}

function nodeJson(node: NodeExtern): string {
  const value = node.value === null ? "" : `,"value":${quoteJson(node.value)}`;
  return keyJson(node) + value + nodeRest(node);
}

/** Clients see the root with an empty key, which is omitted. The root is always a directory. */
function keyJson({ key }: NodeExtern): string {
  return isRoot(key) ? '{"dir":true' : `{"key":${quoteJson(key.slice(KEYS_NAMESPACE.length))}`;
}

/** Serializes the fields after the value. */
function nodeRest(node: NodeExtern): string {
  let json = node.dir && !isRoot(node.key) ? ',"dir":true' : "";
  if (node.expiration !== null) json += `,"expiration":"${formatTimestamp(node.expiration)}"`;
  if (node.ttl !== 0) json += `,"ttl":${node.ttl}`;
  if (node.nodes !== null) json += `,"nodes":${nodesJson(node.nodes)}`;
  if (node.modifiedIndex !== 0) json += `,"modifiedIndex":${node.modifiedIndex}`;
  if (node.createdIndex !== 0) json += `,"createdIndex":${node.createdIndex}`;
  return `${json}}`;
}

function isRoot(key: string): boolean {
  return key.length === KEYS_NAMESPACE.length;
}

function nodesJson(nodes: readonly NodeExtern[]): string {
  return `[${nodes.map(nodeJson).join(",")}]`;
}
