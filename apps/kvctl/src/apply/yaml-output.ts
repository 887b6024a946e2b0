// Formats keys as a YAML or JSON document that `apply` reads back as the same keys. Import this file lazily: the
// library is slow to load.

import { Scalar, stringify } from "yaml";
import type { ScalarTag } from "yaml";
import type { Entry } from "../dump/format.ts";
import { scanJson } from "../dump/json-scanner.ts";
import { unicodeEscape } from "../io/escape.ts";
import type { DocumentOptions } from "./file-flags.ts";
import { DEPTH_MAX, itemName } from "./tree.ts";
import { parentsOf } from "../tree/key-path.ts";

/** A number, a boolean or null, which is printed without quotes. */
interface Literal {
  readonly literal: string;
}

/** Mappings are maps rather than objects, which reorder numeric names and treat `__proto__` specially. */
type Content = string | Literal | Content[] | Map<string, Content>;

/** The characters that YAML allows only as escapes and that JSON.stringify leaves as they are. */
const UNPRINTABLE = /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g;

const LITERAL_TAG: ScalarTag = {
  tag: "!literal",
  default: true,
  identify: isLiteral,
  resolve: (literal) => ({ literal }),
  stringify: ({ value }) => (isLiteral(value) ? value.literal : ""),
};

/** Formats the entries below a root. A directory must precede its contents. */
export function formatDocument(
  entries: readonly Entry[],
  format: "yaml" | "json",
  { lists, scalars = format === "yaml" ? "typed" : "text" }: DocumentOptions,
): string {
  const root = new Map<string, Content>();
  const directories = new Map([["", root]]);
  const put = (key: string, content: Content): void => {
    const slash = key.lastIndexOf("/");
    directories.get(key.slice(0, slash))?.set(key.slice(slash + 1), content);
    if (content instanceof Map) directories.set(key, content);
  };
  for (const { key, value } of entries) {
    if (value === null) put(key, new Map());
    else if (scalars === "text") put(key, value);
    else {
      const content = (lists === "keys" ? null : parseList(key, value)) ?? scalarOf(value);
      put(key, format === "json" && !survivesJsonParsing(content) ? value : content);
    }
  }
  for (const [key, directory] of lists === "keys" ? [...directories].slice(1).toReversed() : []) {
    const items = Array.from({ length: directory.size }, (_, at) =>
      directory.get(itemName(at, directory.size)),
    );
    if (items.every((item) => item !== undefined)) put(key, items);
  }
  if (format === "json") return formatJson(root, "\n");
  const text = stringify(yamlOf(root), {
    compat: "yaml-1.1", // quotes what YAML 1.1 parsers would take for another type, such as `no`
    customTags: (tags) => [LITERAL_TAG, ...tags],
    lineWidth: 0,
    doubleQuotedAsJSON: true,
    blockQuote: "literal",
  });
  return text.slice(0, -1).replaceAll(UNPRINTABLE, unicodeEscape);
}

/** Unquotes booleans and numbers, unless other parsers would drop digits, as from `1.10` or `007`. */
function scalarOf(value: string): Content {
  const isNumber = /^-?\d+(?:\.\d+)?$/.test(value) && String(Number(value)) === value.replace(/\.0$/, "");
  return isNumber || value === "true" || value === "false" ? { literal: value } : value;
}

/** Returns whether every number keeps its text in a parser that uses doubles, which turns `1.0` into `1`. */
function survivesJsonParsing(content: Content): boolean {
  if (typeof content === "string") return true;
  if (isLiteral(content)) return JSON.stringify(JSON.parse(content.literal)) === content.literal;
  return [...content.values()].every(survivesJsonParsing);
}

/** Returns the list for which `apply` stores exactly `text`, or null. */
function parseList(key: string, text: string): Content | null {
  if (!text.startsWith("[") || scanJson(text, 0).outcome !== "valid") return null;
  const depthMax = DEPTH_MAX - parentsOf(key).length - 2;
  const open: Content[] = [];
  scanJson(text, 0, (path, offset, length) => {
    if (path.length > depthMax) return; // the comparison below then fails
    const content = contentOf(text.slice(offset, offset + length));
    const parent = open[path.length - 1];
    if (Array.isArray(parent)) parent.push(content);
    else if (parent instanceof Map) parent.set(String(path.at(-1)), content);
    open[path.length] = content;
  });
  const [list] = open;
  return list !== undefined && formatJson(list, "") === text ? list : null;
}

/** Returns the scalar of a valid JSON token, or the empty container that the token opens. */
function contentOf(token: string): Content {
  if (token === "[") return [];
  if (token === "{") return new Map();
  return token.startsWith('"') ? String(JSON.parse(token)) : { literal: token };
}

function isLiteral(value: unknown): value is Literal {
  return typeof value === "object" && value !== null && "literal" in value;
}

/** Forces double quotes on a merge key and on text with unusual whitespace, which other styles can lose. */
function yamlOf(content: Content): unknown {
  if (content instanceof Map)
    return new Map([...content].map(([name, child]) => [yamlOf(name), yamlOf(child)]));
  if (Array.isArray(content)) return content.map(yamlOf);
  const scalar = new Scalar(content);
  if (!isLiteral(content) && (/^<<$|^\s|[^\S \n]|\s\n| $/.test(content) || content.search(UNPRINTABLE) >= 0))
    scalar.type = Scalar.QUOTE_DOUBLE;
  return scalar;
}

/** `newline` is a line break with the current indentation, or "" for compact output. */
function formatJson(content: Content, newline: string): string {
  if (typeof content === "string") return JSON.stringify(content);
  if (isLiteral(content)) return content.literal;
  const [inner, colon] = newline === "" ? ["", ":"] : [`${newline}  `, ": "];
  const items = Array.isArray(content)
    ? content.map((item) => formatJson(item, inner))
    : [...content].map(([name, child]) => JSON.stringify(name) + colon + formatJson(child, inner));
  const body = items.length === 0 ? "" : inner + items.join(`,${inner}`) + newline;
  return Array.isArray(content) ? `[${body}]` : `{${body}}`;
}
