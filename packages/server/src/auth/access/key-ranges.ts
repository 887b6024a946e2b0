// Applies the permissions of roles to the keys and ranges of the v3 API.
//
// A key has the permissions of its path (see `pathOfKey`). Escapes make the order of paths differ from that of keys, so
// a pattern can stand for several ranges: `/a/.*` covers the key `/a/.x`, but not `/a/..`, whose path is `/a/~..`. The
// patterns therefore cut the key space into segments in which all keys have the same permission, and the first key of a
// segment is checked for all of them.

import { compareText } from "@kv/shared/byte-strings";
import { bytesToText, textToBytes } from "@kv/store";
import { boundsOf, ESCAPABLE, includes, keyOfPath, pathOfKey, type KeyRange } from "@kv/store/internal";
import type { Identity } from "./identity.ts";
import { coversPath } from "../accounts/key-patterns.ts";
import { RangeSet } from "../accounts/range-set.ts";

/** The kept depth of a segment that no pattern covers. */
const DENIED = Number.POSITIVE_INFINITY;

/** The most lists of patterns whose segments are kept. */
const CACHED_LISTS_MAX = 1_024;

const byList = new WeakMap<readonly string[], Segments>();
const byText = new Map<string, Segments>();

/** Reports whether the caller may read every key that could be in a range. An empty range counts as its `key`. */
export function mayReadRange(identity: Identity, range: KeyRange): boolean {
  if (identity.isRoot) return true;
  return identity.ranges?.read.covers(range) ?? segmentsOf(identity.read).keptDepthOf(range) !== DENIED;
}

/** Like `mayReadRange`, for writing. Returns the `keptDepth` that confines the write, or null if it is denied. */
export function writeKeptDepthOf(identity: Identity, range: KeyRange): number | null {
  const keptDepth = identity.isRoot ? 0 : segmentsOf(identity.write).keptDepthOf(range);
  if (keptDepth !== DENIED) return keptDepth;
  return identity.ranges?.write.covers(range) ? identity.ranges.write.keptDepthOf(boundsOf(range)) : null;
}

/** Like `writeKeptDepthOf`, for a put. As in etcd, no other key blocks a put that a range permits: that key's file moves. */
export function putKeptDepthOf(identity: Identity, range: KeyRange): number | null {
  return identity.ranges?.writeByRange.covers(range) ? 0 : writeKeptDepthOf(identity, range);
}

/** Returns the kept depth of a lease, which may come to hold any key that the caller may write. */
export function leaseKeptDepthOf(identity: Identity): number {
  if (identity.isRoot) return 0;
  const { highestKeptDepth } = segmentsOf(identity.write);
  const set = identity.ranges?.writeByRange;
  return (
    set?.bounds.reduce(
      (keptDepth, bounds) => Math.max(keptDepth, set.keptDepthOf(bounds)),
      highestKeptDepth,
    ) ?? highestKeptDepth
  );
}

/** Returns the fewest ranges that hold exactly the keys that a pattern permits. */
export function rangesOfPattern(pattern: string): KeyRange[] {
  const { bounds } = new RangeSet(new Segments([pattern]).permitted);
  return bounds.map(({ from, to }) => ({ key: from, rangeEnd: to === `${from}\0` ? "" : (to ?? "\0") }));
}

/** Returns the same object for equal lists of patterns, as long as it is cached. */
export function segmentsOf(patterns: readonly string[]): Segments {
  let segments = byList.get(patterns);
  if (segments !== undefined) return segments;
  const text = JSON.stringify(patterns);
  if (byText.size === CACHED_LISTS_MAX) byText.clear();
  segments = byText.get(text) ?? new Segments(patterns);
  byText.set(text, segments);
  byList.set(patterns, segments);
  return segments;
}

/** The key space as a list of patterns divides it. */
class Segments {
  readonly #patterns: readonly string[];
  /** The first key of each segment, in order. Relative keys lie before `/` and from `0` on. */
  readonly #starts: readonly string[];
  /** Filled on demand, because each takes a pass over the patterns. */
  readonly #keptDepths: (number | undefined)[] = [];

