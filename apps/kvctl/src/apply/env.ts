// Converts between keys and .env files. util.parseEnv is not used, because it skips invalid lines and
// duplicates without an error.

import { lineError } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { argumentError } from "../errors/kvctl-error.ts";
import { onOneLine } from "../io/escape.ts";
import { shellWord } from "../io/shell-quote.ts";
import type { ParseOptions } from "./file-flags.ts";
import { expandReferences } from "./references.ts";
import { Tree } from "./tree.ts";
import { loadsCode, toVariables } from "./variables.ts";
import { parentsOf } from "../tree/key-path.ts";
import { nameSome } from "../io/pluralize.ts";

/** A carriage return in POSIX shell syntax. A literal one would be read back as a line break. */
const CARRIAGE_RETURN = String.raw`"$(printf '\r')"`;

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", "\n": "" };

/** Variables that are read-only in sh or bash, or whose values can make the shell or the loader run code. */
const SHELL_VARIABLE =
  /^(?:BASH\w*|(?:DY)?LD_\w+|IFS|(?:CD|MAIL)?PATH|PS[0-4]|PROMPT_COMMAND|S?RANDOM|SECONDS|OPTIND|HISTCMD|MAILCHECK|E?UID|PPID|SHELLOPTS)$/;

/**
 * Parses `NAME=value` lines, with optional `export`, quotes and comments.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function parseEnv(text: string, { variables }: ParseOptions): Tree {
  const tree = new Tree();
  let offset = 0;
  let start = 0;
  const lineOf = (): number => text.slice(0, start).split("\n").length;
  const fail = (problem: string): Error => lineError(lineOf(), problem);
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = offset;
    const match = pattern.exec(text);
    if (match !== null) offset = pattern.lastIndex;
    return match;
  };
  // Shells and some dotenv libraries expand variables and others do not, so either reading could be wrong.
  const expand = (value: string): string => {
    if (variables === "keep" || !/\$[\w{(]/.test(value)) return value;
    if (variables === undefined)
      throw fail("the value refers to a variable or a command; pass --variables expand or --variables keep");
    const lookup = (name: string): string | undefined =>
      tree.entries.get(`/${name}`)?.value ?? variables(name);
    return expandReferences(value, { lookup, isShell: true, fail });
  };
  /** Reads adjacent quoted parts, as in `'it'\''s'`. */
  const takeQuoted = (): string => {
    for (let value = ""; ;) {
      if (text.startsWith(CARRIAGE_RETURN, offset)) {
        offset += CARRIAGE_RETURN.length;
        value += "\r";
        continue;
      }
      const [part, single, escaped, double] = take(/'([^']*)'|\\(')|"([^"\\]*(?:\\.[^"\\]*)*)"/sy) ?? [];
      if (part === undefined) return value;
      // Text and escaped characters alternate.
      const runs = double?.split(/\\([nrt\n"\\$`])/) ?? [];
      value +=
        single ??
        escaped ??
        runs.map((run, at) => (at % 2 === 0 ? expand(run) : (ESCAPES[run] ?? run))).join("");
    }
  };
  while (offset < text.length) {
    if (take(/\s+|#[^\n]*/y) !== null) continue;
    start = offset;
    const name = take(/(?:export[ \t]+)?([\p{L}\p{N}_.-]+)[^\S\n]*=/uy)?.[1];
    if (name === undefined) throw fail("expected NAME=value");
    let value: string;
    if (take(/[^\S\n]*(?=["'])/y) === null) {
      const [unquoted = ""] = (take(/[^\n]*/y)?.[0] ?? "").split(/\s#/, 1);
      if (/^\s*`/.test(unquoted)) throw fail("commands are not run; put the value in single quotes");
      if (typeof variables === "function" && unquoted.includes("\\$"))
        throw fail("put a value with \\$ in quotes");
      value = expand(unquoted.trim());
      if (/^[“”‘’]/.test(value)) throw fail("replace the typographic quotes with plain ones");
    } else {
      value = takeQuoted();
      if (take(/[^\S\n]*(?:#[^\n]*)?(?:\n|$)/y) === null)
        throw fail("unclosed quote, or text after the closing quote");
    }
    tree.add({ key: `/${name}`, value, ttl: null }, lineOf);
  }
  return tree;
}

/**
 * Formats files as assignments that a shell can source, and warns if another parser would read other values.
 * `allowed` names the variables that may load code.
 *
 * @throws {KvctlError} E_ARGUMENT if a key cannot be assigned safely, or two keys get the same name
 */
export function formatEnv(
  entries: readonly Entry[],
  warn: (text: string) => void,
  allowed: readonly string[],
): string[] {
  const variables = toVariables(entries);
  for (const variable of variables.filter(({ name }) => !allowed.includes(name))) {
    const { key, name } = variable;
    const remedy = `if that is intended, pass --allow-env ${name}`;
    if (name === "ENV" ? loadsCode(variable) : SHELL_VARIABLE.test(name))
      throw argumentError(`${onOneLine(key)} would set ${name}, which controls the shell; ${remedy}`);
    if (loadsCode(variable)) warn(`${onOneLine(key)} sets ${name}, which can load code; ${remedy}`);
  }
  const report = (affected: readonly Pick<Entry, "key">[], problem: string): void => {
    if (affected.length > 0) warn(`${nameSome(affected.map(({ key }) => onOneLine(key)))}: ${problem}`);
  };
  const filled = new Set(entries.flatMap(({ key }) => parentsOf(key)));
  report(
    entries.filter(({ key, value }) => value === null && !filled.has(key)),
    "an empty directory is omitted; --format yaml keeps it",
  );
  report(
    variables.filter(({ key, name }) => name !== key.slice(1).replaceAll("/", "_")),
    "renamed with _ to form a variable name; --format yaml keeps the name",
  );
  report(
    variables.filter(({ value }) => portableWord(value) === null),
    "quoted for sh, but dotenv or node --env-file may read another value; use kvctl exec instead",
  );
  return variables.map(({ name, value }) => {
    const word = portableWord(value) ?? shellWord(value).replaceAll("\r", () => `'${CARRIAGE_RETURN}'`);
    return `${name}=${word}`;
  });
}

/** Quotes a value so that sh, dotenv and `node --env-file` agree on it. Returns null if no such form exists. */
function portableWord(value: string): string | null {
  // Even in single quotes, python-dotenv expands ${NAME} and reads \\ and \' as escapes.
  if (/\r|\$\{|\\(?:\\|$)/.test(value)) return null;
  if (!value.includes("'")) return shellWord(value);
  return /["\\$`]/.test(value) ? null : `"${value}"`;
}
