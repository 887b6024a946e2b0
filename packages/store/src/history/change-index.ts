// Finds the events of certain keys in the change log, so that past reads and resumed watches skip all others.
//
// The log is divided into blocks of consecutive indexes. A block has the names of its events (see names.ts) in sorted
// order, so a range of names takes one binary search per block. The first reader of a block builds it: a write costs
// nothing, and later readers reuse the block.

import { assert } from "@kv/shared/assert";
import type { StoreEvent } from "../event.ts";
import { namesOfEvent, type Names } from "./names.ts";

/** A watch that lags by fewer events scans them, so that live watches do not make the log index every write. */
export const UNINDEXED_EVENTS = 256;

const BLOCK_INDEXES = 1_024;

/** Matches that are at most this far apart on average are returned as one range. */
const DENSE_DISTANCE = 8;

/** A call returns early after this much work. The unit is the time to read one event, about a microsecond. */
const CALL_WORK = 1_024;

/** The entries that are compared in one unit of work. */
const ENTRIES_PER_WORK = 64;

/** A block with its arrays; a slot in each of them, with spare capacity; and the header of a name. */
const BYTES = { block: 320, entry: 36, name: 24 };

/** The memory of two blocks, which cover the v2 history. It does not count towards the log's limit. */
const FIXED_BYTES = 2 * (BYTES.block + BLOCK_INDEXES * BYTES.entry);

/** The events that a reader needs. */
export interface LogQuery {
  readonly names: readonly Names[];
  /** Keys that the reader only counts. Their creations and deletes match, but their overwrites do not. */
  readonly counted?: Names;
}

/** Whole groups of the log. If `through` is below `from`, the range is empty, and the reader continues at `from`. */
export interface LogRange {
  readonly from: number;
  readonly through: number;
  /** The cost of finding the range, in events. */
  readonly work: number;
}

/** The log that an index covers. */
interface IndexedLog {
  from(since: number): Iterable<StoreEvent>;
}

/** The index of one change log. */
export class ChangeIndex {
  /** Invariant: it is the sum of the sizes of `#blocks`. */
  #sizeBytes = 0;
  readonly #log: IndexedLog;
  /** By their first index. */
  readonly #blocks = new Map<number, Block>();
  #evictedBefore = 0;

  constructor(log: IndexedLog) {
    this.#log = log;
  }

