// Chooses the range end for each page of a large read.
//
// etcd walks its index over the whole requested range to fill in `count`, whatever the limit. If every page
// asked for the rest of the keys, a full read would be quadratic. So each page asks only for the stretch of key
// space that the last few pages covered, and the stretch widens until it holds a full page. The bounds affect
// only the cost: consecutive ranges never leave a gap.

import type { RangeResponse } from "../etcd/messages.ts";

/** A range spans this many of the previous pages. */
const LOOKBACK_PAGES = 2;

/** If no more keys than this remain, walking all of them costs etcd less than the extra requests would. */
const UNBOUNDED_KEYS_MAX = 4_000;

/** The position of a paged read in its key range. */
export class PageBounds {
  /** The range of the next request. */
  key: Uint8Array;
  end: Uint8Array | null;
  readonly #rangeEnd: Uint8Array | null;
  /** The first key of each full page so far. */
  readonly #pageStarts: Uint8Array[] = [];
  #lookback = LOOKBACK_PAGES;
  #remainingKeys = 0;

  constructor(key: Uint8Array, end: Uint8Array | null) {
    this.key = key;
    this.end = this.#rangeEnd = end;
  }

  /** Moves past the response to the current bounds. Returns false if the whole range has been read. */
  advance({ kvs, more, count }: RangeResponse): boolean {
    if (this.end === null || this.#rangeEnd === null) return false;
    const isUnbounded = this.end === this.#rangeEnd;
    this.#remainingKeys = (isUnbounded ? count : this.#remainingKeys) - kvs.length;
    const [first, last] = [kvs[0], kvs.at(-1)];
    if (more && first !== undefined && last !== undefined) {
      this.#pageStarts.push(Buffer.from(first.key)); // a view would retain the whole response
      this.key = Buffer.concat([last.key, Buffer.alloc(1)]);
      this.#lookback = LOOKBACK_PAGES;
    } else {
      if (isUnbounded) return false;
      this.key = this.end;
      this.#lookback *= 2;
    }
    const earlier = this.#pageStarts.at(-this.#lookback);
    this.end =
      earlier === undefined || this.#remainingKeys <= UNBOUNDED_KEYS_MAX
        ? this.#rangeEnd
        : extrapolate(earlier, this.key, this.#rangeEnd);
    return true;
  }
}

/** Returns the key that is as far after `key` as `earlier` is before it, or `max` itself if that is lower. */
function extrapolate(earlier: Uint8Array, key: Uint8Array, max: Uint8Array): Uint8Array {
  const digits = 2 * Math.max(earlier.length, key.length, max.length);
  const numberOf = (bytes: Uint8Array): bigint =>
    BigInt(`0x${Buffer.from(bytes).toString("hex").padEnd(digits, "0")}`);
  const end = 2n * numberOf(key) - numberOf(earlier);
  return end < numberOf(max) ? Buffer.from(end.toString(16).padStart(digits, "0"), "hex") : max;
}
