// The export format: a subtree as a list of entries, one JSON object per line. Keys are relative to the
// subtree's root, so that an import can relocate them.

import { bytesToText, textToBytes } from "@kv/store";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import type { JsonPath } from "./json-scanner.ts";

const FILE_FORMATS = ["yaml", "json", "env", "jsonl"] as const;

/** A format of `export` and `apply`. `jsonl` is the export format. */
export type FileFormat = (typeof FILE_FORMATS)[number];

/** Validates the value of --format. */
export function fileFormatOf(name: string | undefined): FileFormat | undefined {
  const format = FILE_FORMATS.find((known) => known === name);
  if (format !== name) throw argumentError(`--format must be one of ${FILE_FORMATS.join(", ")}`);
  return format;
}

/** A key or directory. A directory precedes its contents. Non-UTF-8 bytes are lone surrogates, as in the client. */
export interface Entry {
  /** The path relative to the subtree's root: "" for the root itself, otherwise with a leading slash. */
  readonly key: string;
  /** Null for a directory. */
  readonly value: string | null;
  /** The remaining TTL in seconds, or null. */
  readonly ttl: number | null;
}

export interface NodeSource {
  /** Returns the line, counted from 1, of the value at `path` within the node. May be slow. */
  readonly lineOf: (path: JsonPath) => number;
  readonly onUnknownField?: (name: string, lineOf: () => number) => void;
}

/** The fields of an exported line and of a node in a server response. */
export const NODE_FIELDS: ReadonlySet<string> = new Set([
  "key",
  "value",
  "valueBase64",
  "dir",
  "ttl",
  "expiration",
  "nodes",
  "createdIndex",
  "modifiedIndex",
]);

/** Formats an entry as one JSON line with `key`, then `value`, `valueBase64` or `dir`, then `ttl` if set. */
export function formatEntry({ key, value, ttl }: Entry): string {
  return JSON.stringify({ key, ...contentField(value), ...(ttl === null ? {} : { ttl }) });
}

/** Returns the JSON field for a value, or for a directory if it is null. */
export function contentField(value: string | null): object {
  if (value === null) return { dir: true };
  return value.isWellFormed()
    ? { value }
    : { valueBase64: Buffer.from(textToBytes(value)).toString("base64") };
}

/**
 * Yields the entry for an exported object or a server response node, followed by those of its `nodes`.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function* parseNode(
  parsed: unknown,
  source: NodeSource,
  path: JsonPath = [],
): Generator<Entry, void, void> {
  const fail = (problem: string): KvctlError => lineError(source.lineOf(path), problem);
  if (typeof parsed !== "object" || parsed === null) throw fail("not a JSON object");
  for (const name of Object.keys(parsed)) {
    if (!NODE_FIELDS.has(name)) source.onUnknownField?.(name, () => source.lineOf([...path, name]));
  }
  const fields: Readonly<Record<string, unknown>> = { ...parsed };
  const { key: given, dir, ttl, expiration, nodes } = fields;
  const children = nodes ?? [];
  if (!Array.isArray(children)) throw fail('"nodes" must be an array');
  // The root node in a server response has no key.
  const key = given ?? (dir === true && Array.isArray(nodes) ? "" : null);
  if (typeof key !== "string" || !/^(?:\/.*)?$/s.test(key))
    throw fail('"key" must be empty or begin with a slash');
  // The server would resolve these segments, which could escape the subtree.
  if (/\/\.\.?(?:\/|$)/.test(key)) throw fail('"key" must not contain . or .. segments');
  yield { key, value: contentOf(valueOf(fields, fail), dir, fail), ttl: ttlOf(ttl, expiration, fail) };
  for (const [i, child] of children.entries()) yield* parseNode(child, source, [...path, "nodes", i]);
}

function valueOf(
  { value, valueBase64 }: Readonly<Record<string, unknown>>,
  fail: (problem: string) => KvctlError,
): unknown {
  if (valueBase64 === undefined || valueBase64 === null) return value;
  if (value !== undefined && value !== null) throw fail('"value" and "valueBase64" cannot be combined');
  // Buffer.from skips invalid characters, so compare the result with the input.
  const bytes = Buffer.from(typeof valueBase64 === "string" ? valueBase64 : "", "base64");
  if (bytes.toString("base64") !== valueBase64) throw fail('"valueBase64" must be standard, padded base64');
  return bytesToText(bytes);
}

/** Returns the value, or null for a directory. Some tools write directories with an empty value. */
function contentOf(value: unknown, dir: unknown, fail: (problem: string) => KvctlError): string | null {
  if (dir === true && (value === undefined || value === null || value === "")) return null;
  if ((dir === undefined || dir === null || dir === false) && typeof value === "string") return value;
  throw fail('either "value" must be a string or "dir" must be true');
}

/** Returns the TTL. As in an export, an expired key gets one second. */
function ttlOf(ttl: unknown, expiration: unknown, fail: (problem: string) => KvctlError): number | null {
  if (ttl === undefined || ttl === null) return typeof expiration === "string" ? 1 : null;
  if (typeof ttl === "number" && Number.isInteger(ttl) && ttl !== 0) return Math.max(1, ttl);
  throw fail('"ttl" must be a positive integer');
}

/** Creates an input error for a line number, counted from 1. */
export function lineError(lineNumber: number, problem: string): KvctlError {
  return new KvctlError("E_ARGUMENT", `Error:  line ${lineNumber}: ${problem}`);
}
