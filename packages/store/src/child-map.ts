// A hash table of a directory's children, in insertion order. A Map in V8 14 internalizes every string key,
// which costs 0.6 µs and extra memory for each new name. This table compares a name in place within the path.
// Hot path.
//
//   #slots:  hash, position + 1 | 0, 0 | hash, position + 1 | …      open addressing; null for small directories
//   #nodes:  node, node, null (removed), node, …

import type { SlotIndex } from "./key-space/slots.ts";
import { NameIndex } from "./name-index.ts";
import type { StoreNode } from "./node.ts";

/** Directories with up to this many children use a linear search. */
const LINEAR_SEARCH_MAX = 8;

// The hash is seeded per process to prevent hash flooding. The seed affects only lookup time.
// signed like the slots, because it is the hash of the empty name
const HASH_START = (Math.random() * 2 ** 32) | 0;
const HASH_FACTOR = Math.trunc(Math.random() * 2 ** 32) | 1;

/** An order of the children. It is built in steps, and once it is complete every write keeps it complete. */
export interface ChildIndex {
  /** The number of positions in the `ChildMap` that the index covers. The map maintains it. */
  covered: number;
  add(node: StoreNode): void;
  delete(node: StoreNode): void;
}

/**
 * Maps names to children. If the map changes during iteration, each child that remains is visited exactly
 * once. Children that are added or removed may or may not be visited.
 */
export class ChildMap implements ReadonlyMap<string, StoreNode> {
  #nodes: (StoreNode | null)[] = [];
  #slots: Int32Array | null = null;
  #size = 0;
  /** Null unless the directory has been read in pages. */
  #index: NameIndex<StoreNode> | null = null;
  /** Null unless the directory is large and has been read as a range of flat keys. @internal */
  slotIndex: SlotIndex | null = null;
  /** Length of the directory's full path in UTF-16 units; 0 for the root. Stored here so that files do not pay for it. */
  readonly pathLength: number;
  // The cost of all descendants, the number of files among them, and the number of visible files. See usage.ts.
  /** @internal */
  totalBytes = 0;
  /** @internal */
  totalFiles = 0;
  /** @internal */
  totalKeys = 0;

