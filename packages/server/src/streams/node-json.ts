// Serializes store nodes as the JSON of the /kv/ API. Hot path: runs for each streamed node.

import { textToBytes, type NodeExtern } from "@kv/store";
import { formatTimestamp, textOrRawOf } from "@kv/store/internal";
import { KEYS_NAMESPACE } from "../entries/v2/request.ts";

/** For short text, a scan for anything but unescaped ASCII costs less than a call of `JSON.stringify`. */
const SHORT_UNITS = 128;
const NOT_PLAIN = /[^ !#-[\]-~]/;

/** Serializes a node on one line, without its children. The fields are those of v2, in the same order. */
export function nodeJson(node: NodeExtern): string {
  let json = `{${textJson("key", clientKey(node.key))}`;
  const value = textOrRawOf(node);
  if (typeof value === "string") json += `,${textJson("value", value)}`;
  else if (value !== null)
    json += `,"valueBase64":"${Buffer.from(value.content, "latin1").toString("base64")}"`;
  return json + nodeJsonEnd(node);
}

/** Returns the part of `nodeJson(node)` that follows the key and the value. */
export function nodeJsonEnd(node: NodeExtern): string {
  let json = node.dir ? `,"dir":true` : "";
  if (node.expiration !== null) json += `,"expiration":"${formatTimestamp(node.expiration)}"`;
  if (node.ttl !== 0) json += `,"ttl":${node.ttl}`;
  if (node.lease !== undefined) json += `,"lease":"${node.lease}"`;
  return `${json},"modifiedIndex":${node.modifiedIndex},"createdIndex":${node.createdIndex}}`;
}

/** Serializes a key or a value as a JSON field, in base64 if it is not valid UTF-8. */
export function textJson(name: "key" | "value", value: string): string {
  if (value.length < SHORT_UNITS && !NOT_PLAIN.test(value)) return `"${name}":"${value}"`;
  return value.isWellFormed() ? `"${name}":${JSON.stringify(value)}` : `"${name}Base64":"${toBase64(value)}"`;
}

/** Returns the first units of a node's text, without converting all of a raw value. */
export function valueStart(node: NodeExtern, units: number): string | null {
  const value = textOrRawOf(node);
  const [start] = value === null || typeof value === "string" ? [value] : value.textSlices(3 * units);
  return start?.slice(0, units) ?? null;
}

/** Encodes a byte string as base64. */
function toBase64(value: string): string {
  return Buffer.from(textToBytes(value)).toString("base64");
}

/** Returns the key of a store path in the keys namespace. */
export function clientKey(path: string): string {
  return path.slice(KEYS_NAMESPACE.length) || "/";
}

/**
 * Returns the key for a path from `keysOf`. Such a path is a rope of the tree's names, and reading it directly would
 * leave a flat copy in it for as long as the list lives.
 */
export function leasedKey(path: string): string {
  return clientKey(` ${path}`.slice(1));
}
