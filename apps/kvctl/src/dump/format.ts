// A subtree as a list of entries: what `export` writes as JSON lines, `import` reads and `diff` compares.
// Keys are relative to the subtree's own, so that it can be put elsewhere.

import type { Client, Node } from "@kv/client";
import { KvctlError } from "./errors.ts";

/** What a server prints for bytes that are not UTF-8. */
export const REPLACEMENT_CHARACTER = "\ufffd";

/** One key. A directory comes before what is in it. */
export interface Entry {
  /** From the key of the subtree on: empty for that key itself, else with a slash in front. */
  readonly key: string;
  /** Null for a directory. */
  readonly value: string | null;
  /** Seconds left; null without a TTL. */
  readonly ttl: number | null;
}

/** How to read a subtree. */
export interface ReadSubtreeOptions {
  readonly quorum: boolean;
  readonly signal: AbortSignal | undefined;
}

/**
 * The entries below a key, and its own, by key. Hidden keys are not listed by the server and are left out.
 *
 * @throws what the client throws
 */
export async function readSubtree(
  client: Client,
  key: string,
  { quorum, signal }: ReadSubtreeOptions,
): Promise<readonly Entry[]> {
  const { node } = await client.keys.get(key, { recursive: true, sorted: true, quorum, signal });
  return [...entriesOf(node, node.key.length)];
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
 * At least one: a key whose time is over is listed until a leader removes it, without `ttl` at first, then with a negative
 * one. An import would make it permanent, or refuse all.
 */
function secondsLeft({ expiration, ttl }: Node): number | null {
  return expiration === null ? ttl : Math.max(1, ttl ?? 1);
}

/** One line of JSON: `key`, then `value` or `dir`, and `ttl` if there is one. */
export function formatEntry({ key, value, ttl }: Entry): string {
  const content = value === null ? { dir: true } : { value };
  return JSON.stringify({ key, ...content, ...(ttl === null ? {} : { ttl }) });
}

/**
 * The reverse of {@link formatEntry}.
 *
 * @throws {KvctlError} E_ARGUMENT that names the line, counted from 1
 */
export function parseEntry(line: string, lineNumber: number): Entry {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    parsed = null; // no object either
  }
  const [entry, ...others] = parseNode(parsed, lineNumber);
  if (entry !== undefined && others.length === 0) return entry;
  throw lineError(lineNumber, "more than one key");
}

/**
 * A key as `export` or a server writes it, with what is in its `nodes`, a directory before that.
 *
 * @throws {KvctlError} E_ARGUMENT that names the line, counted from 1
 */
export function* parseNode(parsed: unknown, lineNumber: number): Generator<Entry, void, void> {
  const fail = (problem: string): KvctlError => lineError(lineNumber, problem);
  if (typeof parsed !== "object" || parsed === null) throw fail("not a JSON object");
  const { key: given, value, dir, ttl, expiration, nodes }: Readonly<Record<string, unknown>> = { ...parsed };
  const children = nodes ?? [];
  if (!Array.isArray(children)) throw fail('"nodes" must be an array');
  // A server's root has no key.
  const key = given ?? (dir === true && Array.isArray(nodes) ? "" : null);
  if (typeof key !== "string" || !/^(?:\/.*)?$/s.test(key))
    throw fail('"key" must be empty or begin with a slash');
  // The server would take them for ways out of the subtree.
  if (/\/\.\.?(?:\/|$)/.test(key)) throw fail('"key" must not have . or .. between its slashes');
  yield { key, value: contentOf(value, dir, fail), ttl: ttlOf(ttl, expiration, fail) };
  for (const child of children) yield* parseNode(child, lineNumber);
}

/** Null for a directory, which some write with an empty value. */
function contentOf(value: unknown, dir: unknown, fail: (problem: string) => KvctlError): string | null {
  if (dir === true && (value === undefined || value === null || value === "")) return null;
  if ((dir === undefined || dir === null || dir === false) && typeof value === "string") return value;
  throw fail('either "value" must be a string or "dir" must be true');
}

/** What was over when it was listed gets a second, as in an export. */
function ttlOf(ttl: unknown, expiration: unknown, fail: (problem: string) => KvctlError): number | null {
  if (ttl === undefined || ttl === null) return typeof expiration === "string" ? 1 : null;
  if (typeof ttl === "number" && Number.isInteger(ttl) && ttl !== 0) return Math.max(1, ttl);
  throw fail('"ttl" must be a positive integer');
}

function lineError(lineNumber: number, problem: string): KvctlError {
  return new KvctlError("E_ARGUMENT", `Error:  line ${lineNumber}: ${problem}`);
}
