// Collects a directory's children as of a copy-on-write view, in steps of a few milliseconds each.

import { compareText, sortByText } from "@kv/shared/byte-strings";
import type { StoreNode } from "./node.ts";
import { isHiddenName } from "./path.ts";
import type { CowView } from "./cow-view.ts";
import { SortedRuns } from "./sorted-runs.ts";

/** The number of children collected and sorted per step, which takes 1 to 2 ms. */
const RUN_LENGTH = 4_096;

/**
 * The number of children that a page adds to the directory's sorted index for each run that it scans. Indexing costs
 * far more than scanning, so the first 16 pages share the work and none waits for all of it.
 */
const INDEXED_PER_RUN = RUN_LENGTH / 16;

const POINTER_BYTES = 8;

const NON_ASCII = /[\u0080-\uffff]/;

/** An iterator that returns each child once. */
export interface Children {
  /** Returns the next child, or null at the end. */
  next(): StoreNode | null;
}

/** Selects the `count` smallest names from `first` on, so that a page does not sort a whole directory. */
export class NameRange {
  readonly first: string;
  readonly count: number;
  readonly #includesHidden: boolean;
  /** An upper bound of the selected names, once enough names have been seen. */
  #last: string | null = null;
  /** Against ASCII bounds, the fast native comparison matches byte order. */
  #isAscii: boolean;

  constructor(first: string, count: number, includesHidden = false) {
    this.first = first;
    this.#includesHidden = includesHidden;
    this.#isAscii = !NON_ASCII.test(first);
    this.count = count;
  }

  mayInclude(name: string): boolean {
    if (!this.#includesHidden && isHiddenName(name)) return false;
    if (this.#isAscii) return (this.#last === null || name <= this.#last) && name >= this.first;
    if (this.#last !== null && compareText(name, this.#last) > 0) return false;
    return compareText(name, this.first) >= 0;
  }

  /** Returns the text by which a child is sorted. */
  sortKey(child: StoreNode): string {
    return child.name;
  }

  /** Lowers the upper bound, given sorted nodes that passed `mayInclude`. */
  narrow(run: readonly StoreNode[]): void {
    this.#last = run[this.count - 1]?.name ?? this.#last;
    this.#isAscii &&= !NON_ASCII.test(this.#last ?? "");
  }
}

/** Selects all names that start with `first`, and sorts a directory as if its name ended in a slash. */
export class FlatRange extends NameRange {
  constructor(prefix: string) {
    super(prefix, Number.POSITIVE_INFINITY);
  }

  override mayInclude(name: string): boolean {
    return name.startsWith(this.first);
  }

  override sortKey({ name, children }: StoreNode): string {
    return children === null ? name : `${name}/`;
  }
}

/** Returns the memory in which `childrenAt` keeps `count` children. A page keeps only a part of each run. */
export function collectedBytes(count: number, pageCount: number): number {
  return POINTER_BYTES * Math.min(count, Math.min(pageCount, RUN_LENGTH) * Math.ceil(count / RUN_LENGTH));
}

/** Collects the children that `directory` had in `view`, in byte order if `sorted`. Yields after each run. */
export function* childrenAt(
  view: CowView,
  directory: StoreNode,
  sorted: boolean,
  range: NameRange | null = null,
): Generator<void, Children, void> {
  const gathered = sorted ? new SortedChildren(range) : new UnsortedChildren();
  let run: StoreNode[] = [];
  let visited = 0;
  const { children } = directory;
  const indexed = range && children?.sortedFrom(range.first);
  let missing = range?.count ?? Number.POSITIVE_INFINITY;
  const isPaged = Number.isFinite(missing) && (children?.size ?? 0) > INDEXED_PER_RUN;
  for (const child of indexed ?? children?.values() ?? []) {
    if (isPaged && visited % RUN_LENGTH === 0) children?.extendIndex(INDEXED_PER_RUN);
    if (view.existed(child) && (range === null || range.mayInclude(child.name))) {
      run.push(child);
      if (indexed && --missing === 0) break;
    }
    if (++visited % RUN_LENGTH !== 0) continue;
    gathered.add(run);
    run = [];
    // The iterator resumes after concurrent writes. Removed children become ghosts, and new ones are skipped.
    yield;
  }
  gathered.add(run);
  // Any child removed after this point has already been collected.
  const ghosts = view.ghostsOf(directory);
  const end = ghosts.length;
  for (let at = 0; at < end; at += RUN_LENGTH) {
    if (at > 0) yield;
    gathered.addGhosts(ghosts.slice(at, Math.min(at + RUN_LENGTH, end)));
  }
  return gathered;
}

/**
 * Merges sorted runs and drops duplicates: a child removed after it was collected also appears as a ghost.
 */
class SortedChildren implements Children {
  readonly #keyOf = (child: StoreNode): string => this.#range?.sortKey(child) ?? child.name;
  readonly #runs = new SortedRuns<StoreNode>((a, b) => compareText(this.#keyOf(a), this.#keyOf(b)));
  readonly #range: NameRange | null;
  #last: StoreNode | null = null;

  constructor(range: NameRange | null) {
    this.#range = range;
  }

  add(run: readonly StoreNode[]): void {
    // Names are unique, because a ghost and its replacement cannot be in the same view.
    const sorted = sortByText([...run], this.#keyOf);
    this.#range?.narrow(sorted);
    this.#runs.add(this.#range === null ? sorted : sorted.slice(0, this.#range.count));
  }

  addGhosts(ghosts: readonly StoreNode[]): void {
    this.add(ghosts.filter(({ name }) => this.#range?.mayInclude(name) ?? true));
  }

  next(): StoreNode | null {
    let node = this.#runs.next();
    while (node !== null && node === this.#last) node = this.#runs.next();
    this.#last = node;
    return node;
  }
}

class UnsortedChildren implements Children {
  readonly #runs: StoreNode[][] = [];
  /** Removed children, which may also be in a run. */
  readonly #ghosts = new Set<StoreNode>();
  #run = 0;
  #at = 0;

  add(run: StoreNode[]): void {
    this.#runs.push(run);
  }

  addGhosts(ghosts: readonly StoreNode[]): void {
    for (const ghost of ghosts) this.#ghosts.add(ghost);
  }

  next(): StoreNode | null {
    for (let run = this.#runs[this.#run]; run !== undefined; run = this.#runs[++this.#run]) {
      const node = run[this.#at++];
      if (node !== undefined) {
        if (this.#ghosts.size > 0) this.#ghosts.delete(node);
        return node;
      }
      this.#at = 0;
    }
    for (const ghost of this.#ghosts) {
      this.#ghosts.delete(ghost);
      return ghost;
    }
    return null;
  }
}
