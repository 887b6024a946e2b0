// The node tree and its mutations. It handles paths, TTL order, leases and copy-on-write listeners. Index assignment,
// events and watchers are in store.ts. Hot path.

import { assert } from "@kv/shared/assert";
import { rawFormOf, type StoredValue } from "./binary-value.ts";
import { EtcdError, ErrorCode } from "./errors.ts";
import { newDirectory, pathOf, StoreNode } from "./node.ts";
import { RawConversion } from "./raw-conversion.ts";
import type { UnixNanos } from "./timestamp.ts";
import { TreeSize } from "./tree-size.ts";
import { TtlHeap } from "./ttl-heap.ts";
import { LeaseTable } from "./txn/lease-table.ts";
import { addToAncestors, addToParent, subtreeBytes, subtreeFiles, subtreeKeys } from "./usage.ts";

/** Is notified of every change to a node. */
export interface ChangeListener {
  /** Called after a new node is added to its parent. */
  added(node: StoreNode): void;
  /** Called before a node's indexes, value or expiration change. */
  beforeChange(node: StoreNode): void;
  /** Called before a node and its descendants are removed. */
  beforeRemove(node: StoreNode): void;
}

/** The result of looking up a path that may not exist. */
export interface Place {
  /** The deepest existing directory on the path. */
  readonly directory: StoreNode;
  /** The offset in the path of the component that was looked up in `directory`. */
  readonly start: number;
  /** The node at the path, or null if there is none. */
  readonly node: StoreNode | null;
}

/** The content of a new node. `value` is ignored for a directory, and a null `expiration` means no TTL. */
export interface NodeContent {
  readonly dir: boolean;
  readonly value: StoredValue;
  readonly expiration: UnixNanos | null;
}

/** V8 copies substrings up to this length. Longer ones are slices that retain the whole path. */
const COPIED_SLICE_LENGTH = 12;

/** A tree of nodes and their expiration order. */
export class Tree {
  readonly root: StoreNode;
  readonly expiring: TtlHeap = new TtlHeap();
  readonly leases: LeaseTable = new LeaseTable();
  readonly size: TreeSize = new TreeSize();
  /** The open copy-on-write views. Usually empty. */
  readonly listeners: Set<ChangeListener> = new Set();
  /** Whether the store has switched to another tree, so that only views keep this one alive. */
  isReplaced = false;
  #keepsRawValues = false;
  #conversion: RawConversion | null = null;

  /** `root` must have no children. */
  constructor(root: StoreNode = newDirectory("", null, 0)) {
    this.root = root;
  }

