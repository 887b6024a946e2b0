// Builds a tree from external data with the original indexes, for a store to adopt in one step.

import { EventHistory } from "./event-history.ts";
import { addNamespaces, namespacePaths } from "./namespaces.ts";
import type { NodeView } from "./node.ts";
import type { StoreOptions } from "./options.ts";
import { canonicalPath } from "./path.ts";
import type { UnixNanos } from "./timestamp.ts";
import { Tree } from "./tree.ts";

/** A file to add to an image. A null `expiration` means no TTL. Its indexes must not exceed the image's. */
export interface ImageFile {
  readonly value: string;
  readonly expiration: UnixNanos | null;
  readonly createdIndex: number;
  readonly modifiedIndex: number;
  /** The ID of the file's lease in a mirrored store. @internal */
  readonly lease?: string | undefined;
}

/** The content of a store at `index`. `Store.adopt` takes ownership of it. */
export class StoreImage {
  readonly index: number;
  /** @internal */
  readonly tree: Tree = new Tree();
  /** @internal */
  readonly history: EventHistory;

  /** Creates an empty image. It has no history, so a watch from `index` or earlier fails with error 401. */
  constructor(index: number, options: Pick<StoreOptions, "namespaces">) {
    this.index = index;
    this.history = EventHistory.after(index);
    addNamespaces(this.tree, namespacePaths(options.namespaces));
  }

  /** Returns the node added so far at a clean path, or null if there is none. */
  peekNode(path: string): NodeView | null {
    return this.tree.at(path);
  }

  /** Adds a file and any missing parents. Returns false if the path exists or a parent is a file. */
  addFile(rawPath: string, { value, expiration, createdIndex, modifiedIndex, lease }: ImageFile): boolean {
    const path = canonicalPath(rawPath);
    const place = this.tree.place(path);
    if (place === null || place.node !== null) return false;
    const node = this.tree.add(place, path, { dir: false, value, expiration }, modifiedIndex);
    node.createdIndex = createdIndex;
    if (lease !== undefined) this.tree.leases.attach(node, lease);
    return true;
  }

  /** Adds a directory and any missing parents. Returns false if the path exists or a parent is a file. */
  addDirectory(rawPath: string, expiration: UnixNanos | null, createdIndex: number): boolean {
    const path = canonicalPath(rawPath);
    const place = this.tree.place(path);
    if (place === null || place.node !== null) return false;
    this.tree.add(place, path, { dir: true, value: "", expiration }, createdIndex);
    return true;
  }

  /** Recursively removes the node at a clean path, if there is one. */
  remove(path: string): void {
    const node = this.tree.at(path);
    if (node !== null) this.tree.remove(node);
  }
}
