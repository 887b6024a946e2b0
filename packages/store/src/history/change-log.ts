// Extends the v2 event history with older events, the contents of removed directories and the leader's clock, for
// watch streams and for undoing changes. These are outside the state hash. A member's snapshot has
// all of them from feature level 3 on, and only the `SavedLog` below it. Hot path.
//
//   oldest  [ older events, limited in bytes ][ EventHistory, the last 1,000 ]  newest
//
// The log may use what the v2 history leaves of its limit. Large values can fill the v2 history, so a member adds a
// reserve. Large values and removed directories are payloads. If the log is full and the payloads exceed their share,
// a payload is dropped and its event remains. Otherwise the oldest event is evicted. In effect, the keys of a removed
// directory may take about half of the log's unused bytes, and a fifth of its capacity even if it is full.

import { storedValueOf, valueLengthOf } from "../binary-extern.ts";
import type { StoreEvent } from "../event.ts";
import { HISTORY_CAPACITY, matches, EventHistory } from "../event-history.ts";
import { FILE_BYTES, storedBytes, stringBytes } from "../memory-cost.ts";
import { descendantOf, detach, type NodeView, type StoreNode } from "../node.ts";
import { pathsBelow } from "../tree.ts";
import { subtreeBytes } from "../usage.ts";
import { ChangeIndex, type LogQuery, type LogRange } from "./change-index.ts";
import { FrozenLog, type LogStart, type SavedEvent } from "./frozen-log.ts";
import { LostEvent, PackedEvents } from "./packed-events.ts";
import { Payloads, type Content, type Payload } from "./payloads.ts";
import { Timestamps, type Timestamp } from "./timestamps.ts";
import { Tombstones, type TombstoneSummary } from "./tombstones.ts";

/** The reserve, as a fraction of the limit. */
const RESERVE_RATIO = 0.25;

/** The fraction of the reserve that payloads can always use. The rest is for small events. */
const PAYLOAD_RATIO = 0.75;

/** The fraction of the limit that the summary of evicted tombstones can use from feature level 3 on. */
const TOMBSTONE_RATIO = 0.125;

/** An event's values are a payload if those that count have this many UTF-16 units. */
const LARGE_UNITS = 8_192;

/** The most that the removed directories of the v2 history can claim beyond the log's own limit. */
const RECENT_DIRECTORIES_MAX_BYTES = 32 * 1024 * 1024;

/** A string header and a slot in a Set. */
const PATH_BYTES = 80;

/** A log without older events keeps this many timestamps regardless of its limit, enough for the v2 history. */
const TIMESTAMPS_MIN = 2 * HISTORY_CAPACITY + 2;

/** What a snapshot has of a log besides the v2 history. It is outside the state hash, and may differ between members. */
export interface SavedLog {
  /** Those before the v2 history, or null if they are unknown. */
  readonly tombstones: TombstoneSummary | null;
  /** The directories that events of the v2 history have removed, by index. */
  readonly directories: ReadonlyMap<number, { readonly path: string; readonly directory: StoreNode }>;
  /** From feature level 3 on, the whole log that a snapshot had. The other fields are then empty. */
  readonly loaded?: ChangeLog | undefined;
}

/** The changes that a store remembers, in index order. */
export class ChangeLog {
  /**
   * Called during each write with its event, refreshes included, and with null after a snapshot has replaced the store.
   *
   * @internal
   */
  readonly listeners: Set<(event: StoreEvent | null) => void> = new Set();
  /** @internal */
  tombstones: Tombstones = new Tombstones({ unknownThrough: 0, ranges: [] });
  /**
   * Changes if a snapshot replaces the store, after which an index may denote another event.
   *
   * @internal
   */
  generation: object = {};
  /**
   * Whether an older event counts only the larger of its values. It shares the new value with the tree or with the key's
   * next event, and the previous value with the event before.
   *
   * @internal
   */
  countsOneValue = false;
  /**
   * Whether snapshots have the whole log, which then needs a summary only of the tombstones that it has evicted.
   *
   * @internal
   */
  isDurable = false;
  /**
   * The least limit from feature level 3 on.
   *
   * @internal
   */
  level3LimitBytes = 0;
  readonly #views = new Set<FrozenLog>();
  #recent: EventHistory;
  #older = new PackedEvents();
  #index = new ChangeIndex(this);
  #timestamps = new Timestamps();
  #payloads = new Payloads();
  /** The payloads of the events in the v2 history. */
  #recentPayloads = new Map<StoreEvent, Payload>();
  /** The payloads of the directory removals that `from` has rebuilt. */
  readonly #rebuiltPayloads = new WeakMap<StoreEvent, Payload>();
  #directoryBytes = 0;
  /** The part of `#directoryBytes` whose events are in the v2 history. */
  #recentDirectoryBytes = 0;
  #limitBytes = 0;
  #favorsSmallEvents = false;
  #startIndex = 1;
  #droppedThrough = 0;
  #untimedThrough = 0;

