// Collects the keys of a configuration file, and rejects those that cannot form a directory tree.

import { lineError } from "../dump/format.ts";
import type { Entry } from "../dump/format.ts";
import { onOneLine } from "../io/escape.ts";
import { parentOf, parentsOf } from "../tree/key-path.ts";

/** The most levels of nesting, which bounds the recursion over a file and stops circular YAML aliases. */
export const DEPTH_MAX = 64;

/** Matches an unpaired surrogate, except those that represent non-UTF-8 bytes. */
const INVALID_SURROGATE = /[\u{d800}-\u{dc7f}\u{dd00}-\u{dfff}]/u;

/** Names a list's item. Traefik and listings sort keys as text, so all names in a list have the same width. */
export function itemName(index: number, count: number): string {
  return String(index).padStart(String(count - 1).length, "0");
}

export class Tree {
  /** The keys and all their directories except the root. A directory precedes its contents. */
  readonly entries: Map<string, Entry> = new Map();
  /** What each directory was in its YAML or JSON document. */
  readonly collections: Map<string, "mapping" | "list"> = new Map();

  /**
   * Adds a key or a directory. `lineOf` is called only for an error.
   *
   * @throws {KvctlError} E_ARGUMENT with the line number
   */
  add(entry: Entry, lineOf: () => number): void {
    const { key, value } = entry;
    const fail = (problem: string): Error =>
      lineError(lineOf(), `${JSON.stringify(key.slice(1))} ${problem}`);
    if (/\/\.{0,2}(?:\/|$)/.test(key))
      throw fail('has an empty, "." or ".." path component; rename it, or quote its mapping as one value');
    if (INVALID_SURROGATE.test(key) || INVALID_SURROGATE.test(value ?? ""))
      throw fail("has an unpaired surrogate");
    const parents = parentsOf(key);
    if (parents.length >= DEPTH_MAX) throw fail(`is nested more than ${DEPTH_MAX} levels deep`);
    for (const parent of parents) {
      if (typeof this.entries.get(parent)?.value === "string")
        throw fail("is below a key that has a value; rename one of them");
      this.entries.set(parent, { key: parent, value: null, ttl: null });
    }
    const previous = this.entries.get(key);
    if (previous !== undefined && (previous.value ?? value) !== null)
      throw fail("is a duplicate key; remove one of them");
    this.entries.set(key, entry);
  }

  /** Merges a later layer into this tree. Mappings merge, and a value or a list replaces what was there. */
  overlay(layer: Tree, warn: (text: string) => void): void {
    const replaced = new Set<string>();
    for (const key of this.entries.keys()) {
      const parent = parentOf(key);
      if (replaced.has(parent)) replaced.add(key);
      else if (layer.entries.has(key) && !(this.#isMapping(key) && layer.#isMapping(key))) {
        // This happens by accident if all of a section's lines are commented out.
        if (this.#isMapping(key))
          warn(`${onOneLine(key)}: a value replaces the earlier mapping; to keep it, write {}`);
        replaced.add(key);
      }
    }
    for (const key of replaced) {
      this.entries.delete(key);
      this.collections.delete(key);
    }
    for (const [key, entry] of layer.entries) this.entries.set(key, entry);
    for (const [key, kind] of layer.collections) this.collections.set(key, kind);
  }

  /** Returns the keys of the mappings that have no contents. */
  emptyMappings(): string[] {
    const filled = new Set(Array.from(this.entries.keys(), parentOf));
    return [...this.collections.keys()].filter((key) => this.#isMapping(key) && !filled.has(key));
  }

  /** Reports whether a key is a list that is stored as numbered keys, or is below one. */
  isInList(key: string): boolean {
    return [...parentsOf(key), key].some((path) => this.collections.get(path) === "list");
  }

  #isMapping(key: string): boolean {
    return this.entries.get(key)?.value === null && this.collections.get(key) !== "list";
  }
}
