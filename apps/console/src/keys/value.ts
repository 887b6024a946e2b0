// Decodes stored values as editable text or as binary.

import type { EventNode } from "../live/messages.ts";
import { request, readBytes } from "../session/api.ts";
import { isJson } from "./json.ts";
import { encodeKey } from "./path.ts";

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
}

type Content = Pick<StoredValue, "text" | "bytes">;

/** The server's replacement for invalid UTF-8. */
const UNPRINTABLE = "\ufffd";
/** Control characters, which a textarea would not preserve. */
const CONTROLS = /[^\P{Cc}\t\n\r]/u;

/** Decodes a node's value. Fetches the raw bytes if the JSON response may have replaced some. */
export async function valueOf(node: EventNode, signal: AbortSignal): Promise<StoredValue> {
  const printed = node.value ?? "";
  if (!printed.includes(UNPRINTABLE)) return textValue(node, printed);
  const response = await request(`/ui/api/value${encodeKey(node.key ?? "")}`, { signal });
  const bytes = await readBytes(response, signal);
  try {
    return textValue(node, new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes));
  } catch {
    return { ...textValue(node, ""), bytes, sizeBytes: bytes.length };
  }
}

function textValue(node: EventNode, text: string): StoredValue {
  const bytes = CONTROLS.test(text) || hasMixedLineEnds(text) ? new TextEncoder().encode(text) : null;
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

/** Returns the remaining TTL rounded up, like the server, or null without a TTL. */
export function ttlOf({ expiresAtMs }: Pick<StoredValue, "expiresAtMs">): number | null {
  return expiresAtMs === null ? null : Math.max(1, Math.ceil((expiresAtMs - performance.now()) / 1_000));
}