  /** Sets whether binary values are written as `RawValue`. `reclaim` converts the existing ones. @internal */
  keepRawValues(isRaw: boolean): void {
    if (isRaw === this.#keepsRawValues) return;
    this.#keepsRawValues = isRaw;
    this.#conversion = isRaw ? new RawConversion(this.root, this.size) : null;
    this.reclaim();
  }

  /** Returns the form in which the tree would keep a value. @internal */
  formOf(value: StoredValue): StoredValue {
    return this.#keepsRawValues ? rawFormOf(value) : value;
  }

  /** Does one slice of the deferred work that lowers the memory estimate. @internal */
  reclaim(): void {
    this.size.settle();
    if (this.#conversion?.step() === true) this.#conversion = null;
  }

  /**
   * Registers a node that the caller has added to its parent. Its value and expiration must already be set,
   * and its children must have been registered.
   */
  placed(node: StoreNode): void {
    this.size.added(node);
    addToParent(node);
    if (node.expiration !== null) this.expiring.add(node);
    if (node.lease !== undefined) this.leases.attach(node, node.lease);
  }

  /**
   * Returns the node at a clean path.
   *
   * @throws {EtcdError} 100 for the first missing component, 104 if an ancestor is a file.
   */
  find(path: string, index: number): StoreNode {
    let node = this.root;
    let start = 1;
    while (start < path.length) {
      const slash = path.indexOf("/", start);
      const end = slash === -1 ? path.length : slash;
      if (node.children === null) throw notADirectory(node, index);
      const child = node.children.find(path, start, end);
      if (child === undefined) throw new EtcdError(ErrorCode.KeyNotFound, path.slice(0, end), index);
      node = child;
      start = end + 1;
    }
    return node;
  }

  /** Returns the node at a clean path, or null. */
  at(path: string): StoreNode | null {
    return path === "/" || (path !== "" && !path.endsWith("/")) ? this.look(path) : null;
  }

  /** Like `at`, but ignores a trailing slash. It does not allocate. Hot path. */
  look(path: string): StoreNode | null {
    let node: StoreNode | undefined = this.root;
    for (let start = 1; start < path.length;) {
      const slash = path.indexOf("/", start);
      const end = slash === -1 ? path.length : slash;
      node = node.children?.find(path, start, end);
      if (node === undefined) return null;
      start = end + 1;
    }
    return node;
  }

  /**
   * Finds where a clean path other than the root is, or would be created.
   *
   * @throws {EtcdError} 104 if an ancestor is a file.
   */
  locate(path: string, index: number): Place {
    let directory = this.root;
    let start = 1;
    for (;;) {
      if (directory.children === null) throw notADirectory(directory, index);
      const slash = path.indexOf("/", start);
      const node = directory.children.find(path, start, slash === -1 ? path.length : slash);
      if (node === undefined) return { directory, start, node: null };
      if (slash === -1) return { directory, start, node };
      directory = node;
      start = slash + 1;
    }
  }

  /** Like `locate`, but returns null if an ancestor is a file. */
  place(path: string): Place | null {
    try {
      return this.locate(path, 0);
    } catch (error) {
      if (error instanceof EtcdError) return null;
      throw error;
    }
  }

  /** Adds a node at `path`, which must not exist, and creates any missing parents. */
  add(place: Place, path: string, content: NodeContent, index: number): StoreNode {
    let parent = place.directory;
    let start = place.start;
    for (let slash = path.indexOf("/", start); slash !== -1; slash = path.indexOf("/", start)) {
      const directory = newDirectory(nameIn(path, start, slash), parent, index);
      putInto(parent, directory);
      for (const listener of this.listeners) listener.added(directory);
      this.size.added(directory);
      parent = directory;
      start = slash + 1;
    }
    const name = nameIn(path, start, path.length);
    const node = content.dir
      ? newDirectory(name, parent, index)
      : new StoreNode(name, parent, index, this.formOf(content.value), null);
    putInto(parent, node);
    for (const listener of this.listeners) listener.added(node);
    this.size.added(node);
    let top = node;
    for (; top.parent !== place.directory && top.parent !== null; top = top.parent) addToParent(top);
    addToAncestors(top, subtreeBytes(top), subtreeFiles(top), subtreeKeys(top));
    this.#renew(node, content.expiration);
    return node;
  }

  /** Updates a node's value and TTL, and detaches it from its lease. For a directory, only the TTL changes. */
  write(node: StoreNode, value: StoredValue, expiration: UnixNanos | null, index: number): void {
    for (const listener of this.listeners) listener.beforeChange(node);
    // modifiedIndex is part of the heap order, so remove the node before changing it.
    this.expiring.remove(node);
    if (node.children === null) {
      this.leases.forget(node);
      node.lease = undefined;
      const stored = this.formOf(value);
      const growthBytes = this.size.rewritten(node.stored, stored);
      if (growthBytes !== 0) addToAncestors(node, growthBytes, 0, 0);
      node.stored = stored;
      node.modifiedIndex = index;
    }
    this.#renew(node, expiration);
  }

  /** Overwrites a file and resets its createdIndex. */
  replaceFile(node: StoreNode, value: StoredValue, expiration: UnixNanos | null, index: number): void {
    assert(node.children === null, "only a file is replaced in place");
    this.write(node, value, expiration, index);
    node.createdIndex = index;
  }

  /** Removes a node from its parent, and its whole subtree from the TTL heap and the leases. */
  remove(node: StoreNode): void {
    assert(node.parent !== null, "the root is never removed");
    for (const listener of this.listeners) listener.beforeRemove(node);
    node.parent.children?.delete(node.name);
    this.#forgetExpirations(node);
    // -0 would make a field a double.
    addToAncestors(node, -subtreeBytes(node), 0 - subtreeFiles(node), 0 - subtreeKeys(node));
    this.size.removed(node);
  }

  #renew(node: StoreNode, expiration: UnixNanos | null): void {
    node.expiration = expiration;
    if (expiration !== null) this.expiring.add(node);
  }

  /** Throws if a link, a heap entry or an index is wrong. For tests. */
  checkInvariants(): void {
    this.expiring.checkInvariants();
    this.leases.checkInvariants(nodesFrom(this.root));
    const size = new TreeSize();
    let expiringCount = 0;
    for (const node of nodesFrom(this.root)) {
      size.added(node);
      if (node.expiration !== null) expiringCount++;
      assert(
        (node.expiration !== null) === node.heapPosition >= 0,
        "exactly the nodes with a TTL are in the heap",
      );
      assert(node.createdIndex <= node.modifiedIndex, "a node is not modified before it is created");
      let { totalBytes = 0, totalFiles = 0, totalKeys = 0 } = node.children ?? {};
      for (const [name, child] of node.children ?? []) {
        assert(child.name === name && child.parent === node, "a child knows its name and its parent");
        totalBytes -= subtreeBytes(child);
        totalFiles -= subtreeFiles(child);
        totalKeys -= subtreeKeys(child);
      }
      assert(
        totalBytes === 0 && totalFiles === 0 && totalKeys === 0,
        "a directory's totals are the sums over its children",
      );
    }
    assert(expiringCount === this.expiring.size, "the heap holds no node that is gone");
    this.size.settle(Number.POSITIVE_INFINITY);
    assert(
      size.fileCount === this.size.fileCount && size.valueChars === this.size.valueChars,
      "files are counted when they come and go",
    );
    assert(size.sizeBytes === this.size.sizeBytes, "the memory estimate matches the nodes in the tree");
  }

  #forgetExpirations(node: StoreNode): void {
    if (node.children === null) {
      this.expiring.remove(node);
      this.leases.forget(node);
      return;
    }
    for (const gone of nodesFrom(node)) {
      if (this.expiring.size === 0 && !this.leases.hasFiles) return;
      this.expiring.remove(gone);
      this.leases.forget(gone);
    }
  }
}