  constructor(pathLength: number = 0) {
    this.pathLength = pathLength;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the child named `text[start, end)`. */
  find(text: string, start: number, end: number): StoreNode | undefined {
    const position = this.#positionOf(text, start, end);
    return position === -1 ? undefined : (this.#nodes[position] ?? undefined);
  }

  get(name: string): StoreNode | undefined {
    return this.find(name, 0, name.length);
  }

  has(name: string): boolean {
    return this.#positionOf(name, 0, name.length) !== -1;
  }

  /** Adds a node. Its name must not be in use. */
  add(node: StoreNode): void {
    const capacity = this.#slots === null ? LINEAR_SEARCH_MAX : mostNodesIn(this.#slots.length / 2);
    if (this.#nodes.length >= capacity) this.#rebuild();
    if (this.#slots !== null) put(this.#slots, hashOfName(node), this.#nodes.length);
    this.#nodes.push(node);
    this.#size++;
    if (this.#index?.covered === this.#nodes.length - 1) this.extend(this.#index, 1);
    if (this.slotIndex?.covered === this.#nodes.length - 1) this.extend(this.slotIndex, 1);
  }

  /** Removes a child and reports whether it existed. */
  delete(name: string): boolean {
    const position = this.#positionOf(name, 0, name.length);
    if (position === -1) return false;
    if (this.#slots !== null) release(this.#slots, hashOf(name, 0, name.length), position);
    const node = this.#nodes[position]!;
    this.#nodes[position] = null;
    this.#size--;
    this.#index?.delete(node);
    this.slotIndex?.delete(node);
    if (this.#nodes.length > LINEAR_SEARCH_MAX && this.#size < this.#nodes.length / 4) this.#rebuild();
    return true;
  }

  /** Adds up to `count` more children to the index of names. */
  extendIndex(count: number): void {
    this.extend((this.#index ??= new NameIndex()), count);
  }

  /** Adds up to `count` more children to one of this map's indexes, and reports whether it is complete. @internal */
  extend(index: ChildIndex, count: number): boolean {
    const end = Math.min(index.covered + count, this.#nodes.length);
    while (index.covered < end) {
      const node = this.#nodes[index.covered++];
      if (node) index.add(node);
    }
    return end === this.#nodes.length;
  }

  /** Returns the children from the name `first` on in byte order, or null if the index is incomplete. */
  sortedFrom(first: string): Iterable<StoreNode> | null {
    return this.#index?.covered === this.#nodes.length ? this.#index.from(first) : null;
  }

  values(): MapIterator<StoreNode> {
    return new Nodes(this.#nodes);
  }

  *keys(): Generator<string, undefined, unknown> {
    for (const node of this.values()) yield node.name;
    return undefined;
  }

  *entries(): Generator<[string, StoreNode], undefined, unknown> {
    for (const node of this.values()) yield [node.name, node];
    return undefined;
  }

  [Symbol.iterator](): Generator<[string, StoreNode], undefined, unknown> {
    return this.entries();
  }

  forEach(callback: (node: StoreNode, name: string, map: ReadonlyMap<string, StoreNode>) => void): void {
    for (const node of this.values()) callback(node, node.name, this);
  }

  #positionOf(text: string, start: number, end: number): number {
    const nodes = this.#nodes;
    const slots = this.#slots;
    if (slots === null) {
      for (let i = 0; i < nodes.length; i++) if (isNamed(nodes[i], text, start, end)) return i;
      return -1;
    }
    const hash = hashOf(text, start, end);
    const mask = slots.length - 1;
    for (let slot = (hash << 1) & mask; ; slot = (slot + 2) & mask) {
      const position = slots[slot + 1]! - 1;
      if (position === -1) return -1;
      if (slots[slot] === hash && isNamed(nodes[position], text, start, end)) return position;
    }
  }

  /** Compacts the node array and resizes the table for 1.5 times the current size. */
  #rebuild(): void {
    const [previous, slots] = [this.#nodes, this.#slots];
    const moved = this.#size === previous.length ? null : this.#compact();
    const nodes = this.#nodes;
    const capacity = (this.#size * 3) / 2 + 1;
    this.#slots = null;
    if (capacity <= LINEAR_SEARCH_MAX) return;
    let count = 2 * LINEAR_SEARCH_MAX;
    while (mostNodesIn(count) < capacity) count *= 2;
    const next = new Int32Array(2 * count);
    this.#slots = next;
    if (slots === null) {
      for (let i = 0; i < nodes.length; i++) put(next, hashOfName(nodes[i]), i);
      return;
    }
    // Reuse the stored hashes. Rehashing the names would dominate the cost.
    for (let slot = 0; slot < slots.length; slot += 2) {
      const position = slots[slot + 1]! - 1;
      if (position === -1) continue;
      const place = moved === null ? position : moved[position]!;
      if (place !== -1) put(next, slots[slot]!, place);
    }
  }

  /** Drops removed children. Returns each old position's new position, or -1 if it was removed. */
  #compact(): Int32Array {
    const moved = new Int32Array(this.#nodes.length);
    const nodes: StoreNode[] = [];
    this.#nodes.forEach((node, position) => {
      moved[position] = node === null ? -1 : nodes.push(node) - 1;
    });
    for (const index of [this.#index, this.slotIndex])
      if (index !== null)
        index.covered = (moved.subarray(0, index.covered).findLast((to) => to >= 0) ?? -1) + 1;
    this.#nodes = nodes; // active iterators keep using the old array
    return moved;
  }
}

/** Iterates over the children. A generator would be three times slower. */
class Nodes extends Iterator<StoreNode, undefined> {
  /** Compaction replaces the map's array and leaves this one unchanged. */
  readonly #nodes: readonly (StoreNode | null)[];
  #next = 0;

  constructor(nodes: readonly (StoreNode | null)[]) {
    super();
    this.#nodes = nodes;
  }

  next(): IteratorResult<StoreNode, undefined> {
    const nodes = this.#nodes;
    while (this.#next < nodes.length) {
      const node = nodes[this.#next++];
      if (node !== null && node !== undefined) return { done: false, value: node };
    }
    return { done: true, value: undefined };
  }
}

function mostNodesIn(slotCount: number): number {
  return (slotCount * 3) / 4;
}

function put(slots: Int32Array, hash: number, position: number): void {
  const mask = slots.length - 1;
  let slot = (hash << 1) & mask;
  while (slots[slot + 1] !== 0) slot = (slot + 2) & mask;
  slots[slot] = hash;
  slots[slot + 1] = position + 1;
}

/** Frees a slot by backward-shift deletion, so that no probe sequence gets longer. */
function release(slots: Int32Array, hash: number, position: number): void {
  const mask = slots.length - 1;
  let free = (hash << 1) & mask;
  while (slots[free + 1] !== position + 1) free = (free + 2) & mask;
  for (let slot = (free + 2) & mask; slots[slot + 1] !== 0; slot = (slot + 2) & mask) {
    const home = (slots[slot]! << 1) & mask;
    if (((slot - home) & mask) < ((slot - free) & mask)) continue;
    slots[free] = slots[slot]!;
    slots[free + 1] = slots[slot + 1]!;
    free = slot;
  }
  slots[free + 1] = 0;
}

function isNamed(node: StoreNode | null | undefined, text: string, start: number, end: number): boolean {
  return (
    node !== null &&
    node !== undefined &&
    node.name.length === end - start &&
    text.startsWith(node.name, start)
  );
}

function hashOfName(node: StoreNode | null | undefined): number {
  return node === null || node === undefined ? 0 : hashOf(node.name, 0, node.name.length);
}

function hashOf(text: string, start: number, end: number): number {
  let hash = HASH_START;
  for (let i = start; i < end; i++) {
    hash = Math.imul(hash ^ text.charCodeAt(i), HASH_FACTOR);
    hash ^= hash >>> 15;
  }
  return hash;
}
