// Remembers the changes that leave no revision in the tree, after the change log has evicted them. Nearly all are
// deletes. A tombstone has one of the names in names.ts.
//
// Tombstones are collected in batches. One summary (range-summary.ts) absorbs each evicted batch into a bounded list of
// ranges. At feature level 3, that list grows with the log's limit.

import { assert } from "@kv/shared/assert";
import { bytesToText } from "@kv/shared/byte-strings";
import { storedValueOf } from "../binary-extern.ts";
import type { StoreEvent } from "../event.ts";
import { keyPrefixOf } from "../key-space/bounds.ts";
import { KEYS_ROOT, keyOfStorePath } from "../key-space/key-mapping.ts";
import { valueFileOf } from "../key-space/slots.ts";
import { descendantOf, type StoreNode } from "../node.ts";
import { pathsBelow } from "../tree.ts";
import { END, NAME_MAX_BYTES, nameOf, withHiddenCount, type Names } from "./names.ts";
import { RANGES_MAX, summarize, type ChangedRange } from "./range-summary.ts";

const BATCH_LENGTH = 2_048;

/** Adding a batch to a summary of this many ranges takes a few milliseconds. */
const SUMMARY_RANGES_MAX = 65_536;

/** A tombstone with the header of its name, and with its share of a summary. */
const TOMBSTONE_BYTES = 112;

const SAMPLED_RANGES = 1_024;

/** A removed directory with up to this many descendants gets a tombstone for each. */
const LISTED_NODES_MAX = 16;

