// Reads the input of `import`. These formats are accepted:
//
//   {"key":"/a","value":"1"}                 JSON lines as exported, or pretty-printed by jq
//   [{"key":"/a","value":"1"}, …]            an array, as produced by `jq -s`
//   {"action":"get","node":{"key":"/a",…}}   a server's response to a recursive GET
//   [{"key":"a","flags":0,"value":"MQ=="}]   the output of `consul kv export`

import { parseJson } from "@kv/shared/parse-json";
import { KvctlError } from "../errors/kvctl-error.ts";
import type { Call } from "../cli/command.ts";
import { PASSWORD_PROMPT } from "../io/stdin.ts";
import { ConsulConverter, isConsulPair } from "./consul.ts";
import { NODE_FIELDS, lineError, parseNode } from "./format.ts";
import type { Entry, NodeSource } from "./format.ts";
import { NESTING_MAX, offsetOf, scanJson } from "./json-scanner.ts";
import type { JsonPath } from "./json-scanner.ts";
import { readInput } from "../cli/arguments.ts";

/** Each warning rescans its JSON value to find the line, so only this many field names are reported. */
const UNKNOWN_FIELDS_MAX = 10;

const UNINDENTED_LINE = /\n\S/g;

/**
 * Reads all entries from a file, or from stdin for `-`. Skips blank lines.
 *
 * @throws {KvctlError} E_FILE if the input is not readable text, or E_ARGUMENT for the first invalid entry
 */
export async function readEntries(
  file: string,
  call: Pick<Call, "printer" | "credentials">,
): Promise<readonly Entry[]> {
  return parseEntries(await readInput(file, call, "JSON lines"), (text) => call.printer.warn(text));
}

/**
 * Parses entries. The last occurrence of a duplicate key wins, because concurrent writes would otherwise
 * race.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function parseEntries(input: string, warn?: (text: string) => void): readonly Entry[] {
  const entries = new Map<string, Entry>();
  for (const { entry } of locatedEntries(input, warn)) entries.set(entry.key, entry);
  return [...entries.values()];
}

/** Yields every entry, including duplicates, with a slow function that finds the line of its JSON object. */
export function* locatedEntries(
  input: string,
  warn?: (text: string) => void,
): Generator<{ readonly entry: Entry; readonly lineOf: () => number }> {
  // Exports from earlier releases may start with the password prompt.
  const exported = input.startsWith(PASSWORD_PROMPT) ? input.slice(PASSWORD_PROMPT.length) : input;
  const text = exported.replaceAll(/\r\n?/g, "\n"); // JSON strings cannot contain raw line breaks
  const onUnknownField = unknownFieldWarner(warn);
  const consul = new ConsulConverter();
  for (const { value, start } of valuesIn(text)) {
    const lineOf = (path: JsonPath): number => positionOf(text, offsetOf(text, start, path)).line;
    const items: readonly unknown[] = Array.isArray(value) ? value : [value];
    for (const [i, item] of items.entries()) {
      const path = Array.isArray(value) ? [i] : [];
      const node = isConsulPair(item)
        ? consul.convert(item, (problem) => lineError(lineOf(path), problem))
        : item;
      for (const entry of entriesOf(node, { lineOf, onUnknownField }, path))
        yield { entry, lineOf: () => lineOf(path) };
    }
  }
}

/** @throws {KvctlError} E_ARGUMENT with the position, unless the text is exactly one JSON value */
export function checkJson(text: string): void {
  const { outcome, offset } = scanJson(text, 0);
  if (outcome === "too-deep") throw nestingError(text, offset);
  const trailing = outcome === "valid" ? text.slice(offset).search(/\S/) : 0;
  if (trailing >= 0) throw syntaxError(text, offset + trailing, offset + trailing);
}

/** Returns a callback that warns once per field name. A misspelled "ttl" would make a key permanent. */
function unknownFieldWarner(warn?: (text: string) => void): NonNullable<NodeSource["onUnknownField"]> {
  const reported = new Set<string>();
  return (name, lineOf) => {
    if (reported.has(name) || reported.size === UNKNOWN_FIELDS_MAX) return;
    reported.add(name);
    const hint = NODE_FIELDS.has(name.toLowerCase()) ? ` (did you mean "${name.toLowerCase()}"?)` : "";
    warn?.(`line ${lineOf()}: ignoring unknown field ${JSON.stringify(name)}${hint}`);
  };
}

/** Yields each top-level JSON value with its offset. A value starts on a new line and may span several. */
function* valuesIn(text: string): Generator<{ readonly value: unknown; readonly start: number }> {
  for (let start = 0, end = 0; start < text.length; start = end + 1) {
    end = likelyEnd(text, start);
    const lines = text.slice(start, end);
    if (lines.trim() === "") continue;
    let value = parseJson(lines);
    if (value === undefined) {
      const { outcome, offset } = scanJson(text, start);
      if (outcome === "too-deep") throw nestingError(text, offset);
      if (outcome === "invalid") throw syntaxError(text, start, offset);
      end = lineEnd(text, offset);
      const trailing = text.slice(offset, end).search(/\S/);
      if (trailing >= 0) throw syntaxError(text, start, offset + trailing);
      value = JSON.parse(text.slice(start, offset));
    }
    yield { value, start };
  }
}

/**
 * Guesses where the value at `start` ends, because a scan is slower than `JSON.parse`. A value takes one line, or, if
 * it is pretty-printed, ends with the next line that is not indented.
 */
function likelyEnd(text: string, start: number): number {
  if (!text.startsWith("{\n", start) && !text.startsWith("[\n", start)) return lineEnd(text, start);
  UNINDENTED_LINE.lastIndex = start;
  return lineEnd(text, UNINDENTED_LINE.test(text) ? UNINDENTED_LINE.lastIndex : start);
}

function lineEnd(text: string, offset: number): number {
  const end = text.indexOf("\n", offset);
  return end < 0 ? text.length : end;
}

function syntaxError(text: string, valueStart: number, offset: number): KvctlError {
  const { line, column } = positionOf(text, Math.min(offset, text.trimEnd().length));
  const firstLine = positionOf(text, valueStart).line;
  const within = firstLine === line ? "" : ` in the value that starts at line ${firstLine}`;
  const found = offset < text.length ? JSON.stringify(text.slice(offset, offset + 10)) : "end of input";
  const message = `Error:  line ${line}, column ${column}: invalid JSON${within}: unexpected ${found}`;
  return new KvctlError("E_ARGUMENT", message);
}

function nestingError(text: string, offset: number): KvctlError {
  return lineError(positionOf(text, offset).line, `the JSON is nested more than ${NESTING_MAX} levels deep`);
}

/** Converts an offset to a line and a column, both counted from 1. */
function positionOf(text: string, offset: number): { readonly line: number; readonly column: number } {
  const lines = text.slice(0, offset).split("\n");
  return { line: lines.length, column: (lines.at(-1)?.length ?? 0) + 1 };
}

function entriesOf(item: unknown, source: NodeSource, path: JsonPath): Iterable<Entry> {
  const fail = (problem: string): KvctlError => lineError(source.lineOf(path), problem);
  if (typeof item !== "object" || item === null || Array.isArray(item)) throw fail("not a JSON object");
  if ("errorCode" in item && "message" in item) {
    throw fail(`expected a key, found a server error response: ${String(item.message)}`);
  }
  if ("Root" in item) throw fail("this is an etcd 0.4 snapshot; import it with --snap FILE");
  return "node" in item ? parseNode(item.node, source, [...path, "node"]) : parseNode(item, source, path);
}
