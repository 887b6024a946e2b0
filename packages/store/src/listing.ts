// Streams a consistent listing of a large directory in slices while writes continue. Listing a million keys
// in one call would block the event loop for a second.

import { assert } from "@kv/shared/assert";
import type { ChildMap } from "./child-map.ts";
import { childrenAt, collectedBytes, FlatRange, NameRange, type Children } from "./cow-children.ts";
import { DIRECTORY_BYTES } from "./memory-cost.ts";
import { secondsUntil, type Now } from "./node-extern.ts";
import type { StoreNode } from "./node.ts";
import { CowView, type NodeFields } from "./cow-view.ts";
import { isBelow, isHiddenName } from "./path.ts";
import type { Tree } from "./tree.ts";

/** The work per slice, in nodes. It takes 2 to 3 ms including serialization. */
const SLICE_WEIGHT = 2_048;

/** Serializing this many characters costs about as much as one more node. */
const WEIGHT_CHARS = 256;

/** `Store.read` copies directories up to this weight directly, which avoids setting up a listing. */
const SMALL_WEIGHT = 1_024;

/** Receives the nodes of a listing in depth-first order. */
export interface ListingSink {
  /** Receives a file. `ttl` is the remaining seconds, rounded up, or 0 if it has no TTL. */
  file(name: string, fields: NodeFields, ttl: number): void;
  /** Starts a directory. Its listed children follow, and then `leave`. The top directory has the name "". */
  enter(name: string, fields: NodeFields, ttl: number): void;
  /** Ends the current directory. */
  leave(fields: NodeFields): void;
}

/** The part of a sorted listing that a reader needs. The listing may still have nodes before and after it. */
export interface Page {
  /** The clean path after which the page starts, or null to start at the beginning. */
  readonly after: string | null;
  /** The number of nodes, or Infinity. */
  readonly count: number;
  /** Returns even a small directory as a `Listing`, which copies nothing until it is walked. Default: false. */
  readonly lazy?: boolean;
  /**
   * Lists a flat key space: only the children whose names start with this text, and with all files in the byte order
   * of their full paths, so that `/a-b` precedes `/a/b`. It requires `lazy`, and no `after` or finite `count`.
   */
  readonly flatPrefix?: string;
}

/** Selects the nodes of a listing. */
export interface ListingOptions {
  /** The directory's clean path. */
  readonly path: string;
  readonly recursive: boolean;
  readonly sorted: boolean;
  /** Includes the descendants whose names start with `_`. Default: false. */
  readonly hidden?: boolean;
  readonly page?: Page | null;
}

interface Frame {
  /** The name of the child that leads to the start of the page, or "" if the page starts elsewhere. */
  readonly first: string;
  readonly directory: StoreNode;
  readonly children: Children;
}

/**
 * A point-in-time listing of a directory. Iterate to its end or close it, because it accumulates overwritten
 * data until then.
 */
export class Listing {
  /** The store index at which the listing was taken. */
  readonly index: number;
  readonly path: string;
  readonly #directory: StoreNode;
  readonly #options: ListingOptions;
  readonly #view: CowView;
  readonly #now: Now;
  #weight = 0;
  #isWalked = false;

  /** @internal */
  constructor(tree: Tree, directory: StoreNode, index: number, options: ListingOptions, now: Now) {
    this.index = index;
    this.path = options.path;
    this.#directory = directory;
    this.#options = options;
    this.#view = new CowView(tree, index, directory);
    this.#now = now;
  }

  /**
   * Passes one slice of nodes to `sink` per step. Breaking out of the loop closes the listing. If iteration
   * never starts, call `close`.
   */
  slices(sink: ListingSink): Generator<void, void, void> {
    assert(!this.#isWalked, "a listing is walked once");
    this.#isWalked = true;
    return this.#slices(sink);
  }

  *#slices(sink: ListingSink): Generator<void, void, void> {
    try {
      yield* this.#walk(sink);
    } finally {
      this.close();
    }
  }

