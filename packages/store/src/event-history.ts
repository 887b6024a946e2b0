// A ring buffer of the last 1,000 events in index order, or fewer if they exceed a byte limit. Indexes are
// normally consecutive. With `Store.follow` they may have gaps, and several events may share one.
//
//   slots:   [ … newest | oldest … ]      front: the oldest event
//                       ^ back = front    back:  the next slot to write

import { assert } from "./assert.ts";
import { EtcdError, ErrorCode } from "./errors.ts";
import type { StoreEvent } from "./event.ts";
import { eventBytes, stringBytes } from "./memory-cost.ts";
import { isBelow, isHiddenBelow } from "./path.ts";

/** The maximum number of events in the history. */
export const HISTORY_CAPACITY = 1_000;

/** The paths of removed directories may use this fraction of the byte limit, in addition to the events. */
const REMOVED_PATHS_RATIO = 0.25;

/** A string header and a slot in a Set. */
const REMOVED_PATH_BYTES = 80;

/** The ring buffer as it is stored in snapshots. `events` has one element per slot. */
export interface HistoryState {
  readonly events: readonly (StoreEvent | null)[];
  readonly size: number;
  readonly front: number;
  readonly back: number;
  /** The index from which the history is complete, or 0 if there has been no event. */
  readonly startIndex: number;
  /** The modifiedIndex of the newest event, or 0 if there has been no event. */
  readonly lastIndex: number;
}

/** The paths that existed under a removed directory, or null if they are unknown. */
export type RemovedPaths = ReadonlySet<string> | null;

/** Stores recent events so that a watch can start from a past index. */
export class EventHistory {
  /** Receives each evicted event and its cost. */
  onEvict: ((event: StoreEvent, sizeBytes: number) => void) | null = null;
  readonly #events: (StoreEvent | null)[];
  /** For each directory removal, the paths that it removed. Parallel to `#events`. */
  readonly #removed: RemovedPaths[];
  /** The cost of each slot's event and removed paths. */
  readonly #eventCosts: Float64Array;
  readonly #removedCosts: Float64Array;
  #eventBytes = 0;
  #removedBytes = 0;
  #limitBytes = Number.POSITIVE_INFINITY;
  #size: number;
  #front: number;
  #back: number;
  #startIndex: number;
  #lastIndex: number;

  constructor(state: HistoryState = emptyHistory()) {
    this.#events = [...state.events];
    this.#removed = this.#events.map(() => null);
    this.#size = state.size;
    this.#front = state.front;
    this.#back = state.back;
    this.#startIndex = state.startIndex;
    this.#lastIndex = state.lastIndex;
    this.#eventCosts = new Float64Array(this.#events.length);
    this.#removedCosts = new Float64Array(this.#events.length);
    for (let offset = 0; offset < this.#size; offset++) {
      const slot = (this.#front + offset) % this.#events.length;
      const event = this.#events[slot] ?? null;
      if (event !== null) this.#eventBytes += this.#eventCosts[slot] = eventBytes(event);
    }
  }

  /** Returns an empty history in which all events up to `index` count as cleared. */
  static after(index: number): EventHistory {
    return new EventHistory({ ...emptyHistory(), startIndex: index + 1, lastIndex: index });
  }

  /** The index from which the history is complete, or 0 if there has been no event. */
  get startIndex(): number {
    return this.#startIndex;
  }

  /** The byte limit of the events. */
  get limitBytes(): number {
    return this.#limitBytes;
  }

  /** The index of the newest event. */
  get lastIndex(): number {
    return this.#lastIndex;
  }

  /** Estimated memory of the events and the removed paths. */
  get sizeBytes(): number {
    return this.#eventBytes + this.#removedBytes;
  }

  /** Sets the byte limit and evicts the oldest events that exceed it. The newest event is always kept. */
  limit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.#trimEvents();
    this.#trimRemovedPaths();
  }

  /** Returns a copy of the ring buffer. */
  state(): HistoryState {
    return {
      events: this.#events.slice(),
      size: this.#size,
      front: this.#front,
      back: this.#back,
      startIndex: this.#startIndex,
      lastIndex: this.#lastIndex,
    };
  }

