// A ring buffer of the last 1,000 events in index order, or fewer if they exceed a byte limit. Indexes are
// normally consecutive. With `Store.follow` they may have gaps, and several events may share one.
//
//   slots:   [ … newest | oldest … ]      front: the oldest event
//                       ^ back = front    back:  the next slot to write

import { assert } from "@kv/shared/assert";
import { EtcdError, ErrorCode } from "./errors.ts";
import type { StoreEvent } from "./event.ts";
import { eventBytes } from "./memory-cost.ts";
import { isBelow, isHiddenBelow } from "./path.ts";

/** The maximum number of events in the history. */
export const HISTORY_CAPACITY = 1_000;

/** The events of a member's snapshot take at most this much memory. An event has two values, and JSON expands them. */
export const SNAPSHOT_HISTORY_BYTES: number = 32 * 1024 * 1024;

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

/** Knows the contents of removed directories. */
export interface RemovedDirectories {
  /** Reports whether a path under a removed directory existed. Returns true if that is unknown. */
  mayHaveRemoved(event: StoreEvent, path: string): boolean;
}

/** Stores recent events so that a watch can start from a past index. */
export class EventHistory {
  /** Receives each evicted event and its cost. */
  onEvict: ((event: StoreEvent, sizeBytes: number) => void) | null = null;
  readonly #events: (StoreEvent | null)[];
  /** The cost of each slot's event. */
  readonly #eventCosts: Float64Array;
  #eventBytes = 0;
  #limitBytes = Number.POSITIVE_INFINITY;
  #size: number;
  #front: number;
  #back: number;
  #startIndex: number;
  #lastIndex: number;

  constructor(state: HistoryState = emptyHistory()) {
    this.#events = [...state.events];
    this.#size = state.size;
    this.#front = state.front;
    this.#back = state.back;
    this.#startIndex = state.startIndex;
    this.#lastIndex = state.lastIndex;
    this.#eventCosts = new Float64Array(this.#events.length);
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

  /** Estimated memory of the events. */
  get sizeBytes(): number {
    return this.#eventBytes;
  }

  /** Sets the byte limit and evicts the oldest events that exceed it. The newest event is always kept. */
  limit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.#trimEvents();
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
   * Returns this history if it fits into `limitBytes`, or else a copy without its oldest events.
   *
   * @internal
   */
  newest(limitBytes: number): EventHistory {
    if (this.#eventBytes <= limitBytes) return this;
    // Copy the costs, because the constructor would scan all values to compute them.
    const copy = new EventHistory({ ...this.state(), size: 0 });
    copy.#size = this.#size;
    copy.#eventBytes = this.#eventBytes;
    copy.#eventCosts.set(this.#eventCosts);
    copy.limit(limitBytes);
    return copy;
  }

  /** Appends an event, evicting the oldest if the ring is full. */
  add(event: StoreEvent): void {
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
    options: {
      readonly recursive: boolean;
      readonly hidden?: boolean;
      readonly since: number;
      readonly limit: number;
    },
    etcdIndex: number,
    removed: RemovedDirectories,
  ): StoreEvent[] {
    const { recursive, hidden, since, limit } = options;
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
      if (event === null || event === undefined) continue;
      if (matches(event, path, recursive, removed, hidden)) found.push(event);
    }
    return found;
  }

  /** Iterates over all events from index `since` on. */
  *from(since: number): Generator<StoreEvent, void, void> {
    for (let offset = this.#offsetOf(since); offset < this.#size; offset++)
      yield this.#events[(this.#front + offset) % this.#events.length]!;
  }

  /** Evicts the events before `index`. */
  evictBefore(index: number): void {
    for (let count = this.#offsetOf(index); count > 0; count--) this.#evictOldest();
  }

  #trimEvents(): void {
    while (this.#eventBytes > this.#limitBytes && this.#size > 1) this.#evictOldest();
  }

  #evictOldest(): void {
    const slot = this.#front;
    const event = this.#events[slot]!;
    this.#startIndex = event.node.modifiedIndex + 1;
    this.#events[slot] = null;
    this.#eventBytes -= this.#eventCosts[slot]!;
    this.#front = (slot + 1) % this.#events.length;
    this.#size--;
    this.onEvict?.(event, this.#eventCosts[slot]!);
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

function emptyHistory(): HistoryState {
  const events = Array.from({ length: HISTORY_CAPACITY }, () => null);
  return { events, size: 0, front: 0, back: 0, startIndex: 0, lastIndex: 0 };
}

/** Reports whether a watch on `path` receives an event. */
export function matches(
  event: StoreEvent,
  path: string,
  recursive: boolean,
  removed: RemovedDirectories,
  hidden = false,
): boolean {
  return !event.refresh && matchesPath(event, path, recursive, removed, hidden);
}

/** Like `matches`, but includes refreshes. */
export function matchesPath(
  event: StoreEvent,
  path: string,
  recursive: boolean,
  removed: RemovedDirectories,
  hidden: boolean,
): boolean {
  const key = event.node.key;
  if (key === path) return true;
  if (isBelow(key, path)) return recursive && (hidden || !isHiddenBelow(key, path));
  return event.isDirectoryRemoval() && isBelow(path, key) && removed.mayHaveRemoved(event, path);
}