  /** Estimated memory of the overwritten and removed data that the listing keeps alive. */
  get retainedBytes(): number {
    return this.#view.retainedBytes();
  }

  /**
   * An estimate of the memory that the walk needs, because it collects the children of each directory that it is in.
   *
   * @internal
   */
  get walkBytes(): number {
    const { size = 0, totalFiles = 0, totalBytes = 0 } = this.#directory.children ?? {};
    const { recursive, page } = this.#options;
    const count = recursive ? Math.max(totalFiles, Math.ceil(totalBytes / DIRECTORY_BYTES)) : size;
    return collectedBytes(count, page?.count ?? count);
  }

  /** Releases the listing. It is safe to call this twice. */
  close(): void {
    this.#view.close();
  }

  *#walk(sink: ListingSink): Generator<void, void, void> {
    const { recursive, sorted, hidden = false, path, page = null } = this.#options;
    const after = page?.after ?? path;
    const flatPrefix = page?.flatPrefix;
    const afterNames = isBelow(after, path) ? after.slice(path.length).split("/").filter(Boolean) : [];
    // The child that leads to `after` does not count towards the page.
    const count = (page?.count ?? Number.POSITIVE_INFINITY) + 1;
    const frames: Frame[] = [];
    let entered: StoreNode | null = this.#directory;
    let name = "";
    for (;;) {
      if (entered !== null) {
        const fields = this.#view.fieldsOf(entered);
        sink.enter(name, fields, this.#ttlOf(fields));
        if (recursive || frames.length === 0) {
          const first = name === (frames.at(-1)?.first ?? "") ? (afterNames[frames.length] ?? "") : "";
          const range = sorted && page !== null ? new NameRange(first, count, hidden) : null;
          const children = yield* flatPrefix === undefined
            ? childrenAt(this.#view, entered, sorted, range)
            : childrenAt(this.#view, entered, true, new FlatRange(frames.length === 0 ? flatPrefix : ""));
          frames.push({ first, directory: entered, children });
        } else sink.leave(fields);
        entered = null;
      }
      const frame = frames.at(-1);
      if (frame === undefined) return;
      const child = frame.children.next();
      this.#weight += 1 + pathWeight(frame.directory.children, child);
      if (child === null) {
        sink.leave(this.#view.fieldsOf(frame.directory));
        frames.pop();
      } else if (hidden || !isHiddenName(child.name)) {
        if (child.children === null) {
          const fields = this.#view.fieldsOf(child);
          sink.file(child.name, fields, this.#ttlOf(fields));
          this.#weight += charWeight(fields); // the saved value, which may be longer than the current one
        } else {
          entered = child;
          name = child.name;
        }
      }
      if (this.#weight < SLICE_WEIGHT) continue;
      this.#weight = 0;
      yield;
    }
  }

  #ttlOf({ expiration }: NodeFields): number {
    return expiration === null ? 0 : secondsUntil(expiration, this.#now());
  }
}

/** Reports whether a directory is too large to copy in one step. */
export function isLarge(node: StoreNode, recursive: boolean): boolean {
  return node.children !== null && weightLeft(node.children, recursive, SMALL_WEIGHT) < 0;
}

/** Subtracts the children's weight from `weight`, stopping as soon as the result is negative. */
function weightLeft(children: ChildMap, recursive: boolean, weight: number): number {
  let left = weight - children.size;
  if (left < 0) return left;
  for (const child of children.values()) {
    left -= pathWeight(children, child);
    if (child.children === null) left -= charWeight(child);
    else if (recursive) left = weightLeft(child.children, recursive, left);
    if (left < 0) return left;
  }
  return left;
}

/** Returns the weight of a child's full path, which a listing prints for every node. */
function pathWeight(siblings: ChildMap | null, child: StoreNode | null): number {
  return Math.floor(((siblings?.pathLength ?? 0) + (child?.name.length ?? 0)) / WEIGHT_CHARS);
}

/** Returns the weight of a node's value. */
function charWeight({ stored }: Pick<StoreNode, "stored">): number {
  return Math.floor(stored.length / WEIGHT_CHARS);
}
