// Reads stored values and decodes them as editable text or as binary.

import type { EventNode } from "../live/messages.ts";
import { client } from "../session/api.ts";
import { fromClient } from "../session/wire.ts";
import { BINARY } from "../parts/whitespace.ts";
import { isJson } from "./json.ts";

/** A key and its value. */
export interface StoredValue {
  readonly key: string;
  readonly text: string;
  /** The raw bytes if the value is not editable as text, otherwise null. */
  readonly bytes: Uint8Array | null;
  readonly sizeBytes: number;
  readonly isJson: boolean;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
  /** A `performance.now()` timestamp, or null without a TTL. */
  readonly expiresAtMs: number | null;
  readonly lease: string | null;
}

/** When a key expires: after a TTL in seconds, with a lease, or never. */
export type Expiry = number | { readonly lease: string } | null;

/** The keys that existed at a store index. */
export interface ReadResult {
  readonly index: number;
  readonly nodes: readonly EventNode[];
}

type Content = Pick<StoredValue, "text" | "bytes">;

/** Reads up to 128 keys from this member, without waiting for a quorum. */
export async function readNodes(keys: readonly string[], signal: AbortSignal): Promise<ReadResult> {
  const txn = client().txn();
  for (const key of keys) txn.get(key);
  const { index, reads } = await txn.commit({ stale: true, signal });
  return { index, nodes: reads.filter((node) => node !== null).map(fromClient) };
}

/** Decodes a node's value. */
export function valueOf(node: EventNode): StoredValue {
  if (node.valueBase64 === undefined) return textValue(node, node.value ?? "");
  const bytes = Uint8Array.fromBase64(node.valueBase64);
  return { ...textValue(node, ""), bytes, sizeBytes: bytes.length };
}

function textValue(node: EventNode, text: string): StoredValue {
  const bytes = BINARY.test(text) || hasMixedLineEnds(text) ? new TextEncoder().encode(text) : null;
  const secondsLeft = secondsLeftOf(node);
  return {
    key: node.key ?? "",
    text,
    bytes,
    sizeBytes: bytes?.length ?? new Blob([text]).size,
    isJson: bytes === null && isJson(text),
    createdIndex: node.createdIndex,
    modifiedIndex: node.modifiedIndex,
    expiresAtMs: secondsLeft === null ? null : performance.now() + secondsLeft * 1_000,
    lease: node.lease ?? null,
  };
}

/** Returns the remaining TTL, which is 0 or less if overdue, or null without a TTL. */
export function secondsLeftOf({ ttl, expiration }: EventNode): number | null {
  return ttl ?? (expiration === undefined ? null : 0);
}

/** Reports whether two values have the same bytes. */
export function isSameContent(a: Content, b: Content): boolean {
  if (a.bytes === null && b.bytes === null) return a.text === b.text;
  const [one, other] = [bytesOf(a), bytesOf(b)];
  return one.length === other.length && one.every((byte, at) => byte === other[at]);
}

function bytesOf({ text, bytes }: Content): Uint8Array {
  return bytes ?? new TextEncoder().encode(text);
}

/** A textarea normalizes line endings, so it cannot preserve mixed ones. */
function hasMixedLineEnds(text: string): boolean {
  if (!text.includes("\r")) return false;
  return /[^\r]\n|^\n/.test(text) || /\r(?!\n)/.test(text);
}

/** Returns the expiry that a write must carry to keep the value's current one. */
export function expiryOf(value: StoredValue): Expiry {
  return value.lease === null ? ttlOf(value) : { lease: value.lease };
}

/** Returns the remaining TTL rounded up, like the server, or null without a TTL. */
export function ttlOf({ expiresAtMs }: Pick<StoredValue, "expiresAtMs">): number | null {
  return expiresAtMs === null ? null : Math.max(1, Math.ceil((expiresAtMs - performance.now()) / 1_000));
}
