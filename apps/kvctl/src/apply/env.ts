// Converts between keys and .env files. util.parseEnv is not used, because it skips invalid lines and
// duplicates without an error.

import { lineError } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { argumentError } from "../errors.ts";
import { shellWord } from "../io/shell-quote.ts";
import { Tree } from "./tree.ts";

/** A carriage return in POSIX shell syntax. A literal one would be read back as a line break. */
const CARRIAGE_RETURN = String.raw`"$(printf '\r')"`;

const ESCAPES: Readonly<Record<string, string>> = { n: "\n", r: "\r", t: "\t", "\n": "" };

/** Variables that are read-only in sh or bash, or whose values can make the shell or the loader run code. */
const SHELL_VARIABLE =
  /^(?:BASH\w*|(?:DY)?LD_\w+|ENV|IFS|(?:CD|MAIL)?PATH|PS[0-4]|PROMPT_COMMAND|S?RANDOM|SECONDS|OPTIND|HISTCMD|MAILCHECK|E?UID|PPID|SHELLOPTS)$/;

/**
 * Parses `NAME=value` lines, with optional `export`, quotes and comments.
 *
 * @throws {KvctlError} E_ARGUMENT with the line number
 */
export function parseEnv(text: string): Tree {
  const tree = new Tree();
  let offset = 0;
  let start = 0;
  const lineOf = (): number => text.slice(0, start).split("\n").length;
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = offset;
    const match = pattern.exec(text);
    if (match !== null) offset = pattern.lastIndex;
    return match;
  };
  // Shells and some dotenv libraries expand variables and others do not, so either reading could be wrong.
  const checkLiteral = (value: string): string => {
    if (!/\$[\w{(]|^`/.test(value)) return value;
    throw lineError(lineOf(), "variables and commands are not expanded; put the value in single quotes");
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
      checkLiteral(`"${double?.replaceAll(/\\./gs, " ") ?? ""}`);
      value +=
        single ?? escaped ?? double?.replaceAll(/\\([nrt\n"\\$`])/g, (_, c: string) => ESCAPES[c] ?? c);
    }
  };
  while (offset < text.length) {
    if (take(/\s+|#[^\n]*/y) !== null) continue;
    start = offset;
    const name = take(/(?:export[ \t]+)?([\p{L}\p{N}_.-]+)[^\S\n]*=/uy)?.[1];
    if (name === undefined) throw lineError(lineOf(), "expected NAME=value");
    let value: string;
    if (take(/[^\S\n]*(?=["'])/y) === null) {
      const [unquoted = ""] = (take(/[^\n]*/y)?.[0] ?? "").split(/\s#/, 1);
      value = checkLiteral(unquoted.trim());
      if (/^[“”‘’]/.test(value)) throw lineError(lineOf(), "replace the typographic quotes with plain ones");
    } else {
      value = takeQuoted();
      if (take(/[^\S\n]*(?:#[^\n]*)?(?:\n|$)/y) === null)
        throw lineError(lineOf(), "unclosed quote, or text after the closing quote");
    }
    tree.add({ key: `/${name}`, value, ttl: null }, lineOf);
  }
  return tree;
}

/**
 * Formats files as assignments that a shell can source. Characters that a name cannot have become `_`.
 *
 * @throws {KvctlError} E_ARGUMENT if a key cannot be assigned safely, or two keys get the same name
 */
export function formatEnv(entries: readonly Entry[]): string[] {
  const keys = new Map<string, string>();
  return entries.flatMap(({ key, value }) => {
    if (value === null) return [];
    const name = key.slice(1).replaceAll(/\W|^(?=\d)/gu, "_");
    const other = keys.get(name);
    if (other !== undefined) throw argumentError(`${other} and ${key} both map to the variable ${name}`);
    if (SHELL_VARIABLE.test(name)) throw argumentError(`${key} would set ${name}, which controls the shell`);
    if (value.includes("\0")) throw argumentError(`${key} has a NUL byte, which a variable cannot hold`);
    keys.set(name, key);
    return `${name}=${shellWord(value).replaceAll("\r", () => `'${CARRIAGE_RETURN}'`)}`;
  });
}
