// Collects the keys of a configuration file, and rejects those that cannot form a directory tree.

import { lineError } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";

/** The most levels of nesting, which bounds the recursion over a file and stops circular YAML aliases. */
export const DEPTH_MAX = 64;

/** Matches an unpaired surrogate, except those that represent non-UTF-8 bytes. */
const INVALID_SURROGATE = /[\u{d800}-\u{dc7f}\u{dd00}-\u{dfff}]/u;

/** Returns the directories above a relative key, outermost first and without the root. */
export function parentsOf(key: string): string[] {
  const parents: string[] = [];
  for (let end = key.indexOf("/", 1); end > 0; end = key.indexOf("/", end + 1))
    parents.push(key.slice(0, end));
  return parents;
}

export class Tree {
  /** The keys and all their directories except the root. A directory precedes its contents. */
  readonly entries: Map<string, Entry> = new Map();

  /**
   * Adds a key or a directory. `lineOf` is called only for an error.
   *
   * @throws {KvctlError} E_ARGUMENT with the line number
   */
  add(entry: Entry, lineOf: () => number): void {
    const { key, value } = entry;
    const fail = (problem: string): Error =>
      lineError(lineOf(), `${JSON.stringify(key.slice(1))} ${problem}`);
    if (/\/\.{0,2}(?:\/|$)/.test(key)) throw fail('has an empty, "." or ".." path component');
    if (INVALID_SURROGATE.test(key) || INVALID_SURROGATE.test(value ?? ""))
      throw fail("has an unpaired surrogate");
    const parents = parentsOf(key);
    if (parents.length >= DEPTH_MAX) throw fail(`is nested more than ${DEPTH_MAX} levels deep`);
    for (const parent of parents) {
      if (typeof this.entries.get(parent)?.value === "string") throw fail("is below a key that has a value");
      this.entries.set(parent, { key: parent, value: null, ttl: null });
    }
    const previous = this.entries.get(key);
    if (previous !== undefined && (previous.value ?? value) !== null) throw fail("is a duplicate key");
    this.entries.set(key, entry);
  }
}
