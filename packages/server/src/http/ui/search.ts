// Recursive text search in key names and values.

import type { NodeVisitor } from "./walk.ts";

/** Maximum number of hits returned. */
const HIT_LIMIT = 100;
/** Characters of context on each side of a match in a value. */
const AROUND_UNITS = 60;

/** A key whose name or value matches. */
export interface Hit {
  readonly key: string;
  readonly dir: boolean;
  /** The match with its context, or null if the name matched. */
  readonly around: readonly [before: string, found: string, after: string] | null;
}

/** Searches for a string. The search is case-sensitive only if it contains upper case. */
export class Search implements NodeVisitor {
  readonly hits: Hit[] = [];
  readonly #pattern: RegExp;
  /** Path prefixes of the open directories. */
  readonly #prefixes: string[] = [];
  readonly #root: string;
  #hasMore = false;

  /** `root` is the directory to search, or "" for all keys. */
  constructor(text: string, root: string) {
    this.#root = root;
    this.#pattern = new RegExp(literal(text), text === text.toLowerCase() ? "i" : "");
  }

  /** Whether the hit limit was exceeded. */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  isDone(): boolean {
    return this.#hasMore;
  }

  node(name: string, value: string | null): void {
    const prefix = this.#prefixes.at(-1);
    const isRoot = prefix === undefined;
    if (this.#hasMore) return;
    const isInName = !isRoot && this.#pattern.test(name);
    const found = isInName || value === null ? null : this.#pattern.exec(value);
    if (isInName || found !== null) this.#add((prefix ?? "") + name, value, found);
    if (value === null) this.#prefixes.push(isRoot ? `${this.#root}/` : `${prefix}${name}/`);
  }

  leave(): void {
    this.#prefixes.pop();
  }

  #add(key: string, value: string | null, found: RegExpExecArray | null): void {
    if (this.hits.length === HIT_LIMIT) {
      this.#hasMore = true;
      return;
    }
    this.hits.push({
      key: key === "" ? this.#root : key,
      dir: value === null,
      around: found && around(found),
    });
  }
}

/** Escapes a string for use in a regular expression. */
function literal(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
}

function around({ index, input, 0: text }: RegExpExecArray): readonly [string, string, string] {
  const end = index + text.length;
  return [input.slice(Math.max(0, index - AROUND_UNITS), index), text, input.slice(end, end + AROUND_UNITS)];
}
