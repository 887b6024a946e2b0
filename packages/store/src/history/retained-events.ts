// The owner of a change log's state: it adds events, installs snapshots, and keeps the log within its limit. Hot path.
//
// The contents may take the free bytes, which are what the v2 history leaves of the limit. Large values can fill the v2
// history and leave nothing, so a log that favors small events may also take a reserve above the limit.
//
// A full log drops a payload if the payloads exceed their share (see `#exceedsShare`), and keeps that payload's event.
// Otherwise it evicts its oldest event.

import { assert } from "@kv/shared/assert";
import type { StoreEvent } from "../event.ts";
import { EventHistory, HISTORY_CAPACITY } from "../event-history.ts";
import { stringBytes } from "../memory-cost.ts";
import { detach, type StoreNode } from "../node.ts";
import { pathsBelow } from "../tree.ts";
import { subtreeBytes } from "../usage.ts";
import { ChangeIndex, type LogQuery, type LogRange } from "./change-index.ts";
import type { FrozenLog, LogStart, SavedEvent } from "./frozen-log.ts";
import { LogContents } from "./log-contents.ts";
import { DEFAULT_POLICY, hasLargeValues, sharedBytesOf, valueBytesOf, type LogPolicy } from "./log-policy.ts";
import { directoriesIn, freezeLog, startOf, type LoadedLog, type SavedLog } from "./log-snapshots.ts";
import type { Content, Payload } from "./payloads.ts";
import { Tombstones } from "./tombstones.ts";

/** The reserve, as a fraction of the limit. */
const RESERVE_RATIO = 0.25;

/** The fraction of the reserve that payloads can always use. The rest is for small events. */
const PAYLOAD_RATIO = 0.75;

/** The fraction of the limit that the summary of evicted tombstones can use from feature level 3 on. */
const TOMBSTONE_RATIO = 0.125;

/** The most that the removed directories of the v2 history can claim beyond the log's own limit. */
const RECENT_DIRECTORIES_MAX_BYTES = 32 * 1024 * 1024;

/** A string header and a slot in a Set. */
const PATH_BYTES = 80;

/** A log without older events keeps this many timestamps regardless of its limit, enough for the v2 history. */
const TIMESTAMPS_MIN = 2 * HISTORY_CAPACITY + 2;

/** What readers may see of the contents. */
export type ReadonlyContents = Pick<
  LogContents,
  "startIndex" | "droppedThrough" | "untimedThrough" | "timestamps" | "tombstones" | "directoryBytes"
>;

/** The state behind a `ChangeLog`. */
export class RetainedEvents {
  #policy: LogPolicy;
  /** Invariant: it passes each event that it evicts to `#addOlder`. */
  #recent: EventHistory;
  /** Invariant: after `trim`, the older events fit into the free bytes or into the reserve. */
  #contents: LogContents;
  #index = new ChangeIndex(this);
  /** The open views. Each must copy an older event before the log removes it. */
  readonly #views = new Set<FrozenLog>();
  /** The payloads of the directory removals that `from` has rebuilt. */
  readonly #rebuiltPayloads = new WeakMap<StoreEvent, Payload>();

  /** `contents` must have no events. */
  constructor(
    recent: EventHistory,
    policy: LogPolicy = DEFAULT_POLICY,
    contents: LogContents = emptyContents(recent),
  ) {
    this.#policy = policy;
    this.#recent = recent;
    this.#contents = contents;
    recent.onEvict = this.#addOlder;
  }

  get policy(): LogPolicy {
    return this.#policy;
  }

  get contents(): ReadonlyContents {
    return this.#contents;
  }

  /** The index of the newest event. */
  get lastIndex(): number {
    return this.#recent.lastIndex;
  }

  /** The memory of the log, including the v2 history. */
  get sizeBytes(): number {
    return this.#localBytes + this.#recent.sizeBytes;
  }