/** Limit the number and the total length of the paths listed for one removed directory. */
const LISTED_PATHS_MAX = 10_000;
const LISTED_CHARS_MAX = 4 * 1024 * 1024;

/**
 * Returns the paths of a directory's descendants, or null if there are more than `limit` or
 * `LISTED_PATHS_MAX`, or they are too long.
 */
export function pathsBelow(
  directory: StoreNode,
  path: string,
  limit: number = LISTED_PATHS_MAX,
): Set<string> | null {
  const paths = new Set<string>();
  const open: (readonly [StoreNode, string])[] = [[directory, path === "/" ? "" : path]];
  let charCount = 0;
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const [{ children }, parentPath] = next;
    if (children === null) continue;
    charCount += children.size * parentPath.length;
    if (paths.size + children.size > Math.min(limit, LISTED_PATHS_MAX) || charCount > LISTED_CHARS_MAX)
      return null;
    for (const child of children.values()) {
      const childPath = `${parentPath}/${child.name}`;
      paths.add(childPath);
      if (child.children !== null) open.push([child, childPath]);
    }
  }
  return paths;
}

/** Yields a node and its descendants. It is iterative because the depth is unbounded. */
function* nodesFrom(top: StoreNode): Generator<StoreNode, void, void> {
  const open = [top];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    yield node;
    if (node.children !== null) for (const child of node.children.values()) open.push(child);
  }
}

function putInto(parent: StoreNode, node: StoreNode): void {
  assert(
    parent.children !== null && !parent.children.has(node.name),
    "a new node has an unused name in a directory",
  );
  parent.children.add(node);
}

function notADirectory(node: StoreNode, index: number): EtcdError {
  return new EtcdError(ErrorCode.NotADirectory, pathOf(node), index);
}

/** Copies a path component, so that the node does not retain the whole path. */
function nameIn(path: string, start: number, end: number): string {
  const name = path.slice(start, end);
  if (name.length <= COPIED_SLICE_LENGTH || name.length === path.length) return name;
  return copyOf(name);
}

/**
 * The number of code units converted per call. They are passed as arguments, so they must fit on the stack.
 */
const COPIED_UNITS = 8_192;

function copyOf(text: string): string {
  let copy = "";
  // The chunks share one array. Otherwise the garbage is over 25 times the name's size, which can exhaust a full heap.
  const units: number[] = [];
  for (let start = 0; start < text.length; start += COPIED_UNITS) {
    const end = Math.min(text.length, start + COPIED_UNITS);
    for (let i = start; i < end; i++) units[i - start] = text.charCodeAt(i);
    if (units.length > end - start) units.length = end - start;
    copy += String.fromCharCode(...units);
  }
  return copy;
}
