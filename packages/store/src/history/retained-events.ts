// Holds the events of a change log within its limit. Hot path.
//
// The log may use what the v2 history leaves of its limit. Large values can fill the v2 history, so a member adds a
// reserve. Large values and removed directories are payloads. If the log is full and the payloads exceed their share,
// a payload is dropped and its event remains. Otherwise the oldest event is evicted. In effect, the keys of a removed
// directory may take about half of the log's unused bytes, and a fifth of its capacity even if it is full.

import { storedValueOf, valueLengthOf } from "../binary-extern.ts";
import type { StoreEvent } from "../event.ts";
import { HISTORY_CAPACITY, type EventHistory } from "../event-history.ts";
import { storedBytes, stringBytes } from "../memory-cost.ts";
import { detach, type StoreNode } from "../node.ts";
import { pathsBelow } from "../tree.ts";
import { subtreeBytes } from "../usage.ts";
import { ChangeIndex } from "./change-index.ts";
import type { FrozenLog } from "./frozen-log.ts";
import { PackedEvents } from "./packed-events.ts";
import { Payloads, type Content, type Payload } from "./payloads.ts";
import { Timestamps } from "./timestamps.ts";
import { Tombstones } from "./tombstones.ts";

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

/** The state behind a `ChangeLog`, which documents the indexes. Call `restoreLog` before the first event. */
export class RetainedEvents {
  tombstones: Tombstones = new Tombstones({ unknownThrough: 0, ranges: [] });
  /**
   * Whether an older event counts only the larger of its values. It shares the new value with the tree or with the key's
   * next event, and the previous value with the event before.
   */
  countsOneValue = false;
  /** Whether snapshots have the whole log, which then needs a summary only of the tombstones that it has evicted. */
  isDurable = false;
  /** The least limit from feature level 3 on. */
  level3LimitBytes = 0;
  readonly views: Set<FrozenLog> = new Set();
  recent: EventHistory;
  older: PackedEvents = new PackedEvents();
  index: ChangeIndex = new ChangeIndex(this);
  timestamps: Timestamps = new Timestamps();
  payloads: Payloads = new Payloads();
  /** The payloads of the events in the v2 history. */
  recentPayloads: Map<StoreEvent, Payload> = new Map();
  /** The payloads of the directory removals that `from` has rebuilt. */
  readonly #rebuiltPayloads = new WeakMap<StoreEvent, Payload>();
  directoryBytes = 0;
  /** The part of `directoryBytes` whose events are in the v2 history. */
  recentDirectoryBytes = 0;
  limitBytes = 0;
  favorsSmallEvents = false;
  startIndex = 1;
  droppedThrough = 0;
  untimedThrough = 0;

  constructor(recent: EventHistory) {
    this.recent = recent;
  }

  *from(since: number): Generator<StoreEvent, void, void> {
    const older = this.older;
    for (let start = older.positionOf(since); start < older.length; start++) {
      const event = older.at(start);
      const payload = older.payloadAt(start);
      if (payload?.content?.kind === "directory") this.#rebuiltPayloads.set(event, payload);
      yield event;
    }
    yield* this.recent.from(since);
  }

  /** Appends an event to the v2 history. `removed` is the directory that it removed from the tree, if any. */
  add(event: StoreEvent, removed: StoreNode | null): void {
    if (event.etcdIndex === this.recent.lastIndex) this.index.forget(event.etcdIndex); // see `Store.follow`
    this.recent.add(event);
    this.tombstones.limitBytes = this.tombstoneLimitBytes;
    if (this.favorsSmallEvents) this.tombstones.add(event, removed);
    else this.tombstones.unknownThrough = event.groupThrough;
    this.addPayload(event, removed);
    this.trim();
  }

  addTimestamp(index: number, unixMs: number): void {
    this.timestamps.add(index, unixMs);
    this.trim();
  }

  /** Drops payloads and evicts events until the log is within its limit. */
  trim(): void {
    const older = this.older;
    const timestamps = this.timestamps;
    const freeBytes = this.#freeBytes;
    const reserveBytes = this.#reserveBytes;
    while (older.sizeBytes > Math.max(freeBytes, reserveBytes)) this.#evictOldest();
    while (this.localBytes > freeBytes + reserveBytes) {
      const exemptBytes = Math.min(this.recentDirectoryBytes, this.#exemptLimitBytes);
      if (this.localBytes - exemptBytes <= freeBytes + reserveBytes) return;
      const directoryBytes = this.directoryBytes - exemptBytes;
      const valueBytes = this.payloads.sizeBytes - this.directoryBytes;
      if (this.#exceedsShare(valueBytes, directoryBytes)) this.#dropHeaviest();
      else if (older.length > 0) this.#evictOldest();
      else if (timestamps.length > TIMESTAMPS_MIN) timestamps.shift();
      else return;
    }
  }

  /** The memory of everything except the v2 history. */
  get localBytes(): number {
    return (
      this.older.sizeBytes +
      this.index.chargedBytes(this.favorsSmallEvents ? this.older.length : 0) +
      this.payloads.sizeBytes +
      this.timestamps.sizeBytes +
      this.tombstones.sizeBytes
    );
  }

  get #effectiveLimitBytes(): number {
    return Math.min(
      Math.max(this.limitBytes, this.countsOneValue ? this.level3LimitBytes : 0),
      this.recent.limitBytes,
    );
  }

  /** What the v2 history leaves of the limit. */
  get #freeBytes(): number {
    return Math.max(0, this.#effectiveLimitBytes - this.recent.sizeBytes);
  }

  get #reserveBytes(): number {
    return this.favorsSmallEvents ? this.#effectiveLimitBytes * RESERVE_RATIO : 0;
  }

