// The file format of `kvctl export` and `kvctl import`: one line of JSON per key.

import { tidyKey } from "../keys/path.ts";
import type { EventNode } from "../live/messages.ts";
import { valueField } from "../session/wire.ts";

/** One exported key. */
export interface Entry {
  /** The path relative to the exported root: "" for the root itself, otherwise with a leading slash. */
  readonly key: string;
  /** Null for a directory. */
  readonly value: string | Uint8Array | null;
  /** The remaining TTL in seconds, or null. */
  readonly ttl: number | null;
}

/** Returns a node's exact value, or null for a directory. */
export function contentOf({ dir, value = "", valueBase64 }: EventNode): Entry["value"] {
  if (dir === true) return null;
  return valueBase64 === undefined ? value : Uint8Array.fromBase64(valueBase64);
}

/** Reports whether a node is a file with this value. */
export function hasContent(node: EventNode, value: string | Uint8Array): boolean {
  return typeof value === "string" ? contentOf(node) === value : node.valueBase64 === value.toBase64();
}

/** Formats an entry as one line. */
export function formatEntry({ key, value, ttl }: Entry): string {
  const content = value === null ? { dir: true } : valueField(value);
  return JSON.stringify({ key, ...content, ...(ttl === null ? {} : { ttl }) });
}

/** An invalid import file. The message includes the line number, if there is one. */
export class EntryError extends Error {
  override readonly name = "EntryError";
}

/**
 * Decodes UTF-8 and strips a byte-order mark, like `kvctl import`.
 *
 * @throws {EntryError} for other encodings, which would import replacement characters.
 */
export function textInFile(bytes: Uint8Array): string {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw new EntryError("The file is not UTF-8. Save it as UTF-8, and import that.");
  }
}

/** Older kvctl versions wrote their password prompt at the start of an export. */
const QUESTION = /^Password: /;

/**
 * Parses an export. If a key repeats, as in concatenated exports, the last line wins.
 *
 * @throws {EntryError} for the first invalid line.
 */
export function parseEntries(text: string): readonly Entry[] {
  const entries = new Map<string, Entry>();
  for (const [at, line] of text
    .replace(QUESTION, "")
    .split(/\r\n?|\n/)
    .entries()) {
    if (line.trim() === "") continue;
    const entry = parseEntry(line);
    if (entry === null) throw new EntryError(`Line ${at + 1} is not a valid export entry.`);
    entries.set(entry.key, entry);
  }
  return [...entries.values()];
}

function parseEntry(line: string): Entry | null {
  try {
    return entryOf(JSON.parse(line));
  } catch {
    return null; // invalid JSON or base64
  }
}

function entryOf(parsed: unknown): Entry | null {
  if (typeof parsed !== "object" || parsed === null) return null;
  const {
    valueBase64,
    key,
    value = typeof valueBase64 === "string" ? Uint8Array.fromBase64(valueBase64) : null,
    dir = false,
    ttl: left = null,
  }: Readonly<Record<string, unknown>> = { ...parsed };
  // Older exports contain negative TTLs for expired keys.
  const ttl = typeof left === "number" && left < 0 ? 1 : left;
  const isKey = typeof key === "string" && /^(?:\/.*)?$/s.test(key) && !/\/\.\.?(?:\/|$)/.test(key);
  const isTtl = ttl === null || (typeof ttl === "number" && Number.isInteger(ttl) && ttl > 0);
  if (!isKey || !isTtl) return null;
  // Scripts that join paths can produce `//`. The server redirects those, and the console does not follow
  // redirects.
  const tidy = tidyKey(key);
  if (dir === true) return { key: tidy, value: null, ttl };
  return typeof value === "string" || value instanceof Uint8Array ? { key: tidy, value, ttl } : null;
}
