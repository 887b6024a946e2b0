// The export format: a subtree as a list of entries, one JSON object per line. Keys are relative to the
// subtree's root, so that an import can relocate them.

import { ClientError, EtcdError } from "@kv/client";
import type { Client, Node } from "@kv/client";
import { bytesToText, textToBytes } from "@kv/store";
import { KvctlError, argumentError } from "../errors/kvctl-error.ts";
import type { JsonPath } from "./json-scanner.ts";

/** The character that the v2 API returns in place of non-UTF-8 bytes. */
export const REPLACEMENT_CHARACTER = "\ufffd";

const LISTING_ATTEMPTS = 3;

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

export interface ReadSubtreeOptions {
  readonly quorum: boolean;
  readonly signal: AbortSignal | undefined;
}

export interface ExportOptions extends ReadSubtreeOptions {
  /** Called for each key whose lease has expired or belongs to another user. Its TTL is exported as 1. */
  readonly onUnknownLease?: (key: string) => void;
  /** Called for each relative key whose name or value a server without listings may have altered. */
  readonly onInexact?: (key: string) => void;
}

/**
 * Reads a key and its descendants, sorted by key. Hidden keys are omitted, because servers do not list them.
 *
 * @throws any error of the client
 */
export async function readSubtree(
  client: Client,
  key: string,
  { quorum, signal }: ReadSubtreeOptions,
): Promise<readonly Entry[]> {
  const { node } = await client.keys.get(key, { recursive: true, sorted: true, quorum, signal });
  return [...entriesOf(node, node.key.length)];
}

/**
 * Returns the entries of {@link readSubtree}, from a listing if the server offers them, so that leased keys get
 * a TTL and all bytes are exact. The result is complete or an error: a truncated export
 * would look valid to `import`.
 *
 * @throws any error of the client
 */
export async function exportSubtree(
  client: Client,
  key: string,
  options: ExportOptions,
): Promise<readonly Entry[]> {
  // A listing cannot fail over once it has begun, so it is repeated as a whole.
  for (let attempt = 1; ; attempt++) {
    const entries: Entry[] = [];
    try {
      for await (const entry of listSubtree(client, key, options)) entries.push(entry);
      if (entries.length > 0) return entries;
    } catch (error) {
      if (!(error instanceof EtcdError || error instanceof ClientError)) throw error;
      if (entries.length > 0 && attempt < LISTING_ATTEMPTS) continue;
      if (entries.length > 0) throw error;
    }
    // The v2 read reports any error that is not specific to /kv/, in etcdctl's words.
    const read = await readSubtree(client, key, options);
    for (const entry of read) if (mayBeInexact(entry)) options.onInexact?.(entry.key);
    return read;
  }
}

/** Reports whether the v2 API may have replaced bytes in an entry that it returned. */
export function mayBeInexact({ key, value }: Entry): boolean {
  return key.includes(REPLACEMENT_CHARACTER) || value?.includes(REPLACEMENT_CHARACTER) === true;
}

/** Yields nothing if the server has no listings, or if `key` is missing or an empty directory. */
async function* listSubtree(
  client: Client,
  key: string,
  { quorum, signal, onUnknownLease }: ExportOptions,
): AsyncGenerator<Entry, void, void> {
  if (!(await client.features({ signal })).features.includes("list")) return;
  const options = { stale: !quorum, signal };
  // A listing omits the directory itself, whose TTL is part of the export.
  const [root = null] = await client.keys.getMany([key], options);
  if (root === null) return;
  const leaseTtls = new Map<string, number | null>();
  let isFirst = true;
  for await (const node of client.keys.list(key, { ...options, recursive: true })) {
    if (isFirst && root.dir) yield* entriesOf(root, root.key.length);
    isFirst = false;
    const { lease } = node;
    if (lease !== undefined && !leaseTtls.has(lease))
      leaseTtls.set(lease, await leaseTtl(client, lease, signal));
    if (lease !== undefined && leaseTtls.get(lease) === null) onUnknownLease?.(node.key);
    yield {
      key: node.key.slice(root.key.length),
      value: node.dir ? null : (node.value ?? ""),
      // Without a TTL, an import would make a leased key permanent.
      ttl: lease === undefined ? secondsLeft(node) : (leaseTtls.get(lease) ?? 1),
    };
  }
}

/** Returns a lease's remaining seconds, at least 1, or null if the lease is gone or not the user's. */
async function leaseTtl(client: Client, id: string, signal: AbortSignal | undefined): Promise<number | null> {
  const lease = await client.request("GET", `/kv/leases/${id}?stale=true`, { accept: [404], signal });
  const remaining: unknown = Reflect.get(Object(lease), "remaining");
  return typeof remaining === "number" ? Math.max(1, remaining) : null;
}

function* entriesOf(node: Node, rootLength: number): Generator<Entry> {
  yield {
    key: node.key.slice(rootLength),
    value: node.dir ? null : (node.value ?? ""),
    ttl: secondsLeft(node),
  };
  for (const child of node.nodes ?? []) yield* entriesOf(child, rootLength);
}

/**
 * Returns the TTL, at least 1. An expired key is listed until the leader deletes it, first without `ttl` and
 * then with a negative one, which an import would treat as permanent or reject.
 */
function secondsLeft({ expiration, ttl }: Node): number | null {
  return expiration === null ? ttl : Math.max(1, ttl ?? 1);
}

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
