// A union of key ranges of the v3 API.

import { compareText } from "@kv/shared/byte-strings";
import { boundsOf, includes, type KeyRange } from "@kv/store/internal";

type Bounds = ReturnType<typeof boundsOf>;

export class RangeSet {
  /** Sorted, with gaps between them. */
  readonly bounds: readonly Bounds[];

  /** No range may be empty. */
  constructor(ranges: readonly KeyRange[]) {
    const merged: Bounds[] = [];
    for (const next of ranges.map(boundsOf).toSorted((a, b) => compareText(a.from, b.from))) {
      const last = merged.at(-1);
      if (last === undefined || !reaches(last, next.from)) merged.push(next);
      else if (!reaches(last, next.to)) merged[merged.length - 1] = { from: last.from, to: next.to };
    }
    this.bounds = merged;
  }

  /** Reports whether the set has every key of a range. An empty range counts as its `key`. */
  covers(range: KeyRange): boolean {
    const from = range.key || "\0";
    let at = 0;
    for (let end = this.bounds.length; end - at > 1;) {
      const middle = (at + end) >> 1;
      if (compareText(this.bounds[middle]!.from, from) <= 0) at = middle;
      else end = middle;
    }
    const found = this.bounds[at];
    return found !== undefined && includes(found, from) && reaches(found, boundsOf(range).to);
  }

  /** Reports whether the set has every key that starts with `prefix`, which ends in a slash. */
  coversDirectory(prefix: string): boolean {
    return this.covers({ key: prefix, rangeEnd: `${prefix.slice(0, -1)}0` });
  }

  /**
   * Returns the depth of the deepest directory that can hold both keys within `bounds` and keys outside the set. The set
   * must cover `bounds`, so such a directory contains one of its ends.
   */
  keptDepthOf(bounds: Bounds): number {
    const hasEnd = bounds.to !== null && includes(bounds, bounds.from);
    return Math.max(this.#keptDepthAt(bounds.from), hasEnd ? this.#keptDepthAt(bounds.to) : 0);
  }

  #keptDepthAt(key: string): number {
    let keptDepth = 0;
    let depth = key.startsWith("/") ? 0 : 2; // the first directory of a relative key is below `~relative`
    for (let at = key.indexOf("/"); at >= 0; at = key.indexOf("/", at + 1)) {
      if (this.coversDirectory(key.slice(0, at + 1))) break;
      keptDepth = depth++;
    }
    return keptDepth;
  }
}

/** Null stands for the end of the key space. */
function reaches({ to }: Bounds, end: string | null): boolean {
  return to === null || (end !== null && compareText(end, to) <= 0);
}
