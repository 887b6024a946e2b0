// Expands references to variables in the values of a file, for `--variables expand`.

import { DEPTH_MAX } from "./tree.ts";

/** Lines that each refer to the previous one twice would otherwise grow exponentially. */
const VALUE_UNITS_MAX = 1024 * 1024;

/** Returns a variable's value, or undefined if it is not set. */
export type Lookup = (name: string) => string | undefined;

export interface Expansion {
  readonly lookup: Lookup;
  /** Whether `$NAME` is a reference too, as in a .env file. Elsewhere it is common in hashes and patterns. */
  readonly isShell: boolean;
  readonly fail: (problem: string) => Error;
}

/**
 * Replaces `${NAME}`, the shell's forms with `-`, `?` and `+`, and Spring's `${NAME:default}`. `$${` stands for a
 * literal `${`. Outside a .env file, other text in braces stays, such as `${server.port}` or `${1}`.
 */
export function expandReferences(text: string, expansion: Expansion, depth: number = 0): string {
  const { lookup, isShell, fail } = expansion;
  if (depth > DEPTH_MAX) throw fail(`references are nested more than ${DEPTH_MAX} levels deep`);
  const reference = /\$(?:\$\{|\{([A-Za-z_]\w*)(:?[-?+]|:|(?=\}))|([A-Za-z_]\w*)|[{(\d])/g;
  let result = "";
  let offset = 0;
  for (let match = reference.exec(text); match !== null; match = reference.exec(text)) {
    const [start, braced, operator = "", bare] = match;
    const name = braced ?? (isShell ? bare : undefined);
    result += text.slice(offset, match.index);
    offset = reference.lastIndex;
    if (name === undefined) {
      if (isShell && start !== "$${") throw fail(`cannot expand ${start}; put the value in single quotes`);
      result += start.replace("$$", "$");
      continue;
    }
    const end = braced === undefined ? offset : closingBrace(text, offset);
    if (end < 0) throw fail(`${start} has no closing brace`);
    const word = text.slice(offset, end);
    // With a colon, the shell's forms treat an empty variable as unset.
    const value = operator.length === 2 ? lookup(name) || undefined : lookup(name);
    if (operator.endsWith("+"))
      result += value === undefined ? "" : expandReferences(word, expansion, depth + 1);
    else if (value !== undefined) result += value;
    else if (/[-:]$/.test(operator)) result += expandReferences(word, expansion, depth + 1);
    else throw fail(`${name} is not set; set it, write \${${name}:-default}, or pass --variables keep`);
    if (result.length > VALUE_UNITS_MAX)
      throw fail("the value is larger than 1 MiB after expanding variables");
    if (braced !== undefined) reference.lastIndex = offset = end + 1;
  }
  return result + text.slice(offset);
}

function closingBrace(text: string, start: number): number {
  for (let at = start, open = 1; at < text.length; at++) {
    if (text[at] === "{") open++;
    if (text[at] === "}" && --open === 0) return at;
  }
  return -1;
}