  /**
   * Appends an event, evicting the oldest if the ring is full. `removed` is set only for directory removals.
   */
  add(event: StoreEvent, removed: RemovedPaths): void {
    const index = event.node.modifiedIndex;
    assert(this.#size === 0 || index >= this.#lastIndex, "events are recorded in the order of their indexes");
    const capacity = this.#events.length;
    if (this.#startIndex === 0) this.#startIndex = index;
    if (this.#size === capacity) this.#evictOldest();
    const slot = this.#back;
    this.#events[slot] = event;
    this.#eventBytes += this.#eventCosts[slot] = eventBytes(event);
    this.#back = (slot + 1) % capacity;
    this.#size++;
    this.#lastIndex = index;
    this.#trimEvents();
    if (removed === null) return;
    this.#removed[slot] = removed;
    this.#removedBytes += this.#removedCosts[slot] = removedPathsBytes(removed);
    this.#trimRemovedPaths();
  }

  /**
   * Returns up to `limit` events from index `since` on that match a watch on `path`, oldest first.
   *
   * Unlike in etcd 2.3.8, the result is exactly what a live watcher would have received. If a removed
   * directory's content is unknown, because it was very large or the event came from a snapshot, the removal
   * matches every path under it. An extra event is safer than a lost one.
   *
   * @throws {EtcdError} 401, with index `etcdIndex`, if `since` is older than the history.
   */
  scan(
    path: string,
    options: { readonly recursive: boolean; readonly since: number; readonly limit: number },
    etcdIndex: number,
  ): StoreEvent[] {
    const { recursive, since, limit } = options;
    if (since < this.#startIndex) {
      const cause = `the requested history has been cleared [${this.#startIndex}/${since}]`;
      throw new EtcdError(ErrorCode.EventIndexCleared, cause, etcdIndex);
    }
    const found: StoreEvent[] = [];
    if (this.#size === 0) return found;
    const capacity = this.#events.length;
    for (let offset = this.#offsetOf(since); offset < this.#size && found.length < limit; offset++) {
      const slot = (this.#front + offset) % capacity;
      const event = this.#events[slot];
      if (event === null || event === undefined || event.refresh) continue;
      if (matches(event, this.#removed[slot] ?? null, path, recursive)) found.push(event);
    }
    return found;
  }

  /** Iterates over all events from index `since` on. */
  *from(since: number): Generator<StoreEvent, void, void> {
    for (let offset = this.#offsetOf(since); offset < this.#size; offset++)
      yield this.#events[(this.#front + offset) % this.#events.length]!;
  }

  /** Reports whether `scan` would return an event, which may have been evicted, for a watch on `path`. */
  matches(event: StoreEvent, path: string, recursive: boolean): boolean {
    if (event.refresh || !matches(event, null, path, recursive)) return false;
    if (event.node.key.length >= path.length) return true;
    return matches(event, this.#removed[this.#events.indexOf(event)] ?? null, path, recursive);
  }

  /** Evicts the events before `index`. */
  evictBefore(index: number): void {
    for (let count = this.#offsetOf(index); count > 0; count--) this.#evictOldest();
  }

  #trimEvents(): void {
    while (this.#eventBytes > this.#limitBytes && this.#size > 1) this.#evictOldest();
  }

  /**
   * Forgets the oldest removed paths but keeps their events. Snapshots do not contain these paths, so if they could
   * evict events, a member that has loaded a snapshot would keep different events than its peers.
   */
  #trimRemovedPaths(): void {
    const limitBytes = this.#limitBytes * REMOVED_PATHS_RATIO;
    for (let offset = 0; offset < this.#size && this.#removedBytes > limitBytes; offset++)
      this.#forgetRemovedPaths((this.#front + offset) % this.#events.length);
  }

  #evictOldest(): void {
    const slot = this.#front;
    const event = this.#events[slot]!;
    this.#startIndex = event.node.modifiedIndex + 1;
    this.#events[slot] = null;
    this.#eventBytes -= this.#eventCosts[slot]!;
    this.#forgetRemovedPaths(slot);
    this.#front = (slot + 1) % this.#events.length;
    this.#size--;
    this.onEvict?.(event, this.#eventCosts[slot]!);
  }

  #forgetRemovedPaths(slot: number): void {
    if (this.#removed[slot] === null) return;
    this.#removed[slot] = null;
    this.#removedBytes -= this.#removedCosts[slot]!;
  }

  /** Returns the number of events older than `since`. */
  #offsetOf(since: number): number {
    let [start, end] = [0, this.#size];
    while (start < end) {
      const middle = (start + end) >>> 1;
      const event = this.#events[(this.#front + middle) % this.#events.length];
      if ((event?.node.modifiedIndex ?? 0) < since) start = middle + 1;
      else end = middle;
    }
    return start;
  }
}

function removedPathsBytes(paths: ReadonlySet<string>): number {
  let sizeBytes = 0;
  for (const path of paths) sizeBytes += REMOVED_PATH_BYTES + stringBytes(path);
  return sizeBytes;
}

function emptyHistory(): HistoryState {
  const events = Array.from({ length: HISTORY_CAPACITY }, () => null);
  return { events, size: 0, front: 0, back: 0, startIndex: 0, lastIndex: 0 };
}

function matches(event: StoreEvent, removed: RemovedPaths, path: string, recursive: boolean): boolean {
  const key = event.node.key;
  if (key === path) return true;
  if (isBelow(key, path)) return recursive && !isHiddenBelow(key, path);
  if (!event.isDirectoryRemoval() || !isBelow(path, key)) return false;
  return removed === null || removed.has(path);
}
