// Converts YAML or JSON documents to keys. JSON also goes through the YAML parser, because JSON.parse
// rounds numbers and accepts duplicate keys. Import this file lazily: the library is slow to load.

import { isAlias, isMap, isNode, isScalar, isSeq, LineCounter, parseAllDocuments, Scalar, visit } from "yaml";
import type { Document, YAMLMap } from "yaml";
import { lineError } from "../dump/format.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import type { ParseOptions } from "./file-flags.ts";
import { expandReferences } from "./references.ts";
import { DEPTH_MAX, Tree, itemName } from "./tree.ts";
import { isNumber, NON_FINITE, NULL, plainToJson } from "./yaml-scalars.ts";
import { nameSome } from "../io/pluralize.ts";

/** The most nodes and characters after alias expansion, which can grow exponentially. */
const NODES_MAX = 1_000_000;
const UNITS_MAX = 64 * 1024 * 1024;

const CORE_TAG = /^tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq)$/;

/** Replaces the library's messages that do not help the author of a file. */
const REASONS: Readonly<Record<string, string>> = {
  BAD_SCALAR_START: "quote a value that starts with a reserved character, such as @ or %",
  MULTILINE_IMPLICIT_KEY: 'expected "key: value", with a space after the colon',
};

/** The state that the documents of one file share. */
interface Source extends ParseOptions {
  readonly lineCounter: LineCounter;
  readonly warn: (text: string) => void;
  readonly size: { nodes: number; units: number };
}

/**
 * Parses and merges the selected documents, each of which is a mapping. Scalars keep their text, except that null
 * is empty.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function parseYaml(text: string, warn: (text: string) => void, options: ParseOptions): Tree {
  const lineCounter = new LineCounter();
  const fail = (offset: number, problem: string): Error =>
    lineError(lineCounter.linePos(offset).line, problem);
  // The library's own check for duplicates takes quadratic time.
  const parsed = parseAllDocuments(text, {
    schema: "failsafe",
    uniqueKeys: false,
    prettyErrors: false,
    lineCounter,
  });
  const [error] = "empty" in parsed ? parsed.errors : parsed.flatMap(({ errors }) => errors);
  if (error !== undefined) {
    const hint = /<%|\{[{%]/.test(text) ? "; if the file is a template, render it first" : "";
    throw fail(error.pos[0], `invalid YAML: ${REASONS[error.code] ?? error.message}${hint}`);
  }
  const documents = parsed.filter(({ contents }) => !isNull(contents));
  const [, second] = documents;
  if (second !== undefined && options.documents === undefined) {
    const remedy = "pass --documents all to merge them, or select some, as in --documents 1,2";
    throw fail(second.range[0], `the file has ${documents.length} YAML documents; ${remedy}`);
  }
  let numbers: readonly number[] = documents.map((_, at) => at + 1);
  if (typeof options.documents === "object") {
    // Another layer may be the file that the numbers are for.
    if (second !== undefined) numbers = options.documents;
    else if (options.documents.join() !== "1") warn("--documents is ignored for a file with one document");
  }
  const source = { ...options, lineCounter, warn, size: { nodes: 0, units: 0 } };
  const tree = new Tree();
  for (const number of numbers) {
    const document = documents[number - 1];
    if (document === undefined)
      throw argumentError(`--documents ${number}: the file has only ${documents.length} documents`);
    tree.overlay(treeOf(document, source), warn);
  }
  return tree;
}

function treeOf(document: Document, { lineCounter, warn, size, lists, variables }: Source): Tree {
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

  const resolve = (node: unknown, depth: number): unknown => {
    const target = targets.get(node) ?? node;
    size.units += textOf(target).length;
    if (depth > DEPTH_MAX) throw fail(node, `nested more than ${DEPTH_MAX} levels deep`);
    if (++size.nodes > NODES_MAX || size.units > UNITS_MAX)
      throw fail(node, "too large after expanding aliases");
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
      if (pairs.has(name))
        throw fail(pair.key, `${JSON.stringify(name)} is a duplicate key; remove one of them`);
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

  const valueOf = (node: unknown): string => {
    if (isNull(node)) return "";
    if (typeof variables !== "function") return textOf(node);
    const value = expandReferences(textOf(node), {
      lookup: variables,
      isShell: false,
      fail: (problem) => fail(node, problem),
    });
    size.units += value.length;
    return value;
  };

  const keptAsText = new Set<string>();
  const jsonOf = (node: unknown, depth: number): string => {
    const nested = (item: unknown): string => jsonOf(resolve(item, depth + 1), depth + 1);
    if (isSeq(node)) return `[${node.items.map(nested).join(",")}]`;
    if (isMap(node)) {
      const pairs = [...pairsOf(node, depth + 1)];
      return `{${pairs.map(([name, { value }]) => `${JSON.stringify(name)}:${nested(value)}`).join(",")}}`;
    }
    const scalar = valueOf(node);
    if (!isTyped(node)) return JSON.stringify(scalar);
    if (NON_FINITE.test(scalar))
      warn(`line ${lineOf(node)}: JSON has no ${scalar}, so the list holds it as a string`);
    const json = plainToJson(scalar, isScalar(node) ? node.tag : undefined);
    // Name the file's text, because the value of a variable may be a secret.
    if (json.startsWith('"') && isNumber(scalar)) keptAsText.add(`${textOf(node)} (line ${lineOf(node)})`);
    return json;
  };

  const tree = new Tree();
  const paths: string[] = [];
  const add = (key: string, item: unknown, position: unknown, depth: number): void => {
    size.units += key.length;
    const node = resolve(item, depth);
    const isDirectory = isMap(node) || (isSeq(node) && lists === "keys");
    const value = isDirectory ? null : isSeq(node) ? jsonOf(node, depth) : valueOf(node);
    tree.add({ key, value, ttl: null }, () => lineOf(position));
    if (!isDirectory) return;
    tree.collections.set(key, isMap(node) ? "mapping" : "list");
    if (isMap(node)) return addAll(node, key, depth + 1);
    for (const [at, child] of node.items.entries())
      add(`${key}/${itemName(at, node.items.length)}`, child, child, depth + 1);
  };
  const addAll = (map: YAMLMap, directory: string, depth: number): void => {
    for (const [name, pair] of pairsOf(map, depth)) {
      if (name.includes("/")) paths.push(JSON.stringify(name));
      add(`${directory}/${name}`, pair.value, pair.key, depth);
    }
  };
  const { contents } = document;
  if (!isMap(contents)) throw fail(contents, 'expected a mapping of the form "key: value"');
  addAll(contents, "", 1);
  if (keptAsText.size > 0)
    warn(
      `${nameSome([...keptAsText].map(onOneLine))}: a list holds such a number as a string; quote it, or write it as a JSON number`,
    );
  if (paths.length > 0)
    warn(
      `${nameSome(paths.map(onOneLine))}: a name with / is stored and exported as nested keys; to keep it, quote its mapping as one value`,
    );
  return tree;
}

function isNull(node: unknown): boolean {
  return !isMap(node) && !isSeq(node) && !isAlias(node) && isTyped(node) && NULL.test(textOf(node));
}

function textOf(node: unknown): string {
  return isScalar(node) ? (node.source ?? "") : "";
}

function isPlain(node: Scalar): boolean {
  return node.type === Scalar.PLAIN;
}

/** Reports whether a scalar's text decides its type. Quotes and the tag !!str make it a string. */
function isTyped(node: unknown): boolean {
  return !isScalar(node) || (node.tag === undefined ? isPlain(node) : !node.tag.endsWith(":str"));
}
