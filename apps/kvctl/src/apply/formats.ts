// Reads the file of `apply`, and writes its inverse for `export --format`.

import { basename } from "node:path";
import stripJsonComments from "strip-json-comments";
import { pluralize } from "../io/pluralize.ts";
import { lineError } from "../dump/format.ts";
import type { Entry, FileFormat } from "../dump/format.ts";
import { checkJson, locatedEntries } from "../dump/read.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { formatEnv, parseEnv } from "./env.ts";
import type { DocumentOptions, ParseOptions } from "./file-flags.ts";
import { DEPTH_MAX, Tree } from "./tree.ts";
import { parentsOf } from "../tree/key-path.ts";

/** The YAML parser needs up to a hundred times the size of its input in memory. */
const FILE_UNITS_MAX = 16 * 1024 * 1024;

/** Matches the start of an export, of an array of its lines, or of a server's response to a GET. */
const EXPORT_START =
  /^\s*(?:\[\s*)?\{(?:"key": ?"["/]|"action":"get","node":)|^\s*\[\s*\{\s*"(?:key|value|flags|dir)"/;

/** Returns the format that a file's name indicates, or null. An export is recognized by its content. */
export function guessFormat(file: string, text: string): FileFormat | null {
  const name = basename(file).toLowerCase();
  if (EXPORT_START.test(text) || /\.(?:jsonl|ndjson)$/.test(name)) return "jsonl";
  if (/\.ya?ml$/.test(name)) return "yaml";
  if (/\.jsonc?$/.test(name)) return "json";
  return /\.env(?:\.|$)/.test(name) ? "env" : null;
}

/** Like {@link guessFormat}, but throws E_ARGUMENT if the format is unknown. */
export function detectFormat(file: string, text: string): FileFormat {
  const format = guessFormat(file, text);
  if (format !== null) return format;
  throw argumentError(
    "cannot tell the format from the file name; pass --format yaml, json, env or jsonl. " +
      "Convert any other format, or store it whole with kvctl set KEY < FILE",
  );
}

/**
 * Parses a file into keys that are relative to the target directory.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export async function parseFile(
  input: string,
  format: FileFormat,
  warn: (text: string) => void,
  options: ParseOptions = {},
): Promise<Tree> {
  if (input.length > FILE_UNITS_MAX) throw argumentError("the file is larger than 16 MiB");
  const text = input.replaceAll(/\r\n?/g, "\n");
  if (format === "env") return parseEnv(text, options);
  if (format === "jsonl") return parseExport(text, warn);
  const { parseYaml } = await import("./yaml.ts");
  if (format === "yaml") return parseYaml(text, warn, options);
  // Comments become spaces, so errors keep their positions.
  const json = stripJsonComments(text, { trailingCommas: true });
  checkJson(json);
  return parseYaml(json.replace(/^\s+/, linesOnly).trimEnd(), warn, { ...options, documents: undefined });
}

/** Drops indentation, because YAML does not allow a tab before the opening brace. */
function linesOnly(whitespace: string): string {
  return whitespace.replaceAll(/[^\n]/g, "");
}

function parseExport(text: string, warn: (text: string) => void): Tree {
  const tree = new Tree();
  for (const { entry, lineOf } of locatedEntries(text, warn)) {
    const key = entry.key.replaceAll(/\/+(?=\/|$)/g, "");
    if (entry.value === null && entry.ttl !== null)
      throw lineError(lineOf(), "apply cannot set the TTL of a directory; use import");
    if (key !== "") tree.add({ ...entry, key }, lineOf);
    else if (entry.value !== null) throw lineError(lineOf(), "expected the export of a directory");
  }
  return tree;
}

/**
 * Formats an exported directory as lines. Keys that expire are omitted with a warning, because applying the
 * result would make them permanent.
 *
 * @throws {KvctlError} E_ARGUMENT if the format cannot express the entries
 */
export async function formatFile(
  [root, ...entries]: readonly Entry[],
  format: Exclude<FileFormat, "jsonl">,
  warn: (text: string) => void,
  options: DocumentOptions & { readonly allowedVariables?: readonly string[] } = {},
): Promise<string[]> {
  if (root?.value !== null) throw argumentError(`--format ${format} requires a directory`);
  const expiring = new Set(entries.filter(({ ttl }) => ttl !== null).map(({ key }) => key));
  const kept = entries.filter(({ key }) => {
    const parents = parentsOf(key);
    if (parents.length >= DEPTH_MAX)
      throw argumentError(`${onOneLine(key)} is more than ${DEPTH_MAX} levels deep`);
    return ![...parents, key].some((path) => expiring.has(path));
  });
  if (kept.length < entries.length)
    warn(`${pluralize(entries.length - kept.length, "key")} with a TTL or lease omitted`);
  const texts = kept.map((entry) => asText(entry, warn));
  if (format === "env") return formatEnv(texts, warn, options.allowedVariables ?? []);
  return [(await import("./yaml-output.ts")).formatDocument(texts, format, options)];
}

function asText({ key, value, ttl }: Entry, warn: (text: string) => void): Entry {
  const text = { key: key.toWellFormed(), value: value?.toWellFormed() ?? null, ttl };
  if (text.key !== key || text.value !== value)
    warn(`${onOneLine(text.key)}: non-UTF-8 bytes are exported as U+FFFD; --format jsonl keeps them`);
  return text;
}
