// Converts a directory that `kvctl apply` wrote to the input of a schema.
//
// Stored values have no types: `12` can be a number or a string. Each key therefore has a preferred reading, such as
// the number, and gets its plain reading, the text, if the schema reports an issue at its path.

import { parseJson } from "@kv/shared/parse-json";
import type { Node } from "./schemas.ts";

/** The part of a schema's issue that locates it. */
interface Issue {
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The input for a schema, in which the keys that the schema rejects fall back to their plain reading. */
export class DirectoryInput {
  readonly #root: Node;
  /** The paths that have two readings, and use the preferred one. A path only ever moves from here to `#plain`. */
  readonly #preferred = new Set<string>();
  readonly #plain = new Set<string>();

  constructor(root: Node) {
    this.#root = root;
  }

  /** Returns a new object with the current readings. */
  build(): unknown {
    const result: { root?: unknown } = {};
    const pending = [{ node: this.#root, path: "", parent: result as object, name: "root" }];
    const filled = directoriesWithFiles(this.#root);
    for (const { node, path, parent, name } of pending) {
      const children = (node.nodes ?? []).filter((child) => !child.dir || filled.has(child));
      children.sort((a, b) => (a.key < b.key ? -1 : 1));
      const plain = node.dir ? {} : (node.value ?? "");
      const preferred = typeof plain === "string" ? typedValue(plain) : isList(children) ? [] : plain;
      const value = this.#plain.has(path) ? plain : preferred;
      if (value !== plain) this.#preferred.add(path);
      // An assignment to `__proto__` would replace the prototype.
      Object.defineProperty(parent, name, { value, enumerable: true, writable: true, configurable: true });
      if (typeof value !== "object" || value === null) continue;
      for (const [position, child] of children.entries()) {
        const childName = Array.isArray(value) ? String(position) : nameOf(child);
        pending.push({ node: child, path: `${path}/${childName}`, parent: value, name: childName });
      }
    }
    return result.root;
  }

  /** Gives the key of an issue its plain reading. Returns false if it has no other reading. */
  fallBack(issue: Issue): boolean {
    const path = pathOf(issue);
    if (!this.#preferred.delete(path)) return false;
    this.#plain.add(path);
    return true;
  }
}

/** Returns the path of an issue, in the form of a relative key. */
export function pathOf({ path = [] }: Issue): string {
  return path.map((step) => `/${String(typeof step === "object" ? step.key : step)}`).join("");
}

/** An apply creates and removes empty directories after its transaction, so they are not part of the value. */
function directoriesWithFiles(root: Node): Set<Node> {
  const nodes = [root];
  for (const node of nodes) for (const child of node.nodes ?? []) nodes.push(child);
  const filled = new Set<Node>();
  for (const node of nodes.toReversed())
    if (node.nodes?.some((child) => !child.dir || filled.has(child)) === true) filled.add(node);
  return filled;
}

/** Returns the null, boolean, number, list or object that a stored text spells, or else the text. */
function typedValue(text: string): unknown {
  if (text === "") return null;
  if (/^(?:True|TRUE|False|FALSE)$/.test(text)) return text.toLowerCase() === "true";
  const parsed = parseJson(text.replace(/(?<=^-?)\.(?=\d)/, "0."));
  // A long ID would lose digits.
  if (Number.isInteger(parsed) && !Number.isSafeInteger(parsed) && /^-?\d+$/.test(text)) return text;
  return parsed === undefined || parsed === null || typeof parsed === "string" ? text : parsed;
}

/** Returns whether sorted nodes are numbered from 0, as by `--lists keys`. */
function isList(children: readonly Node[]): boolean {
  const names = children.map(nameOf);
  return names.length > 0 && names.every((name, position) => /^\d+$/.test(name) && Number(name) === position);
}

function nameOf({ key }: Node): string {
  return key.slice(key.lastIndexOf("/") + 1);
}
