// Extends the v2 event history with older events, the contents of removed directories and the leader's clock, for
// watch streams and for undoing changes. How much of these it has depends on a member's limits, so applying an entry
// must never depend on them. Hot path.
//
//                        startIndex                                                  lastIndex
//                            |                                                           |
//   events      evicted ..:..[ older events, limited in bytes ][ v2 history, up to 1,000 ]
//   payloads                      values   (dropped)  directory      values   directory
//                                              |
//                                        droppedThrough
//   tombstones  [ summary ][ batch ][ batch ][ batch ] ...                  [ open batch ]
//   timestamps                          [ one reading of the leader's clock per SYNC entry ]
//                                      |
//                                untimedThrough
//
// - A group is the events of one transaction, which have consecutive indexes. Its last index is its revision. The log
//   evicts one event at a time, so the rest of a group can remain before `startIndex`.
// - A payload is the large part of an event: its values, or the directory that it removed. The log can drop a payload and
//   keep the event. An event is lost if its values were dropped.
// - Tombstones record which keys were deleted, so that the log still knows that after it has evicted the events.
// - A file is a node of the tree that has a value. A flat key is its key in the v3 API.
//
// This class is the only way to the log's state, which retained-events.ts owns. log-policy.ts has the settings, and
// log-contents.ts the parts above with their invariants.

import type { StoreEvent } from "../event.ts";
import { matches, type EventHistory } from "../event-history.ts";
import { FILE_BYTES } from "../memory-cost.ts";
import { descendantOf, type NodeView, type StoreNode } from "../node.ts";
import { subtreeBytes } from "../usage.ts";
import type { LogQuery, LogRange } from "./change-index.ts";
import type { FrozenLog, LogStart } from "./frozen-log.ts";
import type { LogPolicy } from "./log-policy.ts";
import type { SavedLog } from "./log-snapshots.ts";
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
  /**
   * A `#` field would appear in the declarations, and make this public type nominal.
   *
   * @internal
   */
  private readonly retained: RetainedEvents;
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

  /**
   * The index from which the log has every event. If a transaction's first event is evicted, it moves past the last
   * one.
   */
  get startIndex(): number {
    return this.retained.contents.startIndex;
  }

  /**
   * The index after which no event has lost its values.
   *
   * @internal
   */
  get droppedThrough(): number {
    return this.retained.contents.droppedThrough;
  }

  /**
   * The log's changes through this index have no known time. Installing a snapshot sets it, and evicting a timestamp
   * can raise it.
   *
   * @internal
   */
  get untimedThrough(): number {
    return this.retained.contents.untimedThrough;
  }

  /** @internal */
  get tombstones(): Tombstones {
    return this.retained.contents.tombstones;
  }

  /** @internal */
  get isDurable(): boolean {
    return this.retained.policy.isDurable;
  }

  /**
   * Estimates the number of files that the log's events after an index have written or removed. The result is too low
   * only if the log has not kept a removed directory, which then counts as one file.
   *
   * @internal
   */
  filesChangedAfter(index: number): number {
    const eventCount = this.retained.lastIndex - Math.max(index, this.retained.contents.startIndex - 1);
    return eventCount > 0 ? eventCount + Math.floor(this.retained.contents.directoryBytes / FILE_BYTES) : 0;
  }

  /** Estimated memory of the log, including the v2 history. */
  get sizeBytes(): number {
    return this.retained.sizeBytes;
  }

  /**
   * Keeps events beyond the v2 history while `sizeBytes` is at most `limitBytes` and within the limit of
   * `Store.limitHistory`. Default: 0.
   */
  limit(limitBytes: number): void {
    this.retained.configure({ limitBytes });
    this.trim();
  }

  /**
   * Changes the settings that concern feature level 3.
   *
   * @internal
   */
  configure(changes: Partial<Pick<LogPolicy, "level3LimitBytes" | "isDurable" | "countsOneValue">>): void {
    this.retained.configure(changes);
  }

  /**
   * Makes the log serve watch streams: it then drops large values before it evicts small events, and keeps tombstones.
   * It may also exceed its limit by a quarter, so that it has older events even if large values fill the v2 history.
   * Call it before the next write. Every reader of values must then check `isLost`.
   *
   * @internal
   */
  favorSmallEvents(): void {
    this.retained.configure({ favorsSmallEvents: true });
  }

  /**
   * Starts a log without events with the tombstones of an imported database.
   *
   * @internal
   */
  importTombstones(tombstones: Tombstones): void {
    this.retained.importTombstones(tombstones);
  }

  /** Iterates over the events from index `since` on, including refreshes. Do not write during iteration. */
  from(since: number): Generator<StoreEvent, void, void> {
    return this.retained.from(since);
  }

  /**
   * Returns the first part of the log from the index `from` through `last` that may have events for a query. It takes a
   * millisecond or two at most. If it needs longer, it returns an empty range, and the caller continues at its `from`.
   *
   * @internal
   */
  nextRange(query: LogQuery, from: number, last: number): LogRange {
    return this.retained.nextRange(query, from, last);
  }

  /**
   * Reports whether a watch on the clean `path` receives an event of this log. If a removed directory's content
   * is no longer known, its removal matches every path under it.
   */
  matches(event: StoreEvent, path: string, recursive: boolean, hidden = false): boolean {
    return matches(event, path, recursive, this, hidden);
  }

  /**
   * Iterates over the leader's clock readings, oldest first, each with the store index after its SYNC entry and the
   * expirations that it caused. A change has the time of the first reading whose index is at least its own, except
   * for the changes up to `untimedThrough`. Do not write during iteration.
   *
   * @internal
   */
  timestamps(): Iterable<Timestamp> {
    return this.retained.contents.timestamps;
  }

  /**
   * Returns the directory that an event removed, with its descendants, or null if it is not kept. The event must be an
   * object that this log has yielded. The directory never changes. A caller that holds it after the log has dropped it
   * must account for its memory.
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
    if (content?.kind === "paths") return content.paths.has(path);
    if (content?.kind !== "directory") return true; // the content is unknown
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
   * Returns the memory up to which a snapshot keeps the values of the v2 history, counted from the newest event.
   * That is as much as the log's limit, and at least `minBytes`.
   *
   * @internal
   */
  savedHistoryBytes(minBytes: number): number {
    const { limitBytes, level3LimitBytes } = this.retained.policy;
    return Math.max(minBytes, limitBytes, level3LimitBytes);
  }

  /**
   * Returns a view of the whole log, for a snapshot. To bound its size, the view omits the large values of those events
   * of the v2 history that precede the index `valuesFrom`.
   *
   * @internal
   */
  freeze(valuesFrom: number): FrozenLog {
    return this.retained.freeze(valuesFrom);
  }

  /**
   * Returns an empty log with the limits of this one, into which a reader loads the events of a snapshot.
   *
   * @internal
   */
  emptyCopy(start: LogStart): RetainedEvents {
    return this.retained.emptyCopy(start);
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
    this.retained.restore(recent, isContinuation, saved);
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

  /**
   * Throws if an invariant of the log is violated. For tests.
   *
   * @internal
   */
  checkInvariants(): void {
    this.retained.checkInvariants();
  }
}
