// Converts between keys and YAML or JSON documents. JSON also goes through the YAML parser, because JSON.parse
// rounds numbers and accepts duplicate keys. Import this file lazily: the library is slow to load.

import { isAlias, isMap, isNode, isScalar, isSeq, LineCounter, parseDocument, Scalar } from "yaml";
import { stringify, visit } from "yaml";
import type { YAMLMap } from "yaml";
import { lineError } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { scanJson } from "../dump/json-scanner.ts";
import { unicodeEscape } from "../io/escape.ts";
import { DEPTH_MAX, Tree } from "./tree.ts";

/** The most nodes and characters after alias expansion, which can grow exponentially. */
const NODES_MAX = 1_000_000;
const UNITS_MAX = 64 * 1024 * 1024;

const CORE_TAG = /^tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq)$/;

/** Replaces the library's messages that do not help the author of a file. */
const REASONS: Readonly<Record<string, string>> = {
  MULTIPLE_DOCS: "more than one document",
  MULTILINE_IMPLICIT_KEY: 'expected "key: value", with a space after the colon',
};

/**
 * Parses a mapping. Scalars keep their text, and a list becomes one JSON value.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function parseYaml(text: string): Tree {
  const lineCounter = new LineCounter();
  // The library's own check for duplicates takes quadratic time.
  const options = { schema: "failsafe", uniqueKeys: false, prettyErrors: false, lineCounter };
  const document = parseDocument(text, options);
  const [error] = document.errors;
  if (error !== undefined) {
    const { line } = lineCounter.linePos(error.pos[0]);
    throw lineError(line, `invalid YAML: ${REASONS[error.code] ?? error.message}`);
  }
  const lineOf = (node: unknown): number =>
    lineCounter.linePos(isNode(node) ? (node.range?.[0] ?? 0) : 0).line;
  const fail = (node: unknown, problem: string): Error => lineError(lineOf(node), problem);

  // Resolve all aliases in one pass, because Alias.resolve searches the whole document.
  const anchors = new Map<string, unknown>();
  const targets = new Map<unknown, unknown>();
  visit(document, {
    Node: (_key, node) => {
      if (node.tag !== undefined && !CORE_TAG.test(node.tag))
        throw fail(node, `unsupported tag ${node.tag}; quote a value that starts with !`);
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
      if (!isAlias(node)) return;
      if (!anchors.has(node.source)) throw fail(node, "unknown alias; quote a value that starts with *");
      targets.set(node, anchors.get(node.source));
    },
  });

  let [nodeCount, units] = [0, 0];
  const resolve = (node: unknown, depth: number): unknown => {
    const target = targets.get(node) ?? node;
    units += textOf(target).length;
    if (depth > DEPTH_MAX) throw fail(node, `nested more than ${DEPTH_MAX} levels deep`);
    if (++nodeCount > NODES_MAX || units > UNITS_MAX) throw fail(node, "too large after expanding aliases");
    return target;
  };

  /** Returns a mapping's pairs by name, including those that it merges with `<<`. */
  const pairsOf = (map: YAMLMap, depth: number): Map<string, YAMLMap["items"][number]> => {
    const pairs = new Map<string, YAMLMap["items"][number]>();
    const merged: unknown[] = [];
    for (const pair of map.items) {
      const key = resolve(pair.key, depth);
      if (!isScalar(key)) throw fail(pair.key ?? map, "a key must be text; quote a value that starts with {");
      const name = textOf(key);
      if (pairs.has(name)) throw fail(pair.key, `${JSON.stringify(name)} is a duplicate key`);
      // YAML does not count a no-break space as indentation, so the key would land in the wrong directory.
      if (isPlain(key) && /^\s/.test(name)) throw fail(key, "indent with ordinary spaces");
      if (name === "<<" && isPlain(key)) merged.push(pair.value);
      else pairs.set(name, pair);
    }
    for (const item of merged.flatMap((node) => (isSeq(node) ? node.items : [node]))) {
      const source = resolve(item, depth);
      if (!isMap(source)) throw fail(item, "<< requires a mapping or a list of mappings");
      for (const [name, pair] of pairsOf(source, depth + 1)) if (!pairs.has(name)) pairs.set(name, pair);
    }
    return pairs;
  };

  const jsonOf = (node: unknown, depth: number): string => {
    const nested = (item: unknown): string => jsonOf(resolve(item, depth + 1), depth + 1);
    if (isSeq(node)) return `[${node.items.map(nested).join(",")}]`;
    if (isMap(node)) {
      const pairs = [...pairsOf(node, depth + 1)];
      return `{${pairs.map(([name, { value }]) => `${JSON.stringify(name)}:${nested(value)}`).join(",")}}`;
    }
    const scalar = textOf(node);
    if (isScalar(node) && (!isPlain(node) || node.tag?.endsWith(":str") === true))
      return JSON.stringify(scalar);
    if (scalar === "" || scalar === "~") return "null";
    const { isValid, offset } = scanJson(scalar, 0);
    return isValid && offset === scalar.length ? scalar : JSON.stringify(scalar);
  };

  const tree = new Tree();
  const addAll = (map: YAMLMap, directory: string, depth: number): void => {
    for (const [name, pair] of pairsOf(map, depth)) {
      const key = `${directory}/${name}`;
      units += key.length;
      const node = resolve(pair.value, depth);
      const value = isMap(node) ? null : isSeq(node) ? jsonOf(node, depth) : textOf(node);
      tree.add({ key, value, ttl: null }, () => lineOf(pair.key));
      if (isMap(node)) addAll(node, key, depth + 1);
    }
  };
  const { contents } = document;
  if (isMap(contents)) addAll(contents, "", 1);
  else if (isSeq(contents) || textOf(contents) !== "")
    throw fail(contents, 'expected a mapping of the form "key: value"');
  return tree;
}

