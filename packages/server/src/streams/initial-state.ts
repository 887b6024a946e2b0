// Reads the state of a watch's keys at one index, for a stream with `initial=true`.

import { EtcdError, Listing, type NodeExtern, type StoreEvent } from "@kv/store";
import { copyExtern, FILE_BYTES, valueLengthOf } from "@kv/store/internal";
import { isMark } from "../api/apply-runs.ts";
import { overwrittenFiles } from "../memory/memory-holder.ts";
import type { WatchFilter } from "./feed.ts";
import type { LocalState } from "../api/local-state.ts";
import { walkNodes } from "./node-walk.ts";

/** A watch that is not recursive covers no children. */
const NO_CHILDREN = { after: null, count: 0 };

/** Once this much JSON has been copied, further directories are read through copy-on-write views. */
const COPIED_MAX_UNITS = 262_144;

/** The JSON of a node without its key and value. */
const NODE_UNITS = 64;

const LAZY = { after: null, count: Number.POSITIVE_INFINITY, lazy: true };

/** The nodes that a watch covers. It must be closed. */
export class InitialState {
  readonly #store: LocalState["store"];
  readonly #copies: NodeExtern[] = [];
  /** The copies and listings, in the order of their paths. */
  readonly #parts: (NodeExtern | Listing)[] = [];
  readonly #listings: Listing[] = [];
  readonly #paths: readonly string[];
  readonly #recursive: boolean;
  #copiedUnits = 0;

  constructor(store: LocalState["store"], { paths, recursive, hidden = false }: WatchFilter) {
    this.#paths = paths;
    this.#recursive = recursive;
    this.#store = store;
    for (const path of paths) {
      if (recursive && paths.some((other) => covers(other, path, hidden))) continue;
      try {
        const page = this.#copiedUnits > COPIED_MAX_UNITS ? LAZY : null;
        this.#add(store.read(path, { recursive, sorted: true, hidden }, recursive ? page : NO_CHILDREN));
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error; // otherwise the key does not exist
      }
    }
  }

  /** Whether the state holds a copy-on-write view, and so needs a listing slot. */
  get isLarge(): boolean {
    return this.#listings.length > 0;
  }

  /** The listings are walked one at a time. */
  get walkBytes(): number {
    return Math.max(0, ...this.#listings.map(({ walkBytes }) => walkBytes));
  }

  /** Whether the state can be serialized in one step. */
  get isSmall(): boolean {
    return !this.isLarge && this.#copiedUnits <= 2 * COPIED_MAX_UNITS;
  }

  /** See `MemoryHolder`. */
  get retainedBytes(): number {
    const copiedBytes = this.#copies.length * FILE_BYTES;
    return this.#listings.reduce((sum, listing) => sum + listing.retainedBytes, copiedBytes);
  }

  get retainedFiles(): NodeExtern[] {
    return overwrittenFiles(this.#store, this.#copies);
  }

  /** Yields each node once, as `walkNodes` does. */
  *nodes(): Generator<NodeExtern | null, void, void> {
    for (const part of this.#parts) {
      for (const node of part instanceof Listing ? walkNodes(part) : [part]) {
        if (node === null || !isMark(node) || this.#paths.includes(node.key)) yield node;
        if (!this.#recursive) break;
      }
    }
  }

  close(): void {
    for (const listing of this.#listings) listing.close();
  }

  #add(read: StoreEvent | Listing): void {
    if (read instanceof Listing) {
      this.#parts.push(read);
      this.#listings.push(read);
      return;
    }
    for (const node of this.#recursive ? walkNodes(read) : [copyExtern(read.node, { nodes: null })]) {
      if (node === null) continue;
      this.#parts.push(node);
      this.#copies.push(node);
      this.#copiedUnits += NODE_UNITS + node.key.length + valueLengthOf(node);
    }
  }
}

/** Reports whether a recursive listing of `directory` reaches `path`. */
function covers(directory: string, path: string, hidden: boolean): boolean {
  return path.startsWith(`${directory}/`) && (hidden || !path.includes("/_", directory.length));
}
