// Extends the v2 event history with older events, so that watch streams can resume after a long time. The older
// events are local: they are not in snapshots and never affect `Store.watch`. Hot path.
//
//   oldest  [ older events, limited in bytes ][ EventHistory, the last 1,000 ]  newest

import type { StoreEvent } from "../event.ts";
import type { EventHistory } from "../event-history.ts";
import type { NodeView } from "../node.ts";
import { PackedEvents } from "./packed-events.ts";
import { Timestamps, type Timestamp } from "./timestamps.ts";

/** The changes that a store remembers, in index order. */
export class ChangeLog {
  #recent: EventHistory;
  #older = new PackedEvents();
  #timestamps = new Timestamps();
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
   * Iterates over the leader's clock readings, oldest first, each with the store index after its SYNC entry and the
   * expirations that it caused. A change has the time of the first reading whose index is at least its own, except
   * that changes up to the first reading may be much older. Do not write during iteration.
   *
   * @internal
   */
  timestamps(): Iterable<Timestamp> {
    return this.#timestamps;
  }

  /**
   * Records the leader's clock after a SYNC entry has been applied.
   *
   * @internal
   */
  addTimestamp(index: number, unixMs: number): void {
    this.#timestamps.add(index, unixMs);
    this.trim();
  }

  /**
   * Returns the directory that an event of this log removed, with its descendants, or null if it is not kept.
   *
   * @internal
   */
  removedBy(_event: StoreEvent): NodeView | null {
    return null;
  }

  /**
   * Reports whether the log had dropped an event's values when it returned the event. They are then null.
   *
   * @internal
   */
  isLost(_event: StoreEvent): boolean {
    return false;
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
    // The snapshot skips SYNC entries, so its changes would get the time of a much later one.
    this.#timestamps = new Timestamps();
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
    this.#timestamps.evictBefore(this.#startIndex - 1);
  }

  readonly #add = (event: StoreEvent, costBytes: number): void => this.#older.push(event, costBytes);
}