  /** Changes settings. A lower limit takes effect with the next `trim`. */
  configure(changes: Partial<LogPolicy>): void {
    const favoredSmallEvents = this.#policy.favorsSmallEvents;
    this.#policy = { ...this.#policy, ...changes };
    if (this.#policy.favorsSmallEvents && !favoredSmallEvents)
      for (const event of this.#recent.from(0)) this.#addPayload(event, null);
  }

  *from(since: number): Generator<StoreEvent, void, void> {
    const older = this.#contents.older;
    for (let start = older.positionOf(since); start < older.length; start++) {
      const event = older.at(start);
      const payload = older.payloadAt(start);
      if (payload?.content?.kind === "directory") this.#rebuiltPayloads.set(event, payload);
      yield event;
    }
    yield* this.#recent.from(since);
  }

  nextRange(query: LogQuery, from: number, last: number): LogRange {
    return this.#index.nextRange(query, from, last, this.#recent.lastIndex);
  }

  contentOf(event: StoreEvent): Content | null {
    return (this.#contents.recentPayloads.get(event) ?? this.#rebuiltPayloads.get(event))?.content ?? null;
  }

  /** Appends an event to the v2 history. `removed` is the directory that it removed from the tree, if any. */
  add(event: StoreEvent, removed: StoreNode | null): void {
    const { tombstones } = this.#contents;
    // A store that mirrors another one can have several events at one index, and the index would miss the later ones.
    if (event.etcdIndex === this.#recent.lastIndex) this.#index.forget(event.etcdIndex);
    this.#recent.add(event);
    tombstones.limit(tombstoneLimitBytes(this.#policy, this.#recent));
    if (this.#policy.favorsSmallEvents) tombstones.add(event, removed);
    else tombstones.markUnknownThrough(event.groupThrough);
    this.#addPayload(event, removed);
    this.trim();
  }

  addTimestamp(index: number, unixMs: number): void {
    this.#contents.addTimestamp(index, unixMs);
    this.trim();
  }

  /** Drops payloads and evicts events until the log is within its limit. */
  trim(): void {
    const contents = this.#contents;
    const freeBytes = this.#freeBytes;
    const reserveBytes = this.#reserveBytes;
    while (contents.older.sizeBytes > Math.max(freeBytes, reserveBytes)) this.#evictOldest();
    while (this.#localBytes > freeBytes + reserveBytes) {
      const exemptBytes = Math.min(contents.recentDirectoryBytes, this.#exemptLimitBytes);
      if (this.#localBytes - exemptBytes <= freeBytes + reserveBytes) return;
      if (this.#exceedsShare(contents.valueBytes, contents.directoryBytes - exemptBytes))
        this.#dropHeaviest();
      else if (contents.older.length > 0) this.#evictOldest();
      else if (contents.timestamps.length > TIMESTAMPS_MIN) contents.evictTimestamp();
      else return;
    }
  }

  /** Implements `ChangeLog.freeze`. */
  freeze(valuesFrom: number): FrozenLog {
    const isLost = (event: StoreEvent): boolean =>
      event.etcdIndex < valuesFrom && hasLargeValues(this.#policy, event);
    const view = freezeLog(this.#contents, this.#recent, {
      isLost,
      close: () => void this.#views.delete(view),
    });
    this.#views.add(view);
    return view;
  }

  /** Returns an empty log with the same limits, into which `load` adds the events of a snapshot. */
  emptyCopy({ firstIndex, startIndex, untimedThrough, tombstones }: LogStart): RetainedEvents {
    const policy = { ...this.#policy, isDurable: true, countsOneValue: true };
    const recent = firstIndex === 0 ? new EventHistory() : EventHistory.after(firstIndex - 1);
    recent.limit(this.#recent.limitBytes);
    const saved = new Tombstones(tombstones, tombstoneLimitBytes(policy, recent));
    return new RetainedEvents(recent, policy, new LogContents(startIndex, untimedThrough, saved));
  }

  /** Appends an event of a snapshot. */
  load({ event, removed, isLost }: SavedEvent): void {
    this.#recent.add(event);
    if (event.etcdIndex >= this.#contents.startIndex) this.#contents.tombstones.add(event, removed);
    if (isLost) this.#loseNewest(event);
    else this.#addPayload(event, removed);
    this.trim();
  }

  /** Returns what `load` has built, for the `restore` of another log. Do not use this log afterwards. */
  finishLoading(): LoadedLog {
    this.#contents.trimTimestamps();
    return { history: this.#recent, contents: this.#contents };
  }

  /** Switches to the v2 history of a snapshot. If the snapshot continues the log, the events before it are kept. */
  restore(recent: EventHistory, isContinuation: boolean, saved: SavedLog | undefined): void {
    const previous = this.#recent;
    const loaded = saved?.loaded?.contents;
    this.#index = new ChangeIndex(this);
    this.#recent = recent;
    recent.onEvict = this.#addOlder;
    if (loaded === undefined) {
      if (isContinuation) this.#extend(previous, saved?.directories);
      else this.#startOver(saved);
    } else if (isContinuation && this.#contents.startIndex < loaded.startIndex) {
      this.#extend(previous, directoriesIn(loaded, recent));
      this.#contents.adoptTimestamps(loaded);
    } else this.#contents = loaded;
  }

  /** Replaces the tombstones of a log that has no events. */
  importTombstones(tombstones: Tombstones): void {
    const { startIndex, untimedThrough } = this.#contents;
    assert(this.from(0).next().done === true, "tombstones are imported before the first event");
    this.#contents = new LogContents(startIndex, untimedThrough, tombstones);
  }

  /** Throws if an invariant of the log is violated. For tests. */
  checkInvariants(): void {
    assert(this.#recent.onEvict === this.#addOlder, "the v2 history passes its evicted events to the log");
    this.#contents.checkInvariants(this.#recent);
    this.#index.checkInvariants();
    const limitBytes = Math.max(this.#freeBytes, this.#reserveBytes);
    assert(this.#contents.older.sizeBytes <= limitBytes, "the older events are within the log's limit");
  }

  /** Keeps the events before the new v2 history, including those of the `previous` one. */
  #extend(previous: EventHistory, directories: SavedLog["directories"] | undefined): void {
    const contents = this.#contents;
    const { older } = contents;
    const [oldest] = this.#recent.from(0);
    const boundary = oldest?.etcdIndex ?? Number.POSITIVE_INFINITY;
    // This member has not applied the SYNC entries that the snapshot covers. The changes between them would all get the
    // time of the next SYNC entry, which can be much later.
    contents.clearTimestamps(this.#recent.lastIndex);
    previous.evictBefore(boundary);
    contents.dropRecentPayloads();
    // The snapshot's history may reach further back than the one that it replaces.
    while (older.length > 0 && older.indexAt(older.length - 1) >= boundary) {
      for (const view of this.#views) view.retainThrough(Number.POSITIVE_INFINITY);
      contents.removeNewestOlder();
    }
    this.#registerRecent(previous.lastIndex + 1, directories);
  }

  /** Discards everything before the new v2 history. */
  #startOver(saved: SavedLog | undefined): void {
    this.#contents = emptyContents(this.#recent, saved);
    this.#registerRecent(this.#contents.startIndex, saved?.directories);
  }

  /** Adds the payloads of a new v2 history, and the tombstones of its events from the index `newFrom` on. */
  #registerRecent(newFrom: number, directories: SavedLog["directories"] | undefined): void {
    for (const event of this.#recent.from(0)) {
      const removed = event.isDirectoryRemoval()
        ? (directories?.get(event.etcdIndex)?.directory ?? null)
        : null;
      if (event.etcdIndex >= newFrom) this.#contents.tombstones.add(event, removed);
      this.#addPayload(event, removed);
    }
  }

  /** The memory of everything except the v2 history. */
  get #localBytes(): number {
    const indexedCount = this.#policy.favorsSmallEvents ? this.#contents.older.length : 0;
    return this.#contents.sizeBytes + this.#index.chargedBytes(indexedCount);
  }

  /** What the v2 history leaves of the limit. */
  get #freeBytes(): number {
    return Math.max(0, limitBytesOf(this.#policy, this.#recent) - this.#recent.sizeBytes);
  }

  get #reserveBytes(): number {
    return this.#policy.favorsSmallEvents ? limitBytesOf(this.#policy, this.#recent) * RESERVE_RATIO : 0;
  }

  /**
   * The bytes by which the directories of the v2 history may exceed the limit and the reserve. `Store.watch` needs them
   * even if the log's limit is 0. They get a quarter of the v2 history's limit, up to a maximum, less the log's
   * reserve. The memory budget includes that quarter.
   */
  get #exemptLimitBytes(): number {
    const limitBytes = Math.min(this.#recent.limitBytes * RESERVE_RATIO, RECENT_DIRECTORIES_MAX_BYTES);
    return Math.max(0, limitBytes - this.#reserveBytes);
  }

  /**
   * Reports whether payloads of these sizes must be dropped before an event is evicted. They must if they exceed both
   * their part of the reserve and the free bytes. Against the free bytes, directories count twice, because watch
   * streams do not need them. Unless the log favors small events, any directory exceeds the share.
   */
  #exceedsShare(valueBytes: number, directoryBytes: number): boolean {
    if (!this.#policy.favorsSmallEvents) return directoryBytes > 0;
    const reserveBytes = Math.max(0, this.#reserveBytes - this.#contents.tombstones.summaryBytes);
    const exceedsReserve = valueBytes + directoryBytes > reserveBytes * PAYLOAD_RATIO;
    const exceedsFreeBytes = valueBytes + 2 * directoryBytes > this.#freeBytes;
    return exceedsReserve && exceedsFreeBytes;
  }

  /** Registers the directory that an event of the v2 history has removed, or else its values if they are large. */
  #addPayload(event: StoreEvent, removed: StoreNode | null): void {
    const policy = this.#policy;
    if (removed !== null) this.#addDirectory(event, removed);
    else if (policy.favorsSmallEvents && hasLargeValues(policy, event))
      this.#contents.addValues(event, valueBytesOf(event) - sharedBytesOf(policy, event));
  }

  #addDirectory(event: StoreEvent, directory: StoreNode): void {
    if (this.#maybeAddRemoved(event, { kind: "directory", directory }, subtreeBytes(directory)))
      detach(directory, event.node.key);
    else this.#maybeAddPaths(event, directory);
  }

  /**
   * Keeps only the paths of a removed directory whose values do not fit. Without them, `Store.watch` would report the
   * removal to watches on paths that never existed.
   */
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
    this.#contents.addRemoved(event, content, sizeBytes);
    return true;
  }

  readonly #addOlder = (event: StoreEvent, costBytes: number): void =>
    this.#contents.addOlder(event, costBytes, sharedBytesOf(this.#policy, event));

  /**
   * Records that the newest event has lost its values. Readers of the v2 history cannot handle such an event, so that
   * history then starts after it. Unless the log favors small events, the same goes for the whole log.
   */
  #loseNewest(event: StoreEvent): void {
    this.#contents.loseNewest(this.#recent, event);
    if (!this.#policy.favorsSmallEvents) while (this.#contents.older.length > 0) this.#evictOldest();
  }

  #evictOldest(): void {
    const contents = this.#contents;
    if (this.#views.size > 0) for (const view of this.#views) view.retainThrough(contents.older.indexAt(0));
    contents.evictOldest();
    this.#index.evictBefore(contents.startIndex);
  }

  #dropHeaviest(): void {
    const { content, recentEvent } = this.#contents.dropHeaviest();
    if (content?.kind === "directory" && recentEvent !== null)
      this.#maybeAddPaths(recentEvent, content.directory);
  }
}

/** Returns the limit that is in force. The limit of the v2 history, which the memory budget sets, caps it. */
function limitBytesOf(
  { limitBytes, level3LimitBytes, countsOneValue }: LogPolicy,
  recent: EventHistory,
): number {
  return Math.min(Math.max(limitBytes, countsOneValue ? level3LimitBytes : 0), recent.limitBytes);
}

function tombstoneLimitBytes(policy: LogPolicy, recent: EventHistory): number {
  return policy.isDurable ? limitBytesOf(policy, recent) * TOMBSTONE_RATIO : 0;
}

/** Returns the contents of a log that has nothing before a v2 history, except the tombstones of `saved`. */
function emptyContents(recent: EventHistory, saved?: SavedLog): LogContents {
  const startIndex = startOf(recent);
  const summary = saved?.tombstones ?? { unknownThrough: startIndex - 1, ranges: [] };
  return new LogContents(startIndex, recent.lastIndex, new Tombstones(summary));
}
