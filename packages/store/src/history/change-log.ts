// Extends the v2 event history with older events, so that watch streams can resume after a long time. The older
// events are local: they are not in snapshots and never affect `Store.watch`. Hot path.
//
//   oldest  [ older events, limited in bytes ][ EventHistory, the last 1,000 ]  newest

import type { StoreEvent } from "../event.ts";
import type { EventHistory } from "../event-history.ts";
import { stringBytes } from "../memory-cost.ts";

/** The changes that a store remembers, in index order. */
export class ChangeLog {
  #recent: EventHistory;
  /** The older events and their costs, from `#head` on. */
  #events: (StoreEvent | null)[] = [];
  #costs: number[] = [];
  #head = 0;
  #olderBytes = 0;
  #limitBytes = 0;
  #startIndex = 1;

  /** @internal */
  constructor(recent: EventHistory) {
    this.#recent = recent;
    this.replace(recent, false);
  }

  /** The index from which the log is complete. A group that has lost its first event counts as lost. */
  get startIndex(): number {
    return this.#startIndex;
  }

  /** Estimated memory of all events, including the v2 history. */
  get sizeBytes(): number {
    return this.#olderBytes + this.#recent.sizeBytes;
  }

  /**
   * Keeps events beyond the v2 history while `sizeBytes` is at most `limitBytes` and within the limit of
   * `Store.limitHistory`. Default: 0.
   */
  limit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.trim();
  }

  /** Iterates over the events from index `since` on, including refreshes. Do not write during iteration. */
  *from(since: number): Generator<StoreEvent, void, void> {
    const events = this.#events;
    let start = this.#head;
    for (let end = events.length; start < end;) {
      const middle = (start + end) >>> 1;
      if (events[middle]!.etcdIndex < since) start = middle + 1;
      else end = middle;
    }
    for (; start < events.length; start++) yield events[start]!;
    yield* this.#recent.from(since);
  }

  /**
   * Reports whether a watch on the clean `path` receives an event of this log. If a removed directory's content
   * is no longer known, its removal matches every path under it.
   */
  matches(event: StoreEvent, path: string, recursive: boolean): boolean {
    return this.#recent.matches(event, path, recursive);
  }

  /**
   * Switches to the history of a snapshot. If the snapshot continues this log, the events before it are kept.
   *
   * @internal
   */
  replace(recent: EventHistory, isContinuation: boolean): void {
    const previous = this.#recent;
    const [oldest] = recent.from(0);
    this.#recent = recent;
    recent.onEvict = this.#add;
    if (isContinuation) {
      const boundary = oldest?.etcdIndex ?? Number.POSITIVE_INFINITY;
      previous.evictBefore(boundary);
      // The snapshot's history may reach further back than the one that it replaces.
      while ((this.#events.at(-1)?.etcdIndex ?? 0) >= boundary) {
        this.#events.pop();
        this.#olderBytes -= this.#costs.pop()!;
      }
      return;
    }
    this.#events = [];
    this.#costs = [];
    this.#head = 0;
    this.#olderBytes = 0;
    const isPartial = oldest !== undefined && oldest.groupFrom < oldest.etcdIndex;
    this.#startIndex = Math.max(1, recent.startIndex, isPartial ? oldest.groupThrough + 1 : 0);
  }

  /**
   * Evicts the oldest events that exceed the limit.
   *
   * @internal
   */
  trim(): void {
    const capacityBytes = Math.min(this.#limitBytes, this.#recent.limitBytes) - this.#recent.sizeBytes;
    while (this.#olderBytes > capacityBytes && this.#head < this.#events.length) {
      this.#startIndex = this.#events[this.#head]!.groupThrough + 1;
      this.#olderBytes -= this.#costs[this.#head]!;
      this.#events[this.#head++] = null;
    }
    if (this.#head < COMPACT_MIN || this.#head * 2 < this.#events.length) return;
    this.#events = this.#events.slice(this.#head);
    this.#costs = this.#costs.slice(this.#head);
    this.#head = 0;
  }

  readonly #add = (event: StoreEvent, eventBytes: number): void => {
    const costBytes = eventBytes + (event.encoded === null ? 0 : stringBytes(event.encoded));
    this.#events.push(event);
    this.#costs.push(costBytes);
    this.#olderBytes += costBytes;
    this.trim();
  };
}

/** Empty slots are removed in batches of at least this many, so that a tiny log is not copied for each event. */
const COMPACT_MIN = 1_024;
