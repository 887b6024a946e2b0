// Reads a YAML mapping into a list of entries with line numbers. Scalars stay text, so that `name: 007` and
// `proxy: off` reach the flag parsers as they were written.

import { createReadStream } from "node:fs";
import { buffer } from "node:stream/consumers";
import type { Pair, YAMLMap } from "yaml";
import { KvdError } from "../errors.ts";
import { isSystemError } from "../log/system-error.ts";

/** A `key: value` pair. */
export interface YamlEntry {
  readonly key: string;
  /** `FILE:LINE` of the key. */
  readonly location: string;
  /** A string, a list, or null if the value is empty or a mapping. */
  readonly value: unknown;
  /** The entries of a nested mapping, or null for any other value. */
  readonly entries: readonly YamlEntry[] | null;
}

/** etcd's commented sample has 4 KiB. The limit stops kvd from reading a database or a device by mistake. */
const FILE_MAX_BYTES = 1_048_576;
const MERGE_KEY = "<<";
/** Bounds the work for merges that are circular or multiply each other. */
const MERGES_MAX = 100;
const NULL = /^(?:~|null|Null|NULL|)$/;
/** Replaces the library's messages that do not help someone who edits a settings file. */
const REASONS: Readonly<Record<string, string>> = {
  MULTIPLE_DOCS: "more than one document",
  MULTILINE_IMPLICIT_KEY: 'expected "key: value", with a space after the colon',
};

/**
 * Returns the top-level entries and one level of nested entries.
 *
 * @throws {KvdError} `E_CONFIG_FILE` if the file is unreadable, is not YAML, or is not a single mapping.
 */
export async function readYamlFile(path: string): Promise<readonly YamlEntry[]> {
  const text = await readText(path);
  // Import lazily, so that a start without a file does not evaluate the library.
  const { isAlias, isMap, isNode, isScalar, isSeq, LineCounter, parseDocument } = await import("yaml");
  const lineCounter = new LineCounter();
  const locate = (offset: number): string => `${path}:${lineCounter.linePos(offset).line}`;
  const options = { schema: "failsafe", uniqueKeys: false, prettyErrors: false, lineCounter };
  const document = parseDocument(text, options);
  const [error] = document.errors;
  if (error !== undefined) {
    const reason = REASONS[error.code] ?? error.message;
    throw invalidConfigFile(`${locate(error.pos[0])}: invalid YAML: ${reason}`);
  }

  const offsetOf = (node: unknown): number => (isNode(node) ? (node.range?.[0] ?? 0) : 0);
  const resolve = (node: unknown): unknown => {
    if (!isAlias(node)) return node;
    const target = node.resolve(document);
    if (target !== undefined) return target;
    throw invalidConfigFile(`${locate(offsetOf(node))}: unknown alias; quote a value that starts with *`);
  };
  /** Returns any other node unchanged, for the caller to reject. */
  const scalarOf = (node: unknown): unknown => {
    if (!isScalar(node)) return node;
    const value = String(node.value);
    if (node.type === "PLAIN") return NULL.test(value) ? null : value;
    return node.type?.startsWith("BLOCK") === true ? value.trimEnd() : value;
  };
  const keyOf = ({ key }: Pair): string => String(isScalar(key) ? key.value : key);
  let mergeCount = 0;
  /** Expands merge keys. A mapping's own keys override merged ones, and earlier sources override later ones. */
  const pairsOf = (map: YAMLMap): readonly Pair[] => {
    let pairs: readonly Pair[] = map.items.filter((pair) => keyOf(pair) !== MERGE_KEY);
    for (const merge of map.items.filter((pair) => keyOf(pair) === MERGE_KEY)) {
      const at = `${locate(offsetOf(merge.key))}: ${MERGE_KEY}`;
      const value = resolve(merge.value);
      for (const source of isSeq(value) ? value.items.map(resolve) : [value]) {
        if (!isMap(source)) throw invalidConfigFile(`${at}: expected a mapping or a list of mappings`);
        if (++mergeCount > MERGES_MAX)
          throw invalidConfigFile(`${at}: circular, or over ${MERGES_MAX} merges`);
        const taken = new Set(pairs.map(keyOf));
        pairs = pairs.concat(pairsOf(source).filter((pair) => !taken.has(keyOf(pair))));
      }
    }
    return pairs;
  };
  const entriesOf = (map: YAMLMap, isNested: boolean): readonly YamlEntry[] =>
    pairsOf(map).map((pair) => {
      const node = resolve(pair.value);
      const entries = isMap(node) && !isNested ? entriesOf(node, true) : null;
      const value = isSeq(node) ? node.items.map((item) => scalarOf(resolve(item))) : scalarOf(node);
      const key = keyOf(pair);
      return { key, location: locate(offsetOf(pair.key)), value: entries === null ? value : null, entries };
    });

  const { contents } = document;
  if (isMap(contents)) return entriesOf(contents, false);
  if (scalarOf(contents) === null) return [];
  throw invalidConfigFile(`${locate(offsetOf(contents))}: expected settings of the form "key: value"`);
}

/** Returns the error for a file whose contents are wrong. `message` starts with the location. */
export function invalidConfigFile(message: string): KvdError {
  return new KvdError("E_CONFIG_FILE", message, { fields: { code: "config-file-invalid" } });
}

async function readText(path: string): Promise<string> {
  // A stream also reads pipes, such as the shell's <(…).
  const bytes = await buffer(createReadStream(path, { end: FILE_MAX_BYTES })).catch((error: unknown) => {
    if (!isSystemError(error)) throw error;
    throw new KvdError("E_CONFIG_FILE", "cannot read configuration file", {
      fields: { code: "config-file-unreadable", path },
      cause: error,
    });
  });
  if (bytes.length > FILE_MAX_BYTES) throw invalidConfigFile(`${path}: file is larger than 1 MiB`);
  const text = new TextDecoder().decode(bytes);
  if (text.includes("\0")) throw invalidConfigFile(`${path}: not a text file in UTF-8`);
  // YAML allows a bare CR as a line break, but the library does not. Text copied from a web page may have
  // no-break spaces in its indentation and after colons.
  return text
    .replaceAll(/\r\n?/g, "\n")
    .replaceAll(/(?:^|:)[ \u00A0]+/gm, (spaces) => spaces.replaceAll("\u00A0", " "));
}