  constructor(patterns: readonly string[]) {
    // A pattern that ends within a UTF-8 sequence would match by text, but not by bytes.
    this.#patterns = patterns.filter((pattern) => pattern.isWellFormed());
    const starts = new Set(["\0", "/", "0", ...this.#patterns.flatMap(cutsOf)]);
    starts.delete("");
    this.#starts = [...starts].toSorted(compareText);
  }

  get permitted(): KeyRange[] {
    const all = this.#starts.map((key, at) => ({ key, rangeEnd: this.#starts[at + 1] ?? "\0" }));
    return all.filter((_, at) => this.#keptDepthAt(at) !== DENIED);
  }

  get highestKeptDepth(): number {
    const keptDepths = this.#starts.map((_, at) => this.#keptDepthAt(at));
    return keptDepths.reduce(
      (highest, keptDepth) => (keptDepth === DENIED ? highest : Math.max(highest, keptDepth)),
      0,
    );
  }

  /** Returns the highest kept depth among the segments that a range touches. */
  keptDepthOf(range: KeyRange): number {
    const bounds = boundsOf(range);
    const starts = this.#starts;
    let at = 0;
    for (let end = starts.length; end - at > 1;) {
      const middle = (at + end) >> 1;
      if (compareText(starts[middle]!, bounds.from) <= 0) at = middle;
      else end = middle;
    }
    let keptDepth = this.#keptDepthAt(at);
    while (keptDepth !== DENIED && ++at < starts.length && includes(bounds, starts[at]!))
      keptDepth = Math.max(keptDepth, this.#keptDepthAt(at));
    return keptDepth;
  }

  #keptDepthAt(at: number): number {
    return (this.#keptDepths[at] ??= this.#keptDepthOfPath(pathOfKey(this.#starts[at]!)));
  }

  /** Returns the depth of the deepest ancestor that no pattern covers. */
  #keptDepthOfPath(path: string): number {
    const names = path.split("/").slice(1);
    const isDenied = (depth: number): boolean =>
      !coversPath(this.#patterns, { key: `/${names.slice(0, depth).join("/")}`, recursive: false });
    if (isDenied(names.length)) return DENIED;
    return names.findLastIndex((_, depth) => depth === 0 || isDenied(depth));
  }
}

/** Returns the keys at which a pattern may start or stop to match. Surplus keys do no harm. */
function cutsOf(pattern: string): string[] {
  if (!pattern.startsWith("/")) return [];
  if (!pattern.endsWith("*")) return aroundKey(keyOfPath(pattern.replace(/\/$/, "")));
  const directory = pattern.slice(0, pattern.lastIndexOf("/"));
  const name = pattern.slice(directory.length + 1, -1);
  const prefix = keyOfPath(`${directory}/x`)?.slice(0, -1);
  if (prefix === undefined) return [];
  const cuts = [...aroundPrefix(prefix + name), ...aroundKey(name === "" ? keyOfPath(directory) : null)];
  if (!/^[~.]/.test(name)) return cuts;
  // A component with as many tildes as the name, or with one fewer, matches or not depending on its escape.
  const tildes = /^~*/.exec(name)![0];
  for (const base of ESCAPABLE)
    for (const key of [prefix + tildes + base, prefix + tildes.slice(1) + base])
      cuts.push(...aroundKey(key), ...aroundPrefix(key), ...aroundPrefix(`${key}/`));
  return [...cuts, ...aroundPrefix(prefix + name.slice(1))];
}

function aroundKey(key: string | null): string[] {
  return key === null ? [] : [key, `${key}\0`];
}

/** The last byte of valid UTF-8 is below 0xff, so it can be incremented. */
function aroundPrefix(prefix: string): string[] {
  const end = textToBytes(prefix).map((byte, at, { length }) => (at === length - 1 ? byte + 1 : byte));
  return [prefix, bytesToText(end)];
}