/** Matches an ASCII store path without a hidden or escaped component. If it is short, it is the name of its flat key. */
const PLAIN_KEY = /^\/1(?:\/[ -.0-^`-}][ -.0-}]*)+$/;

/** The tombstones through one revision. */
export interface TombstoneSummary {
  /** Any key may have changed up to this revision. */
  readonly unknownThrough: number;
  /**
   * The last known revision that was written below feature level 2. Files from that time have no modify revision, so the
   * changes of an evicted transaction up to here cannot be rebuilt from the tree.
   */
  readonly unversionedThrough?: number;
  readonly ranges: readonly ChangedRange[];
}

interface Batch {
  readonly tombstones: readonly ChangedRange[];
  readonly through: number;
  readonly sizeBytes: number;
}

/** The tombstones of one change log. */
export class Tombstones {
  #unknownThrough: number;
  #unversionedThrough: number;
  #limitBytes: number;
  #summaryBytes = 0;
  /** Invariant: it is the size of all `#batches` except the first, which is the memory that evicting events releases. */
  #batchBytes = 0;
  /** Covers everything before the first batch. */
  #summary: readonly ChangedRange[] = [];
  /** The full batches. Invariant: their `through` never decreases. */
  readonly #batches: Batch[] = [];
  /** The batch that is being filled. */
  #open: ChangedRange[] = [];
  #openBytes = 0;

  constructor({ unknownThrough, unversionedThrough = 0, ranges }: TombstoneSummary, limitBytes = 0) {
    this.#limitBytes = limitBytes;
    this.#unversionedThrough = unversionedThrough;
    this.#unknownThrough = unknownThrough;
    this.#setSummary(this.#summarize(ranges, []));
  }

  /** See `TombstoneSummary`. */
  get unknownThrough(): number {
    return this.#unknownThrough;
  }

  /** See `TombstoneSummary`. */
  get unversionedThrough(): number {
    return this.#unversionedThrough;
  }

  /** The memory of the summary's ranges beyond `RANGES_MAX`. */
  get summaryBytes(): number {
    return this.#summaryBytes;
  }

  /** The memory that counts towards the log's limit. */
  get sizeBytes(): number {
    return this.#batchBytes + this.#summaryBytes;
  }

  /** The cost of one call of `evicted` per name, as a multiple of that for a summary of `RANGES_MAX` ranges. */
  get lookupCost(): number {
    return Math.max(1, Math.ceil(this.#summary.length / RANGES_MAX));
  }

  /** Sets the memory that the summary may use beyond `RANGES_MAX` ranges. */
  limit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
  }

  /** Records that the tombstones through a revision are incomplete. */
  markUnknownThrough(revision: number): void {
    this.#unknownThrough = revision;
  }

  /** Adds the tombstones of an event, if it needs any. `removed` is the directory that it removed, if that is known. */
  add(event: StoreEvent, removed: StoreNode | null): void {
    const { node, prevNode, groupThrough: revision } = event;
    const path = node.key;
    if ((prevNode ?? node).version === undefined) this.#unversionedThrough = revision;
    const hasValue = storedValueOf(node) !== null;
    // An event without a value has deleted a node or updated a directory.
    if (!hasValue && prevNode !== null) {
      const isDirectoryRefresh = prevNode.dir && event.refresh;
      if (event.isDirectoryRemoval()) this.#addDirectory(event, removed);
      else if (!isDirectoryRefresh) this.#addNode(path, prevNode.dir, revision);
    }
    // A file that moves to `PATH/~value` keeps its revision. So the tree does not show when it has moved.
    const keepsRevision = (node.modRevision ?? revision) !== revision;
    const isMoved = hasValue && !event.refresh && keepsRevision;
    if (isMoved) this.#addNode(path, true, revision);
    const hasSeveralEvents = isMoved || prevNode?.modRevision === revision;
    if (!hasSeveralEvents) return;
    const key = keyOfStorePath(path);
    if (key !== null) this.addKey(key, revision, "repeated");
  }

  /**
   * Adds the delete of a flat key, or notes that the key has several events in one revision. The second kind of
   * tombstone is a range of two names, so that `deletedKeyOf` does not take it for a single delete.
   */
  addKey(key: string, revision: number, kind: "deleted" | "repeated"): void {
    const name = nameOf(KEYS_ROOT + key);
    this.#push(name, revision, kind === "deleted" ? name : `${name}\0`);
  }

  /** Releases the batches that end before the log's new start. */
  evictBefore(startIndex: number): void {
    const batches = this.#batches;
    while (batches.length > 0 && batches[0]!.through < startIndex) {
      this.#setSummary(this.#summarize(this.#summary, batches.shift()!.tombstones));
      this.#batchBytes -= batches[0]?.sizeBytes ?? 0;
    }
  }

  /** Returns the tombstones among `names` from the revision `from` up to the log's start. */
  evicted(names: readonly Names[], from: number, startIndex: number): ChangedRange[] {
    const matches = ({ first, last, revision }: ChangedRange): boolean =>
      revision >= from && names.some((one) => first < one[1] && last >= one[0]);
    const next = this.#batches[0]?.tombstones ?? this.#open;
    return [
      ...this.#summary.filter(matches),
      ...next.filter((one) => one.revision < startIndex && matches(one)),
    ];
  }

  /** Returns what a log that starts at `startIndex` needs. */
  summaryBefore(startIndex: number): TombstoneSummary {
    let [summary, next] = [this.#summary, 0];
    for (
      let batch = this.#batches[0];
      batch !== undefined && batch.through < startIndex;
      batch = this.#batches[++next]
    )
      summary = this.#summarize(summary, batch.tombstones);
    const rest = (this.#batches[next]?.tombstones ?? this.#open).filter(
      ({ revision }) => revision < startIndex,
    );
    const ranges = this.#summarize(summary, rest);
    return { unknownThrough: this.#unknownThrough, unversionedThrough: this.#unversionedThrough, ranges };
  }

  checkInvariants(): void {
    let batchBytes = 0;
    for (let at = 1; at < this.#batches.length; at++) {
      const { through, sizeBytes } = this.#batches[at]!;
      assert(this.#batches[at - 1]!.through <= through, "the batches of tombstones are in revision order");
      batchBytes += sizeBytes;
    }
    assert(this.#batchBytes === batchBytes, "the size of the tombstones equals a recount");
  }

  #summarize(summary: readonly ChangedRange[], added: readonly ChangedRange[]): ChangedRange[] {
    const averageBytes = (bytesOf(summary) + bytesOf(added)) / (summary.length + added.length) || 1;
    const rangesMax = RANGES_MAX + Math.floor(this.#limitBytes / averageBytes);
    return summarize(summary, added, Math.min(rangesMax, SUMMARY_RANGES_MAX));
  }

  #setSummary(summary: readonly ChangedRange[]): void {
    const excessCount = summary.length - RANGES_MAX;
    this.#summary = summary;
    this.#summaryBytes = excessCount > 0 ? Math.round((bytesOf(summary) * excessCount) / summary.length) : 0;
  }

  #addDirectory({ node, prevNode, groupThrough: revision }: StoreEvent, removed: StoreNode | null): void {
    const path = node.key;
    this.#addNode(path, true, revision);
    const paths = removed && pathsBelow(removed, path, LISTED_NODES_MAX);
    if (removed !== null && paths !== null) {
      for (const below of paths)
        this.#addNode(
          below,
          descendantOf(removed, below.slice(path.length + 1))?.children !== null,
          revision,
        );
      return;
    }
    this.#push(nameOf(`*${path}`), revision);
    const key = keyOfStorePath(path);
    if (key === null || prevNode?.version === 0) return;
    const addKeys = (first: string, last: string, end: string): void =>
      this.#push(nameOf(KEYS_ROOT + first), revision, nameOf(KEYS_ROOT + last) + end);
    if (removed === null || valueFileOf(removed) !== null) addKeys(key, key, "\0");
    const prefix = keyPrefixOf(path);
    if (prefix !== "") return addKeys(prefix, prefix, END);
    addKeys("", ".", END);
    addKeys("0", "", END);
  }

  #addNode(path: string, isKeyless: boolean, revision: number): void {
    if (!isKeyless && path.length < NAME_MAX_BYTES && PLAIN_KEY.test(path)) return this.#push(path, revision);
    const key = isKeyless ? null : keyOfStorePath(path);
    this.#push(nameOf(key === null ? withHiddenCount(path) : KEYS_ROOT + key), revision);
  }

  #push(first: string, revision: number, last: string = first): void {
    this.#openBytes += TOMBSTONE_BYTES + first.length;
    if (this.#open.push({ first, last, revision }) < BATCH_LENGTH) return;
    const batch = { tombstones: this.#open, through: revision, sizeBytes: this.#openBytes };
    if (this.#batches.push(batch) > 1) this.#batchBytes += batch.sizeBytes;
    [this.#open, this.#openBytes] = [[], 0];
  }
}

/** Estimates the memory of a long list from a sample, because reading every name takes longer than merging a batch. */
function bytesOf(ranges: readonly ChangedRange[]): number {
  const stride = Math.ceil(ranges.length / SAMPLED_RANGES);
  let sizeBytes = 0;
  for (let at = 0; at < ranges.length; at += stride) {
    const { first, last } = ranges[at]!;
    const count = Math.min(stride, ranges.length - at);
    sizeBytes += count * (TOMBSTONE_BYTES + first.length + (last === first ? 0 : last.length));
  }
  return sizeBytes;
}

/** Returns the flat key that a tombstone has deleted, or null if it may stand for more than that. */
export function deletedKeyOf({ first, last }: ChangedRange): string | null {
  if (first !== last || first.length >= NAME_MAX_BYTES) return null;
  return bytesToText(Uint8Array.from(first.slice(KEYS_ROOT.length), (byte) => byte.charCodeAt(0)));
}
