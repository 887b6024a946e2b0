// Extends the v2 event history with older events, so that watch streams can resume after a long time. The older
// events are local: they are not in snapshots and never affect `Store.watch`. Hot path.
//
//   oldest  [ older events, limited in bytes ][ EventHistory, the last 1,000 ]  newest

import type { StoreEvent } from "../event.ts";
import type { EventHistory } from "../event-history.ts";
import { PackedEvents } from "./packed-events.ts";

/** The changes that a store remembers, in index order. */
export class ChangeLog {
  #recent: EventHistory;
  #older = new PackedEvents();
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
    return this.#older.sizeBytes + this.#recent.sizeBytes;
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
    const older = this.#older;
    let start = 0;
    for (let end = older.length; start < end;) {
      const middle = (start + end) >>> 1;
      if (older.indexAt(middle) < since) start = middle + 1;
      else end = middle;
    }
    for (; start < older.length; start++) yield older.at(start);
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
      while (this.#older.length > 0 && this.#older.indexAt(this.#older.length - 1) >= boundary)
        this.#older.pop();
      return;
    }
    this.#older = new PackedEvents();
    const isPartial = oldest !== undefined && oldest.groupFrom < oldest.etcdIndex;
    this.#startIndex = Math.max(1, recent.startIndex, isPartial ? oldest.groupThrough + 1 : 0);
  }

  /**
   * Evicts the oldest events that exceed the limit. Call it after each change of the v2 history.
   *
   * @internal
   */
  trim(): void {
    const capacityBytes = Math.min(this.#limitBytes, this.#recent.limitBytes) - this.#recent.sizeBytes;
    const older = this.#older;
    while (older.sizeBytes > capacityBytes && older.length > 0) this.#startIndex = older.shift() + 1;
  }

  readonly #add = (event: StoreEvent, costBytes: number): void => this.#older.push(event, costBytes);
}