function textOf(node: unknown): string {
  return isScalar(node) ? (node.source ?? "") : "";
}

function isPlain(node: Scalar): boolean {
  return node.type === Scalar.PLAIN;
}

/** Nested maps rather than objects, which reorder numeric names and treat `__proto__` specially. */
type Directory = Map<string, Directory | string>;

/** Formats the entries below a root as a document. A directory must precede its contents. */
export function formatDocument(entries: readonly Entry[], format: "yaml" | "json"): string {
  const root: Directory = new Map();
  const directories = new Map([["", root]]);
  for (const { key, value } of entries) {
    const slash = key.lastIndexOf("/");
    const content: Directory | string = value ?? new Map();
    directories.get(key.slice(0, slash))?.set(key.slice(slash + 1), content);
    if (typeof content !== "string") directories.set(key, content);
  }
  if (format === "json") return formatJson(root, "");
  // Quote what YAML 1.1 parsers would take for another type, such as `no`.
  const options = {
    compat: "yaml-1.1",
    lineWidth: 0,
    doubleQuotedAsJSON: true,
    blockQuote: "literal",
  } as const;
  return stringify(yamlOf(root), options).slice(0, -1).replaceAll(UNPRINTABLE, unicodeEscape);
}

/** The characters that YAML allows only as escapes and that JSON.stringify leaves as they are. */
const UNPRINTABLE = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g;

/** Forces double quotes on a merge key and on text with unusual whitespace, which other styles can lose. */
function yamlOf(content: Directory | string): unknown {
  if (typeof content !== "string")
    return new Map([...content].map(([name, child]) => [yamlOf(name), yamlOf(child)]));
  const scalar = new Scalar(content);
  if (/^<<$|^\s|[^\S \n]|\s\n| $/.test(content) || content.search(UNPRINTABLE) >= 0)
    scalar.type = Scalar.QUOTE_DOUBLE;
  return scalar;
}

function formatJson(content: Directory | string, indent: string): string {
  if (typeof content === "string") return JSON.stringify(content);
  const inner = `${indent}  `;
  const lines = [...content].map(
    ([name, child]) => inner + `${JSON.stringify(name)}: ${formatJson(child, inner)}`,
  );
  return lines.length === 0 ? "{}" : `{\n${lines.join(",\n")}\n${indent}}`;
}
