// Visits and counts the keys of a range in byte order. A walk keeps no state between calls: it stops when its budget is
// spent and returns the key at which to continue, so the tree may change in between.

import { compareText, sortByText } from "@kv/shared/byte-strings";
import type { ChildMap } from "../child-map.ts";
import type { StoreNode } from "../node.ts";
import type { Rules } from "../preconditions.ts";
import { KEYS_ROOT, nameOf, pathOfKey, RELATIVE_NAME, type Position } from "../key-space/key-mapping.ts";
import type { KeyRange } from "./requests.ts";
import {
  forEachSlot,
  isSubtree,
  keysBelow,
  nodeOf,
  SlotIndex,
  valueFileOf,
  weightOf,
  type Slot,
} from "../key-space/slots.ts";
import type { Bounds } from "../key-space/bounds.ts";

/** The work of one slice, in visited slots. It takes 1 to 2 ms. */
const SLICE_WORK = 4_096;

/** The work of adding a child to a sorted index. */
const INDEX_WORK = 4;

/** A directory with up to this many children is sorted whenever it is visited. */
const UNINDEXED_MAX = 32;

/** A call that cannot pause scans a directory whose index is incomplete, and adds this fraction to the index. */
const INDEXED_PER_SCAN = 1 / 128;

/** The keys below one directory. They all start with `prefix`, which the bounds omit. */
export interface Span extends Bounds {
  readonly directory: StoreNode;
  readonly prefix: string;
  /** The position of the directory's children. */
  readonly position: Position;
}

/** The work that a call may still do. It is Infinity for a call that cannot pause. */
export interface Budget {
  left: number;
}

export interface Visitor {
  /** Returns false to end the walk. `key` is `prefix + name`. */
  file(key: string, file: StoreNode, prefix: string, name: string): boolean;
  /** Called before the walk enters a directory of which it selects every key. Returns true to skip those keys. */
  subtree?(directory: StoreNode): boolean;
}

export function sliceBudget(): Budget {
  return { left: SLICE_WORK };
}

export function boundsOf({ key, rangeEnd }: KeyRange): Bounds {
  if (rangeEnd === "") return { from: key, to: `${key}\0` };
  return { from: key, to: rangeEnd === "\0" ? null : rangeEnd };
}

export function includes({ from, to }: Bounds, key: string): boolean {
  return compareText(key, from) >= 0 && (to === null || compareText(key, to) < 0);
}

export function overlaps(a: Bounds, b: Bounds): boolean {
  return includes(a, b.from) || includes(b, a.from);
}

/** Returns the part of `bounds` that starts with `prefix`, without that prefix, or null. `prefix` ends in a slash. */
export function clip({ from, to }: Bounds, prefix: string): Bounds | null {
  if (to !== null && compareText(prefix, to) >= 0) return null;
  const startsInside = from.startsWith(prefix);
  if (!startsInside && compareText(prefix, from) < 0) return null;
  return {
    from: startsInside ? from.slice(prefix.length) : "",
    to: to?.startsWith(prefix) === true ? to.slice(prefix.length) : null,
  };
}

/** Returns the file of a key, or null. */
export function fileOf({ tree }: Rules, key: string): StoreNode | null {
  return key === "" ? null : valueFileOf(tree.look(KEYS_ROOT + pathOfKey(key)));
}

export function spansIn({ tree }: Rules, bounds: Bounds): Span[] {
  const root = tree.look(KEYS_ROOT);
  return root === null ? [] : spansOf(root, bounds);
}

/** Returns the spans of a range in order. Relative keys sort both before and after the absolute ones. */
function spansOf(root: StoreNode, bounds: Bounds): Span[] {
  const { from, to } = bounds;
  const spans: Span[] = [];
  const directory = root.children?.get(RELATIVE_NAME);
  const addRelative = (start: string, end: string | null): void => {
    if (directory?.isDirectory === true && (end === null || compareText(start, end) < 0))
      spans.push({ directory, prefix: "", position: "relative", from: start, to: end });
  };
  addRelative(from, to !== null && compareText(to, "/") < 0 ? to : "/");
  const absolute = clip(bounds, "/");
  if (absolute !== null) spans.push({ directory: root, prefix: "/", position: "top", ...absolute });
  addRelative(compareText(from, "0") > 0 ? from : "0", to);
  return spans;
}