  /** `Store.watch` needs removed directories whatever the log's limit, so they get the rest of the store's reserve. */
  get #exemptLimitBytes(): number {
    const limitBytes = Math.min(this.recent.limitBytes * RESERVE_RATIO, RECENT_DIRECTORIES_MAX_BYTES);
    return Math.max(0, limitBytes - this.#reserveBytes);
  }

  get tombstoneLimitBytes(): number | null {
    return this.isDurable ? this.#effectiveLimitBytes * TOMBSTONE_RATIO : null;
  }

  /** Streams need values but not directories, so directories may displace only half as many events. */
  #exceedsShare(valueBytes: number, directoryBytes: number): boolean {
    if (!this.favorsSmallEvents) return directoryBytes > 0;
    return (
      valueBytes + directoryBytes >
        Math.max(0, this.#reserveBytes - this.tombstones.summaryBytes) * PAYLOAD_RATIO &&
      valueBytes + 2 * directoryBytes > this.#freeBytes
    );
  }

  contentOf(event: StoreEvent): Content | null {
    return (this.recentPayloads.get(event) ?? this.#rebuiltPayloads.get(event))?.content ?? null;
  }

  /** Registers the directory that an event of the v2 history has removed, or else its values if they are large. */
  addPayload(event: StoreEvent, removed: StoreNode | null): void {
    if (removed !== null) this.#addDirectory(event, removed);
    else if (this.favorsSmallEvents && this.isLarge(event))
      this.recentPayloads.set(
        event,
        this.payloads.add(event, valueBytesOf(event) - this.#sharedBytesOf(event)),
      );
  }

  isLarge({ node, prevNode }: StoreEvent): boolean {
    const length = valueLengthOf(node);
    const prevLength = valueLengthOf(prevNode);
    return (this.countsOneValue ? Math.max(length, prevLength) : length + prevLength) >= LARGE_UNITS;
  }

  #sharedBytesOf({ node, prevNode }: StoreEvent): number {
    const value = this.countsOneValue && prevNode !== null ? storedValueOf(node) : null;
    return value === null ? 0 : Math.min(storedBytes(value), storedBytes(storedValueOf(prevNode) ?? ""));
  }

  /** The v2 history has no events without values, so it starts after this one. So does a log whose readers expect none. */
  loseNewest(event: StoreEvent): void {
    const payload = this.payloads.add(event, 1);
    this.recentPayloads.set(event, payload);
    this.recent.evictBefore(event.etcdIndex + 1);
    this.drop(payload);
    this.droppedThrough = event.groupThrough;
    if (!this.favorsSmallEvents) while (this.older.length > 0) this.#evictOldest();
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
    const fits = this.localBytes + sizeBytes <= this.#freeBytes + this.#reserveBytes;
    if (!fits && this.#exceedsShare(0, sizeBytes - this.#exemptLimitBytes)) return false;
    const payload = this.payloads.add(event, sizeBytes);
    this.payloads.fill(payload, content);
    this.recentPayloads.set(event, payload);
    this.directoryBytes += payload.sizeBytes;
    this.recentDirectoryBytes += payload.sizeBytes;
    return true;
  }

  readonly addOlder = (event: StoreEvent, costBytes: number): void => {
    const payload = this.recentPayloads.size === 0 ? undefined : this.recentPayloads.get(event);
    if (payload === undefined) return this.older.push(event, costBytes - this.#sharedBytesOf(event), null);
    this.recentPayloads.delete(event);
    payload.recentEvent = null;
    if (payload.content === null) {
      const prevValue = storedValueOf(event.prevNode);
      this.payloads.fill(payload, { kind: "values", value: storedValueOf(event.node), prevValue });
      return this.older.push(event, costBytes - valueBytesOf(event), payload);
    }
    this.recentDirectoryBytes -= payload.sizeBytes;
    if (payload.content.kind === "paths") this.drop(payload);
    this.older.push(event, costBytes, payload);
  };

  #evictOldest(): void {
    if (this.views.size > 0) for (const view of this.views) view.retainThrough(this.older.indexAt(0));
    this.drop(this.older.payloadAt(0));
    this.startIndex = this.older.shift() + 1;
    this.timestamps.evictBefore(this.startIndex - 1);
    this.tombstones.evictBefore(this.startIndex);
    this.index.evictBefore(this.startIndex);
  }

  #dropHeaviest(): void {
    const payload = this.payloads.nextToDrop();
    const { content, recentEvent, groupThrough } = payload;
    this.drop(payload);
    if (content?.kind === "values") this.droppedThrough = Math.max(this.droppedThrough, groupThrough);
    if (content?.kind === "directory" && recentEvent !== null)
      this.#maybeAddPaths(recentEvent, content.directory);
  }

  drop(payload: Payload | null): void {
    if (payload === null) return;
    const { content, recentEvent, sizeBytes } = payload;
    if (content !== null && content.kind !== "values") {
      this.directoryBytes -= sizeBytes;
      if (recentEvent !== null) this.recentDirectoryBytes -= sizeBytes;
    }
    if (recentEvent !== null) this.recentPayloads.delete(recentEvent);
    this.payloads.drop(payload);
  }
}

function valueBytesOf({ node, prevNode }: StoreEvent): number {
  return storedBytes(storedValueOf(node) ?? "") + storedBytes(storedValueOf(prevNode) ?? "");
}