  /** @internal */
  constructor(recent: EventHistory) {
    this.#recent = recent;
    this.replace(recent, false);
  }

  /** The index from which the log has every event. A group that has lost its first event counts as lost. */
  get startIndex(): number {
    return this.#startIndex;
  }

  /**
   * The index after which no event has lost its values.
   *
   * @internal
   */
  get droppedThrough(): number {
    return this.#droppedThrough;
  }

  /**
   * The last index that came from a snapshot, which has no times.
   *
   * @internal
   */
  get untimedThrough(): number {
    return this.#untimedThrough;
  }

  /**
   * Returns an upper bound of the files that the log's events after an index have changed.
   *
   * @internal
   */
  filesChangedAfter(index: number): number {
    const eventCount = this.#recent.lastIndex - Math.max(index, this.#startIndex - 1);
    return eventCount > 0 ? eventCount + Math.floor(this.#directoryBytes / FILE_BYTES) : 0;
  }

  /** Estimated memory of the log, including the v2 history. */
  get sizeBytes(): number {
    return this.#localBytes + this.#recent.sizeBytes;
  }

  /**
   * Keeps events beyond the v2 history while `sizeBytes` is at most `limitBytes` and within the limit of
   * `Store.limitHistory`. Default: 0.
   */
  limit(limitBytes: number): void {
    this.#limitBytes = limitBytes;
    this.trim();
  }

  /**
   * Lets large values give way before small events, adds a reserve of a quarter of the limit, and keeps tombstones. Call
   * it before the next write. Every reader of values must then check `isLost`.
   *
   * @internal
   */
  favorSmallEvents(): void {
    if (this.#favorsSmallEvents) return;
    this.#favorsSmallEvents = true;
    for (const event of this.#recent.from(0)) this.#maybeAddValues(event);
  }

  /** Iterates over the events from index `since` on, including refreshes. Do not write during iteration. */
  *from(since: number): Generator<StoreEvent, void, void> {
    const older = this.#older;
    for (let start = older.positionOf(since); start < older.length; start++) {
      const event = older.at(start);
      const payload = older.payloadAt(start);
      if (payload?.content?.kind === "directory") this.#rebuiltPayloads.set(event, payload);
      yield event;
    }
    yield* this.#recent.from(since);
  }

  /**
   * Returns the first part of the log from the index `from` through `last` that may have events for a query. It takes a
   * millisecond or two at most, and returns an empty range if it needs longer.
   *
   * @internal
   */
  nextRange(query: LogQuery, from: number, last: number): LogRange {
    return this.#index.nextRange(query, from, last, this.#recent.lastIndex);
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
    return this.#timestamps;
  }

  /**
   * Returns the directory that an event from `from` removed, with its descendants, or null if it is not kept. The
   * directory never changes. A caller that holds it after the log has dropped it must account for its memory.
   *
   * @internal
   */
  removedBy(event: StoreEvent): NodeView | null {
    const content = this.#contentOf(event);
    return content?.kind === "directory" ? content.directory : null;
  }

  /**
   * Returns the memory of the directory that `removedBy` returns, or 0.
   *
   * @internal
   */
  removedBytes(event: StoreEvent): number {
    const content = this.#contentOf(event);
    return content?.kind === "directory" ? subtreeBytes(content.directory) : 0;
  }

  /**
   * Implements `RemovedDirectories`.
   *
   * @internal
   */
  mayHaveRemoved(event: StoreEvent, path: string): boolean {
    const content = this.#contentOf(event);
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
    if (event.etcdIndex === this.#recent.lastIndex) this.#index.forget(event.etcdIndex); // see `Store.follow`
    this.#recent.add(event);
    this.tombstones.limitBytes = this.#tombstoneLimitBytes;
    if (this.#favorsSmallEvents) this.tombstones.add(event, removed);
    else this.tombstones.unknownThrough = event.groupThrough;
    if (removed === null) this.#maybeAddValues(event);
    else this.#addDirectory(event, removed);
    this.trim();
    if (this.listeners.size > 0) for (const listener of this.listeners) listener(event);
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
   * Returns what `restore` needs besides `history`, which is the v2 history or its end. Later writes do not change it.
   *
   * @internal
   */
  save(history: EventHistory): SavedLog {
    return {
      tombstones: this.tombstones.summaryBefore(startOf(history)),
      directories: this.#directoriesIn(history),
    };
  }

  /**
   * Returns a view of the whole log. Before the v2 history's part `newest`, it omits the large values of that history.
   *
   * @internal
   */
  freeze(newest: EventHistory): FrozenLog {
    const older = this.#older;
    const recent = Array.from(this.#recent.from(0), (event): SavedEvent => {
      const content = this.#contentOf(event);
      const isLost = event.etcdIndex < newest.startIndex && this.#isLarge(event);
      return { event, removed: content?.kind === "directory" ? content.directory : null, isLost };
    });
    const start = {
      firstIndex: Math.min(
        this.#startIndex,
        this.#recent.startIndex,
        older.length > 0 ? older.indexAt(0) : Infinity,
      ),
      startIndex: this.#startIndex,
      untimedThrough: this.#untimedThrough,
      tombstones: this.tombstones.summaryBefore(this.#startIndex),
    };
    const close = (): void => void this.#views.delete(view);
    const view = new FrozenLog({ start, timestamps: this.#timestamps.copy(), close }, older, recent);
    this.#views.add(view);
    return view;
  }

  /**
   * The limit of the v2 history's part whose values `freeze` should keep, given the least that a snapshot has.
   *
   * @internal
   */
  savedBytes(minBytes: number): number {
    return this.isDurable ? Math.max(minBytes, this.#limitBytes, this.level3LimitBytes) : minBytes;
  }

  /**
   * Returns a log with the same limits, into which `load` adds the events of a snapshot.
   *
   * @internal
   */
  emptyCopy({ firstIndex, startIndex, untimedThrough, tombstones }: LogStart): ChangeLog {
    const log = new ChangeLog(firstIndex === 0 ? new EventHistory() : EventHistory.after(firstIndex - 1));
    log.#recent.limit(this.#recent.limitBytes);
    log.#limitBytes = this.#limitBytes;
    log.level3LimitBytes = this.level3LimitBytes;
    log.#favorsSmallEvents = this.#favorsSmallEvents;
    log.isDurable = log.countsOneValue = true;
    log.#startIndex = startIndex;
    log.#untimedThrough = untimedThrough;
    log.tombstones = new Tombstones(tombstones, log.#tombstoneLimitBytes);
    return log;
  }

  /**
   * Appends an event of a snapshot.
   *
   * @internal
   */
  load({ event, removed, isLost }: SavedEvent): void {
    this.#recent.add(event);
    if (event.etcdIndex >= this.#startIndex) this.tombstones.add(event, removed);
    if (isLost) this.#loseNewest(event);
    else if (removed === null) this.#maybeAddValues(event);
    else this.#addDirectory(event, removed);
    this.trim();
  }

  /**
   * The v2 history.
   *
   * @internal
   */
  get recent(): EventHistory {
    return this.#recent;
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
    const previous = this.#recent;
    const loaded = saved?.loaded;
    this.generation = {};
    this.#index = new ChangeIndex(this);
    this.#recent = recent;
    recent.onEvict = this.#addOlder;
    if (loaded === undefined) this.#extend(previous, isContinuation, saved);
    else if (isContinuation && this.#startIndex < loaded.#startIndex) {
      this.#extend(previous, true, { tombstones: null, directories: loaded.#directoriesIn(recent) });
      this.#takeTimestamps(loaded, Math.max(loaded.#untimedThrough, loaded.#startIndex - 1));
    } else this.#takeOver(loaded);
    for (const listener of this.listeners) listener(null);
  }

  #takeOver(loaded: ChangeLog): void {
    this.#older = loaded.#older;
    this.#payloads = loaded.#payloads;
    this.#recentPayloads = loaded.#recentPayloads;
    this.#directoryBytes = loaded.#directoryBytes;
    this.#recentDirectoryBytes = loaded.#recentDirectoryBytes;
    this.#startIndex = loaded.#startIndex;
    this.#droppedThrough = loaded.#droppedThrough;
    this.tombstones = loaded.tombstones;
    this.#takeTimestamps(loaded, loaded.#untimedThrough);
  }

  #takeTimestamps(loaded: ChangeLog, untimedThrough: number): void {
    this.#timestamps = loaded.#timestamps;
    this.#timestamps.evictBefore(loaded.#startIndex - 1);
    this.#untimedThrough = untimedThrough;
  }

  /** Builds the log from the new v2 history, and from the `previous` one and the older events if it continues them. */
  #extend(previous: EventHistory, isContinuation: boolean, saved: SavedLog | undefined): void {
    const recent = this.#recent;
    const [oldest] = recent.from(0);
    // The snapshot skips SYNC entries, so its changes would get the time of a much later one.
    this.#timestamps = new Timestamps();
    this.#untimedThrough = recent.lastIndex;
    if (isContinuation) {
      const boundary = oldest?.etcdIndex ?? Number.POSITIVE_INFINITY;
      previous.evictBefore(boundary);
      for (const payload of this.#recentPayloads.values()) this.#drop(payload);
      // The snapshot's history may reach further back than the one that it replaces.
      const older = this.#older;
      for (; older.length > 0 && older.indexAt(older.length - 1) >= boundary; older.pop()) {
        for (const view of this.#views) view.retainThrough(Number.POSITIVE_INFINITY);
        this.#drop(older.payloadAt(older.length - 1));
      }
    } else {
      this.#older = new PackedEvents();
      this.#payloads = new Payloads();
      this.#directoryBytes = this.#droppedThrough = 0;
      this.#startIndex = startOf(recent);
      this.tombstones = new Tombstones(
        saved?.tombstones ?? { unknownThrough: this.#startIndex - 1, ranges: [] },
      );
    }
    this.#recentPayloads.clear();
    this.#recentDirectoryBytes = 0;
    const newFrom = isContinuation ? previous.lastIndex + 1 : this.#startIndex;
    for (const event of recent.from(0)) {
      const removed = event.isDirectoryRemoval()
        ? saved?.directories.get(event.etcdIndex)?.directory
        : undefined;
      if (event.etcdIndex >= newFrom) this.tombstones.add(event, removed ?? null);
      if (removed === undefined) this.#maybeAddValues(event);
      else this.#addDirectory(event, removed);
    }
  }

  /**
   * Drops payloads and evicts events until the log is within its limit. Call it after each change of the v2 history.
   *
   * @internal
   */
  trim(): void {
    const older = this.#older;
    const timestamps = this.#timestamps;
    const freeBytes = this.#freeBytes;
    const reserveBytes = this.#reserveBytes;
    while (older.sizeBytes > Math.max(freeBytes, reserveBytes)) this.#evictOldest();
    while (this.#localBytes > freeBytes + reserveBytes) {
      const exemptBytes = Math.min(this.#recentDirectoryBytes, this.#exemptLimitBytes);
      if (this.#localBytes - exemptBytes <= freeBytes + reserveBytes) return;
      const directoryBytes = this.#directoryBytes - exemptBytes;
      const valueBytes = this.#payloads.sizeBytes - this.#directoryBytes;
      if (this.#exceedsShare(valueBytes, directoryBytes)) this.#dropHeaviest();
      else if (older.length > 0) this.#evictOldest();
      else if (timestamps.length > TIMESTAMPS_MIN) timestamps.shift();
      else return;
    }
  }

  /** The memory of everything except the v2 history. */
  get #localBytes(): number {
    return (
      this.#older.sizeBytes +
      this.#index.chargedBytes(this.#favorsSmallEvents ? this.#older.length : 0) +
      this.#payloads.sizeBytes +
      this.#timestamps.sizeBytes +
      this.tombstones.sizeBytes
    );
  }

  get #effectiveLimitBytes(): number {
    return Math.min(
      Math.max(this.#limitBytes, this.countsOneValue ? this.level3LimitBytes : 0),
      this.#recent.limitBytes,
    );
  }

  /** What the v2 history leaves of the limit. */
  get #freeBytes(): number {
    return Math.max(0, this.#effectiveLimitBytes - this.#recent.sizeBytes);
  }

  get #reserveBytes(): number {
    return this.#favorsSmallEvents ? this.#effectiveLimitBytes * RESERVE_RATIO : 0;
  }

  /** `Store.watch` needs removed directories whatever the log's limit, so they get the rest of the store's reserve. */
  get #exemptLimitBytes(): number {
    const limitBytes = Math.min(this.#recent.limitBytes * RESERVE_RATIO, RECENT_DIRECTORIES_MAX_BYTES);
    return Math.max(0, limitBytes - this.#reserveBytes);
  }

  get #tombstoneLimitBytes(): number | null {
    return this.isDurable ? this.#effectiveLimitBytes * TOMBSTONE_RATIO : null;
  }

  /** Streams need values but not directories, so directories may displace only half as many events. */
  #exceedsShare(valueBytes: number, directoryBytes: number): boolean {
    if (!this.#favorsSmallEvents) return directoryBytes > 0;
    return (
      valueBytes + directoryBytes >
        Math.max(0, this.#reserveBytes - this.tombstones.summaryBytes) * PAYLOAD_RATIO &&
      valueBytes + 2 * directoryBytes > this.#freeBytes
    );
  }

  #directoriesIn(history: EventHistory): SavedLog["directories"] {
    const directories = [...this.#recentPayloads].flatMap(([{ etcdIndex, node }, { content }]) =>
      content?.kind === "directory" && etcdIndex >= history.startIndex
        ? [[etcdIndex, { path: node.key, directory: content.directory }] as const]
        : [],
    );
    return new Map(directories);
  }

  #contentOf(event: StoreEvent): Content | null {
    return (this.#recentPayloads.get(event) ?? this.#rebuiltPayloads.get(event))?.content ?? null;
  }

  #maybeAddValues(event: StoreEvent): void {
    if (this.#favorsSmallEvents && this.#isLarge(event))
      this.#recentPayloads.set(
        event,
        this.#payloads.add(event, valueBytesOf(event) - this.#sharedBytesOf(event)),
      );
  }

  #isLarge({ node, prevNode }: StoreEvent): boolean {
    const length = valueLengthOf(node);
    const prevLength = valueLengthOf(prevNode);
    return (this.countsOneValue ? Math.max(length, prevLength) : length + prevLength) >= LARGE_UNITS;
  }

  #sharedBytesOf({ node, prevNode }: StoreEvent): number {
    const value = this.countsOneValue && prevNode !== null ? storedValueOf(node) : null;
    return value === null ? 0 : Math.min(storedBytes(value), storedBytes(storedValueOf(prevNode) ?? ""));
  }

  /** The v2 history has no events without values, so it starts after this one. So does a log whose readers expect none. */
  #loseNewest(event: StoreEvent): void {
    const payload = this.#payloads.add(event, 1);
    this.#recentPayloads.set(event, payload);
    this.#recent.evictBefore(event.etcdIndex + 1);
    this.#drop(payload);
    this.#droppedThrough = event.groupThrough;
    if (!this.#favorsSmallEvents) while (this.#older.length > 0) this.#evictOldest();
  }

  #addDirectory(event: StoreEvent, directory: StoreNode): void {
    if (this.#maybeAddRemoved(event, { kind: "directory", directory }, subtreeBytes(directory)))
      detach(directory, event.node.key);
    else this.#maybeAddPaths(event, directory);
  }

  /** Keeps `Store.watch` exact for a directory whose values do not fit. */
  #maybeAddPaths(event: StoreEvent, directory: StoreNode): void {
    const paths = pathsBelow(directory, event.node.key);
    if (paths === null) return;
    let sizeBytes = 0;
    for (const path of paths) sizeBytes += PATH_BYTES + stringBytes(path);
    this.#maybeAddRemoved(event, { kind: "paths", paths }, sizeBytes);
  }

  /** Returns false for content that would displace other payloads only to be dropped itself. */
  #maybeAddRemoved(event: StoreEvent, content: Content, sizeBytes: number): boolean {
    const fits = this.#localBytes + sizeBytes <= this.#freeBytes + this.#reserveBytes;
    if (!fits && this.#exceedsShare(0, sizeBytes - this.#exemptLimitBytes)) return false;
    const payload = this.#payloads.add(event, sizeBytes);
    this.#payloads.fill(payload, content);
    this.#recentPayloads.set(event, payload);
    this.#directoryBytes += payload.sizeBytes;
    this.#recentDirectoryBytes += payload.sizeBytes;
    return true;
  }

  readonly #addOlder = (event: StoreEvent, costBytes: number): void => {
    const payload = this.#recentPayloads.size === 0 ? undefined : this.#recentPayloads.get(event);
    if (payload === undefined) return this.#older.push(event, costBytes - this.#sharedBytesOf(event), null);
    this.#recentPayloads.delete(event);
    payload.recentEvent = null;
    if (payload.content === null) {
      const prevValue = storedValueOf(event.prevNode);
      this.#payloads.fill(payload, { kind: "values", value: storedValueOf(event.node), prevValue });
      return this.#older.push(event, costBytes - valueBytesOf(event), payload);
    }
    this.#recentDirectoryBytes -= payload.sizeBytes;
    if (payload.content.kind === "paths") this.#drop(payload);
    this.#older.push(event, costBytes, payload);
  };

  #evictOldest(): void {
    if (this.#views.size > 0) for (const view of this.#views) view.retainThrough(this.#older.indexAt(0));
    this.#drop(this.#older.payloadAt(0));
    this.#startIndex = this.#older.shift() + 1;
    this.#timestamps.evictBefore(this.#startIndex - 1);
    this.tombstones.evictBefore(this.#startIndex);
    this.#index.evictBefore(this.#startIndex);
  }

  #dropHeaviest(): void {
    const payload = this.#payloads.nextToDrop();
    const { content, recentEvent, groupThrough } = payload;
    this.#drop(payload);
    if (content?.kind === "values") this.#droppedThrough = Math.max(this.#droppedThrough, groupThrough);
    if (content?.kind === "directory" && recentEvent !== null)
      this.#maybeAddPaths(recentEvent, content.directory);
  }

  #drop(payload: Payload | null): void {
    if (payload === null) return;
    const { content, recentEvent, sizeBytes } = payload;
    if (content !== null && content.kind !== "values") {
      this.#directoryBytes -= sizeBytes;
      if (recentEvent !== null) this.#recentDirectoryBytes -= sizeBytes;
    }
    if (recentEvent !== null) this.#recentPayloads.delete(recentEvent);
    this.#payloads.drop(payload);
  }
}

/** Returns the index from which a history has every event and only whole groups. */
function startOf(history: EventHistory): number {
  const [oldest] = history.from(0);
  const isPartial = oldest !== undefined && oldest.groupFrom < oldest.etcdIndex;
  return Math.max(1, history.startIndex, isPartial ? oldest.groupThrough + 1 : 0);
}

function valueBytesOf({ node, prevNode }: StoreEvent): number {
  return storedBytes(storedValueOf(node) ?? "") + storedBytes(storedValueOf(prevNode) ?? "");
}
