// Extends the v2 event history with older events, the contents of removed directories and the leader's clock, for
// watch streams and for undoing changes. These are outside the state hash. Hot path.
//
//   oldest  [ older events, limited in bytes ][ EventHistory, the last 1,000 ]  newest
//
// retained-events.ts keeps the log within its limit, and log-snapshots.ts saves and restores it.

import type { StoreEvent } from "../event.ts";
import { matches, type EventHistory } from "../event-history.ts";
import { FILE_BYTES } from "../memory-cost.ts";
import { descendantOf, type NodeView, type StoreNode } from "../node.ts";
import { subtreeBytes } from "../usage.ts";
import type { LogQuery, LogRange } from "./change-index.ts";
import { restoreLog, type SavedLog } from "./log-snapshots.ts";
import { LostEvent } from "./packed-events.ts";
import { RetainedEvents } from "./retained-events.ts";
import type { Timestamp } from "./timestamps.ts";
import type { Tombstones } from "./tombstones.ts";

/** The changes that a store remembers, in index order. */
export class ChangeLog {
  /**
   * Called during each write with its event, refreshes included, and with null after a snapshot has replaced the store.
   *
   * @internal
   */
  readonly listeners: Set<(event: StoreEvent | null) => void> = new Set();
  /** @internal */
  readonly retained: RetainedEvents;
  /**
   * Changes if a snapshot replaces the store, after which an index may denote another event.
   *
   * @internal
   */
  generation: object = {};

  /** @internal */
  constructor(recent: EventHistory) {
    this.retained = new RetainedEvents(recent);
    this.replace(recent, false);
  }

  /** The index from which the log has every event. A group that has lost its first event counts as lost. */
  get startIndex(): number {
    return this.retained.startIndex;
  }

  /**
   * The index after which no event has lost its values.
   *
   * @internal
   */
  get droppedThrough(): number {
    return this.retained.droppedThrough;
  }

  /**
   * The last index that came from a snapshot, which has no times.
   *
   * @internal
   */
  get untimedThrough(): number {
    return this.retained.untimedThrough;
  }

  /** @internal */
  get tombstones(): Tombstones {
    return this.retained.tombstones;
  }

  /** @internal */
  get isDurable(): boolean {
    return this.retained.isDurable;
  }

  /**
   * Returns an upper bound of the files that the log's events after an index have changed.
   *
   * @internal
   */
  filesChangedAfter(index: number): number {
    const eventCount = this.retained.recent.lastIndex - Math.max(index, this.retained.startIndex - 1);
    return eventCount > 0 ? eventCount + Math.floor(this.retained.directoryBytes / FILE_BYTES) : 0;
  }

  /** Estimated memory of the log, including the v2 history. */
  get sizeBytes(): number {
    return this.retained.localBytes + this.retained.recent.sizeBytes;
  }

  /**
   * Keeps events beyond the v2 history while `sizeBytes` is at most `limitBytes` and within the limit of
   * `Store.limitHistory`. Default: 0.
   */
  limit(limitBytes: number): void {
    this.retained.limitBytes = limitBytes;
    this.trim();
  }

  /**
   * Lets large values give way before small events, adds a reserve of a quarter of the limit, and keeps tombstones. Call
   * it before the next write. Every reader of values must then check `isLost`.
   *
   * @internal
   */
  favorSmallEvents(): void {
    if (this.retained.favorsSmallEvents) return;
    this.retained.favorsSmallEvents = true;
    for (const event of this.retained.recent.from(0)) this.retained.addPayload(event, null);
  }

  /** Iterates over the events from index `since` on, including refreshes. Do not write during iteration. */
  from(since: number): Generator<StoreEvent, void, void> {
    return this.retained.from(since);
  }

  /**
   * Returns the first part of the log from the index `from` through `last` that may have events for a query. It takes a
   * millisecond or two at most, and returns an empty range if it needs longer.
   *
   * @internal
   */
  nextRange(query: LogQuery, from: number, last: number): LogRange {
    return this.retained.index.nextRange(query, from, last, this.retained.recent.lastIndex);
  }

  /**
   * Reports whether a watch on the clean `path` receives an event of this log. If a removed directory's content
   * is no longer known, its removal matches every path under it.
   */
  matches(event: StoreEvent, path: string, recursive: boolean): boolean {
    return matches(event, path, recursive, this);
  }

  /**
   * Iterates over the leader's clock readings, oldest first, each with the store index after its SYNC entry and the
   * expirations that it caused. A change has the time of the first reading whose index is at least its own, except
   * for the changes up to `untimedThrough`. Do not write during iteration.
   *
   * @internal
   */
  timestamps(): Iterable<Timestamp> {
    return this.retained.timestamps;
  }

  /**
   * Returns the directory that an event from `from` removed, with its descendants, or null if it is not kept. The
   * directory never changes. A caller that holds it after the log has dropped it must account for its memory.
   *
   * @internal
   */
  removedBy(event: StoreEvent): NodeView | null {
    const content = this.retained.contentOf(event);
    return content?.kind === "directory" ? content.directory : null;
  }

  /**
   * Returns the memory of the directory that `removedBy` returns, or 0.
   *
   * @internal
   */
  removedBytes(event: StoreEvent): number {
    const content = this.retained.contentOf(event);
    return content?.kind === "directory" ? subtreeBytes(content.directory) : 0;
  }

  /**
   * Implements `RemovedDirectories`.
   *
   * @internal
   */
  mayHaveRemoved(event: StoreEvent, path: string): boolean {
    const content = this.retained.contentOf(event);
    if (content?.kind !== "directory") return content?.kind !== "paths" || content.paths.has(path);
    return descendantOf(content.directory, path.slice(event.node.key.length + 1)) !== undefined;
  }

  /**
   * Reports whether the log had dropped an event's values when it returned the event. They are then null.
   *
   * @internal
   */
  isLost(event: StoreEvent): boolean {
    return event instanceof LostEvent;
  }

  /**
   * Appends an event to the v2 history. `removed` is the directory that it removed from the tree, if any.
   *
   * @internal
   */
  add(event: StoreEvent, removed: StoreNode | null): void {
    this.retained.add(event, removed);
    if (this.listeners.size > 0) for (const listener of this.listeners) listener(event);
  }

  /**
   * Records the leader's clock after a SYNC entry has been applied.
   *
   * @internal
   */
  addTimestamp(index: number, unixMs: number): void {
    this.retained.addTimestamp(index, unixMs);
  }

  /**
   * Switches to the history of a snapshot. If the snapshot continues this log, the events before it are kept.
   *
   * @internal
   */
  replace(recent: EventHistory, isContinuation: boolean): void {
    this.restore(recent, isContinuation, undefined);
  }

  /**
   * Like `replace`, for a snapshot that has a `SavedLog`.
   *
   * @internal
   */
  restore(recent: EventHistory, isContinuation: boolean, saved: SavedLog | undefined): void {
    this.generation = {};
    restoreLog(this.retained, recent, isContinuation, saved);
    for (const listener of this.listeners) listener(null);
  }

  /**
   * Drops payloads and evicts events until the log is within its limit. Call it after each change of the v2 history.
   *
   * @internal
   */
  trim(): void {
    this.retained.trim();
  }
}
