// Serializes a listing as JSON lines: its index, the selected nodes and an end line. Hot path.

import { compareText } from "@kv/shared/byte-strings";
import type { Listing, StoreEvent } from "@kv/store";
import { BinaryValue, storedValueOf } from "@kv/store/internal";
import { nextIteration } from "../scheduling/time-slicing.ts";
import { nodeParts } from "./chunks.ts";
import { isMark, MARKS_PER_DIRECTORY } from "../api/apply-runs.ts";
import type { LocalState } from "../api/local-state.ts";
import { keyNames, type WalkedNode } from "./key-pieces.ts";
import { nodeJson } from "./node-json.ts";
import { flatten, walkNodes } from "./node-walk.ts";

/** A longer page is streamed. A directory that the store copies in one step has about the same limit. */
const PAGE_UNITS_MAX = 256 * 1024;

/** Selects the lines of a listing. Paths are clean store paths. */
export interface ListOptions {
  readonly path: string;
  readonly recursive: boolean;
  readonly after: string | null;
  /** Infinity for no limit. */
  readonly limit: number;
  readonly values: boolean;
  /** Includes the hidden descendants, except kvctl's marks. */
  readonly hidden: boolean;
  /** Starts with the directory itself. */
  readonly self: boolean;
}

/** Reads one node beyond the limit, which shows whether there are more. @throws {EtcdError} 100 or 104. */
export function readPage(
  store: LocalState["store"],
  { path, recursive, hidden, after, limit }: ListOptions,
): StoreEvent | Listing {
  const count = limit + 1 + (hidden ? MARKS_PER_DIRECTORY : 0);
  return store.read(path, { recursive, sorted: true, hidden }, { after, count });
}

/** Yields the body in parts. Null marks the end of a slice of work. */
export function* listingParts(
  index: number,
  read: StoreEvent | Listing,
  options: ListOptions,
): Generator<string | null, void, void> {
  yield firstLine(index);
  let count = 0;
  for (const node of walkNodes(read)) {
    if (node === null) yield null;
    if (node === null || isOmitted(node, options) || (count === 0 && !mayStart(node, options))) continue;
    if (++count > options.limit) break;
    yield* nodeParts(options.values ? node : withoutValue(node));
    yield "\n";
  }
  yield lastLine(count > options.limit);
}

/** Returns the body for a directory that the store has copied, without the cost of generators. */
export function copyText(index: number, read: StoreEvent, options: ListOptions): string {
  let text = firstLine(index);
  let count = 0;
  for (const node of flatten(read.node)) {
    if (isOmitted(node, options) || (count === 0 && !mayStart(node, options))) continue;
    if (++count > options.limit) break;
    text += `${nodeJson(options.values ? node : withoutValue(node))}\n`;
  }
  return text + lastLine(count > options.limit);
}

/** Returns the body for a page of a large directory, or null if it is too long. Closes the listing. */
export async function pageText(
  index: number,
  listing: Listing,
  options: ListOptions,
): Promise<string | null> {
  let text = "";
  try {
    for (const part of listingParts(index, listing, options)) {
      if (part === null) await nextIteration();
      else text += part;
      if (text.length > PAGE_UNITS_MAX) return null;
    }
    return text;
  } finally {
    listing.close();
  }
}

/** Returns the line that starts a listing. */
export const firstLine = (index: number): string => `{"index":${index}}\n`;
/** Returns the line that ends a listing. */
export const lastLine = (more: boolean): string => `{"end":true,"more":${more}}\n`;

function isOmitted(node: WalkedNode, { path, hidden }: ListOptions): boolean {
  return hidden && isMark(node) && node.key !== path;
}

/** Reports whether the page may start with this node. */
function mayStart(node: WalkedNode, { path, after, self }: ListOptions): boolean {
  if (node.dir && node.key === path && !self) return false;
  return after === null || isAfter(keyNames(node), after.split("/"));
}

/** Compares component by component, which is the order of a depth-first walk: `/a/b` comes before `/a-b`. */
function isAfter(names: readonly string[], others: readonly string[]): boolean {
  const at = names.findIndex((name, depth) => name !== others[depth]);
  return at >= 0 && compareText(names[at] ?? "", others[at] ?? "") > 0;
}

/** A spread would convert a binary value to text. */
function withoutValue(node: WalkedNode): WalkedNode {
  if (!(storedValueOf(node) instanceof BinaryValue)) return { ...node, value: null };
  const { key, dir, expiration, ttl, nodes, modifiedIndex, createdIndex, lease } = node;
  return { key, value: null, dir, expiration, ttl, nodes, modifiedIndex, createdIndex, lease };
}