  /**
   * Returns the memory that counts towards the log's limit. It includes entries for `reservedCount` events even before they
   * are built, so that a read does not evict the events that it reads.
   */
  chargedBytes(reservedCount: number): number {
    return Math.max(this.#sizeBytes - FIXED_BYTES, reservedCount * BYTES.entry);
  }

  /** Implements `ChangeLog.nextRange`. `lastIndex` is that of the log's newest event. */
  nextRange(query: LogQuery, from: number, last: number, lastIndex: number): LogRange {
    // A group is one revision, so a v3 reader that starts within it also needs its earlier events.
    const first = from <= last ? this.#eventFrom(from) : undefined;
    if (first !== undefined && first.groupFrom < from)
      return { from, through: Math.min(first.groupThrough, last), work: 1 };
    let [work, hasBuilt] = [0, false];
    for (let next = from; next <= last;) {
      if (work >= CALL_WORK || !this.#blocks.has(blockStartOf(next))) {
        const event = this.#eventFrom(next);
        if (event === undefined || event.etcdIndex > last) break;
        next = event.etcdIndex;
        // The caller continues at the start of a group. If that is `from` and no block has grown, the next call would
        // repeat this one forever.
        const hasProgressed = hasBuilt || event.groupFrom > from;
        if (work >= CALL_WORK && hasProgressed)
          return { from: Math.max(from, event.groupFrom), through: 0, work };
      }
      const block = this.#blockAt(blockStartOf(next));
      const addedCount = this.#extend(block, lastIndex);
      const found = block.find(query, next);
      hasBuilt ||= addedCount > 0;
      work += addedCount + found.work;
      if (found.first > last) next = block.start + BLOCK_INDEXES;
      else {
        const isDense = found.last - found.first <= DENSE_DISTANCE * found.count;
        const through = this.#eventFrom(isDense ? found.last : found.first)!.groupThrough;
        const start = Math.max(from, this.#eventFrom(found.first)!.groupFrom);
        return { from: start, through: Math.min(through, last), work };
      }
    }
    return { from: last + 1, through: last, work };
  }

  /** Drops the blocks that end before the log's new start. */
  evictBefore(startIndex: number): void {
    if (startIndex < this.#evictedBefore + BLOCK_INDEXES) return;
    this.#evictedBefore = blockStartOf(startIndex);
    for (const start of this.#blocks.keys()) if (start < this.#evictedBefore) this.forget(start);
  }

  /** Drops the block of an index. */
  forget(index: number): void {
    this.#sizeBytes -= this.#blocks.get(blockStartOf(index))?.sizeBytes ?? 0;
    this.#blocks.delete(blockStartOf(index));
  }

  checkInvariants(): void {
    const sizeBytes = [...this.#blocks.values()].reduce((sum, block) => sum + block.sizeBytes, 0);
    assert(this.#sizeBytes === sizeBytes, "the size of the change index equals a recount");
  }

  #eventFrom(index: number): StoreEvent | undefined {
    const [event] = this.#log.from(index);
    return event;
  }

  #blockAt(start: number): Block {
    let block = this.#blocks.get(start);
    if (block === undefined) {
      this.#blocks.set(start, (block = new Block(start)));
      this.#sizeBytes += block.sizeBytes;
    }
    return block;
  }

  /** Adds the events that a block lacks, and returns their number. */
  #extend(block: Block, lastIndex: number): number {
    const through = Math.min(block.start + BLOCK_INDEXES - 1, lastIndex);
    if (block.through >= through) return 0;
    let count = 0;
    for (const event of this.#log.from(block.through + 1)) {
      if (event.etcdIndex > through) break;
      this.#sizeBytes += block.add(event);
      count++;
    }
    block.seal(through);
    return count;
  }
}

/** The names of the events from `start` through `through`. An event has one entry for each of its names. */
class Block {
  readonly start: number;
  through: number;
  sizeBytes: number = BYTES.block;
  readonly #names: string[] = [];
  /** Twice the distance of the entry's event from `start`, plus 1 for an update. */
  readonly #postings: number[] = [];
  /** The positions of the entries, sorted by name. */
  readonly #order: number[] = [];

  constructor(start: number) {
    this.start = start;
    this.through = start - 1;
  }

  /** Returns the added bytes. */
  add(event: StoreEvent): number {
    const { node, prevNode, etcdIndex } = event;
    const isUpdate = prevNode !== null && !node.dir && (node.version ?? 0) > 1;
    let sizeBytes = 0;
    for (const name of namesOfEvent(event)) {
      this.#order.push(this.#names.push(name) - 1);
      this.#postings.push(2 * (etcdIndex - this.start) + Number(isUpdate));
      sizeBytes += BYTES.entry + (name === node.key ? 0 : BYTES.name + name.length);
    }
    this.sizeBytes += sizeBytes;
    return sizeBytes;
  }

  seal(through: number): void {
    const names = this.#names;
    this.#order.sort((a, b) => (names[a]! < names[b]! ? -1 : 1));
    this.through = through;
  }

  /** Returns the lowest and highest matching index from `from` on, and the number of matches. */
  find(query: LogQuery, from: number): { first: number; last: number; count: number; work: number } {
    const found = { first: Number.POSITIVE_INFINITY, last: 0, count: 0, work: 0 };
    const visit = ([low, high]: Names, wantsUpdates: boolean): void => {
      const start = this.#positionOf(low);
      const end = (this.#names[this.#order[start] ?? -1] ?? high) < high ? this.#positionOf(high) : start;
      found.work += 1 + Math.floor((end - start) / ENTRIES_PER_WORK);
      for (let at = start; at < end; at++) {
        const posting = this.#postings[this.#order[at]!]!;
        const index = this.start + (posting >> 1);
        if (index < from || (!wantsUpdates && (posting & 1) === 1)) continue;
        found.first = Math.min(found.first, index);
        found.last = Math.max(found.last, index);
        found.count++;
      }
    };
    for (const names of query.names) visit(names, true);
    if (query.counted !== undefined) visit(query.counted, false);
    return found;
  }

  /** Returns the number of entries before a name. */
  #positionOf(name: string): number {
    let start = 0;
    for (let end = this.#order.length; start < end;) {
      const middle = (start + end) >>> 1;
      if (this.#names[this.#order[middle]!]! < name) start = middle + 1;
      else end = middle;
    }
    return start;
  }
}

function blockStartOf(index: number): number {
  return index - (index % BLOCK_INDEXES);
}