/** Visits the keys of the spans. Returns the key at which to continue, or null at the end. */
export function walkKeys(spans: readonly Span[], budget: Budget, visitor: Visitor): string | null {
  const open: { readonly span: Span; slots: Iterator<Slot> | null }[] = [];
  const enter = (span: Span | null): void => void (span !== null && open.push({ span, slots: null }));
  for (const span of spans.toReversed()) enter(span);
  for (let frame = open.at(-1); frame !== undefined; frame = open.at(-1)) {
    const { span } = frame;
    const isFirst = frame.slots === null;
    if (frame.slots === null) {
      const head = soleHeadOf(span);
      const isSkipped =
        head === null && span.position === "inner" && isWhole(span) && visitor.subtree?.(span.directory);
      if (head !== null || isSkipped === true) {
        open.pop();
        if (head !== null) enter(spanAt(span, head));
        continue;
      }
      frame.slots = sortedSlots(span, budget);
      if (frame.slots === null) return span.prefix + span.from;
    }
    const { done, value: slot } = frame.slots.next();
    if (done === true) {
      open.pop();
      continue;
    }
    // The way down to the first key is free. Otherwise a slice in a deep tree could end before it makes progress.
    const isFree = isFirst && compareText(slot.name, span.from) <= 0;
    if (!isFree && budget.left-- <= 0) return span.prefix + slot.name;
    if (isSubtree(slot)) enter(spanAt(span, slot.name));
    else {
      const file = valueFileOf(nodeOf(slot));
      if (file !== null && !visitor.file(span.prefix + slot.name, file, span.prefix, slot.name)) return null;
    }
  }
  return null;
}

/** Returns the number of keys in the spans, or null if an index needs more work first. */
export function countKeys(spans: readonly Span[], budget: Budget): number | null {
  const open: (Span | null)[] = [...spans];
  let count = 0;
  for (let span = open.pop(); span !== undefined; span = open.pop()) {
    if (span === null) continue;
    const { directory, from, to } = span;
    const sole = soleHeadOf(span);
    if (sole !== null) open.push(spanAt(span, sole));
    else if (isWhole(span))
      count += span.position === "top" ? absoluteKeysIn(directory) : keysBelow(directory);
    else {
      // The slots at both ends may be selected in part.
      const [first, last] = [headOf(from), to === null ? null : headOf(to)];
      if (first !== null && first !== from) open.push(spanAt(span, first));
      if (last !== null) open.push(spanAt(span, last));
      const weight = weightBetween(span, last ?? to, budget);
      if (weight === null) return null;
      count += weight;
    }
  }
  return count;
}

function isWhole({ from, to }: Bounds): boolean {
  return from === "" && to === null;
}

function absoluteKeysIn({ children }: StoreNode): number {
  return (children?.totalKeys ?? 0) - keysBelow(children?.get(RELATIVE_NAME));
}

/** Returns a key up to and including its first slash, or null if it has none. */
function headOf(key: string): string | null {
  const slash = key.indexOf("/");
  return slash < 0 ? null : key.slice(0, slash + 1);
}

/** Returns the slot that holds all keys of a span, if there is one. Such a span needs no sorting. */
function soleHeadOf({ from, to }: Bounds): string | null {
  const head = headOf(from);
  if (head === null || to === null) return null;
  return compareText(to, `${head.slice(0, -1)}0`) <= 0 ? head : null;
}

/** Returns the part of a span in the slot `head`, or null if it has no keys. */
function spanAt(span: Span, head: string): Span | null {
  const directory = span.directory.children?.get(nameOf(head.slice(0, -1), span.position, false));
  const bounds = clip(span, head);
  if (directory === undefined || bounds === null || keysBelow(directory) === 0) return null;
  return { directory, prefix: span.prefix + head, position: "inner", from: bounds.from, to: bounds.to };
}

/** Returns the slots of a span, or null if the directory's index needs more work first. */
function sortedSlots(span: Span, budget: Budget): Iterator<Slot> | null {
  const from = headOf(span.from) ?? span.from;
  const index = indexOf(span, budget);
  if (index === "pause") return null;
  if (index !== null) return index.slots.from(from, span.to);
  return sortByText(scan(span, { from, to: span.to }, budget), ({ name }) => name).values();
}

function weightBetween(span: Span, to: string | null, budget: Budget): number | null {
  const index = indexOf(span, budget);
  if (index === "pause") return null;
  if (index !== null) return index.slots.sum(span.from, to, weightOf);
  return scan(span, { from: span.from, to }, budget).reduce((sum, slot) => sum + weightOf(slot), 0);
}

function scan({ directory, position }: Span, bounds: Bounds, budget: Budget): Slot[] {
  const slots: Slot[] = [];
  const select = (slot: Slot): void => void (includes(bounds, slot.name) && slots.push(slot));
  for (const child of directory.children?.values() ?? []) forEachSlot(child, position, select);
  if (bounds.from === "") budget.left -= directory.children?.size ?? 0;
  return slots;
}

/** Returns a directory's complete index, after working on it. Null means that the caller has to scan. */
function indexOf({ directory: { children }, position }: Span, budget: Budget): SlotIndex | null | "pause" {
  if (children === null || children.size <= UNINDEXED_MAX) return null;
  const index = (children.slotIndex ??= new SlotIndex(position));
  const before = index.covered;
  const isComplete = children.extend(index, indexingCount(children, budget));
  budget.left -= (index.covered - before) * INDEX_WORK;
  if (isComplete) return index;
  return Number.isFinite(budget.left) ? "pause" : null;
}

function indexingCount({ size }: ChildMap, { left }: Budget): number {
  if (Number.isFinite(left)) return Math.max(UNINDEXED_MAX, Math.floor(left / INDEX_WORK));
  return Math.max(SLICE_WORK / INDEX_WORK, Math.floor(size * INDEXED_PER_SCAN));
}
