// Recursive text search in key paths and values.

import { keyOfPath } from "@kv/store/internal";
import { KEYS_NAMESPACE } from "../../entries/v2/request.ts";
import { concatenate, keyPieces, type WalkedNode } from "../../streams/key-pieces.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { NodeVisitor } from "./key-reader.ts";

/** Maximum number of hits returned. */
const HIT_LIMIT = 100;
/** The search also stops once the keys of its hits have this total length. */
const KEYS_LIMIT_UNITS = 100_000;
/** Characters of context on each side of a match in a value. */
const AROUND_UNITS = 60;

/** A key whose path or value matches. */
export interface Hit {
  readonly key: string;
  readonly dir: boolean;
  /** The match with its context, or null if the path matched. */
  readonly around: readonly [before: string, found: string, after: string] | null;
}

/** Collects the first keys that contain a string. */
export class Search implements NodeVisitor {
  readonly recursive = true;
  readonly hits: Hit[] = [];
  readonly #pattern: RegExp;
  readonly #textUnits: number;
  #keyUnits = 0;
  #hasMore = false;

  constructor(text: string) {
    this.#pattern = searchPattern(text);
    this.#textUnits = text.length;
  }

  /** Returns whether the hit limit was exceeded. */
  isDone(): boolean {
    return this.#hasMore;
  }

  node(node: WalkedNode, isRequested: boolean): void {
    if (this.#hasMore) return;
    const { dir, value } = node;
    const key = clientKey(node.key);
    const isInPath = key !== "/" && namesOf(key).some((name) => this.#isIn(name, isRequested));
    const found = isInPath || value === null ? null : this.#pattern.exec(value);
    if (!isInPath && found === null) return;
    if (this.hits.length === HIT_LIMIT || this.#keyUnits > KEYS_LIMIT_UNITS) this.#hasMore = true;
    // `key` is a flattened copy, which the hit would keep alive until the search ends.
    else
      this.hits.push({
        key: concatenate(keyPieces(node, KEYS_NAMESPACE.length)) || "/",
        dir,
        around: found && around(found),
      });
    this.#keyUnits += key.length;
  }

  /** A match must reach the last component, or the contents of one matching directory would fill the results. */
  #isIn(name: string, isRequested: boolean): boolean {
    const start = isRequested ? 0 : Math.max(0, name.lastIndexOf("/") + 1 - this.#textUnits);
    return this.#pattern.test(name.slice(start));
  }
}

/** Returns the names under which a user may know a key: its path, and its v3 key if that differs. */
export function namesOf(path: string): readonly string[] {
  const v3Key = keyOfPath(path);
  return v3Key === null || v3Key === path ? [path] : [path, v3Key];
}

/** Returns a pattern that finds `text`. It is case-sensitive only if the text contains upper case. */
export function searchPattern(text: string): RegExp {
  return new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), text === text.toLowerCase() ? "i" : "");
}

function around({ index, input, 0: text }: RegExpExecArray): readonly [string, string, string] {
  const end = index + text.length;
  // A slice would keep the whole text of a raw value alive.
  return structuredClone([
    input.slice(Math.max(0, index - AROUND_UNITS), index),
    text,
    input.slice(end, end + AROUND_UNITS),
  ]);
}
