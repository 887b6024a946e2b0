// Everything that a change log has besides the v2 history, with the counters that describe it. Each method keeps the
// counters right. retained-events.ts decides when to call which, and change-log.ts has a diagram. Hot path.

import { assert } from "@kv/shared/assert";
import { storedValueOf } from "../binary-extern.ts";
import type { StoreEvent } from "../event.ts";
import type { EventHistory } from "../event-history.ts";
import { valueBytesOf } from "./log-policy.ts";
import { PackedEvents } from "./packed-events.ts";
import { Payloads, type Content, type Payload } from "./payloads.ts";
import { Timestamps } from "./timestamps.ts";
import type { Tombstones } from "./tombstones.ts";

/** The contents of one change log. Installing a snapshot replaces them, or extends them if it continues the log. */
export class LogContents {
  /**
   * The events that have left the v2 history. Invariant: they are in index order, and precede those of the v2 history.
   */
  readonly older: PackedEvents = new PackedEvents();
  readonly tombstones: Tombstones;
  /** Invariant: it has exactly the payloads of `older` and of `#recentPayloads`, except those that were dropped. */
  readonly #payloads = new Payloads();
  /** Invariant: each key is an event of the v2 history, and the `recentEvent` of its payload. */
  readonly #recentPayloads = new Map<StoreEvent, Payload>();
  /** Invariant: no reading at an index above `#untimedThrough` and from `#startIndex` on has been evicted. */
  #timestamps: Timestamps;
  /** Invariant: it is the size of the payloads that hold a removed directory or its paths. */
  #directoryBytes = 0;
  /** Invariant: it is the part of `#directoryBytes` that is in `#recentPayloads`. */
  #recentDirectoryBytes = 0;
  /** Invariant: no event from this index on has been evicted, and neither has any other event of its group. */
  #startIndex: number;
  /** Invariant: every event after this index has its values. */
  #droppedThrough = 0;
  #untimedThrough: number;

  constructor(startIndex: number, untimedThrough: number, tombstones: Tombstones) {
    this.#startIndex = startIndex;
    this.#untimedThrough = untimedThrough;
    this.#timestamps = new Timestamps(Math.max(untimedThrough, startIndex - 1));
    this.tombstones = tombstones;
  }

  /** See `ChangeLog.startIndex`. */
  get startIndex(): number {
    return this.#startIndex;
  }

  /** See `ChangeLog.droppedThrough`. */
  get droppedThrough(): number {
    return this.#droppedThrough;
  }

  /** See `ChangeLog.untimedThrough`. */
  get untimedThrough(): number {
    return this.#untimedThrough;
  }

  get timestamps(): Pick<Timestamps, "length" | "copy" | typeof Symbol.iterator> {
    return this.#timestamps;
  }

  get recentPayloads(): ReadonlyMap<StoreEvent, Payload> {
    return this.#recentPayloads;
  }

  /** The memory of the large values of older events. */
  get valueBytes(): number {
    return this.#payloads.sizeBytes - this.#directoryBytes;
  }

  /** The memory of removed directories. */
  get directoryBytes(): number {
    return this.#directoryBytes;
  }

  /** The memory of the directories that events of the v2 history have removed. */
  get recentDirectoryBytes(): number {
    return this.#recentDirectoryBytes;
  }

  get sizeBytes(): number {
    return (
      this.older.sizeBytes + this.#payloads.sizeBytes + this.#timestamps.sizeBytes + this.tombstones.sizeBytes
    );
  }

  /** Makes the values of an event in the v2 history a payload. They can be dropped once the event has left it. */
  addValues(event: StoreEvent, sizeBytes: number): void {
    this.#recentPayloads.set(event, this.#payloads.add(event, sizeBytes));
  }

  /** Keeps the directory that an event in the v2 history has removed, or its paths, as a payload. */
  addRemoved(event: StoreEvent, content: Content, sizeBytes: number): void {
    const payload = this.#payloads.add(event, sizeBytes);
    this.#payloads.fill(payload, content);
    this.#recentPayloads.set(event, payload);
    this.#directoryBytes += payload.sizeBytes;
    this.#recentDirectoryBytes += payload.sizeBytes;
  }

  /** Appends an event that the v2 history has evicted. `sharedBytes` is the part of its cost that is not charged. */
  addOlder(event: StoreEvent, costBytes: number, sharedBytes: number): void {
    const payload = this.#recentPayloads.size === 0 ? undefined : this.#recentPayloads.get(event);
    if (payload === undefined) return this.older.push(event, costBytes - sharedBytes, null);
    this.#recentPayloads.delete(event);
    payload.recentEvent = null;
    if (payload.content === null) {
      const prevValue = storedValueOf(event.prevNode);
      this.#payloads.fill(payload, { kind: "values", value: storedValueOf(event.node), prevValue });
      return this.older.push(event, costBytes - valueBytesOf(event), payload);
    }
    this.#recentDirectoryBytes -= payload.sizeBytes;
    // Only `Store.watch` uses the paths, and it reads no older event.
    if (payload.content.kind === "paths") this.#drop(payload);
    this.older.push(event, costBytes, payload);
  }

  /** Marks the newest event of `recent` as having lost its values, and moves all events of `recent` to `older`. */
  loseNewest(recent: EventHistory, event: StoreEvent): void {
    const payload = this.#payloads.add(event, 1);
    this.#recentPayloads.set(event, payload);
    recent.evictBefore(event.etcdIndex + 1);
    this.#drop(payload);
    this.#droppedThrough = event.groupThrough;
  }

  /** Evicts the oldest event. The log then starts after that event's group. */
  evictOldest(): void {
    this.#drop(this.older.payloadAt(0));
    this.#startIndex = this.older.shift() + 1;
    this.#timestamps.evictBefore(this.#startIndex - 1);
    this.tombstones.evictBefore(this.#startIndex);
  }

  /** Removes the newest of the older events, because a snapshot's v2 history has it too. */
  removeNewestOlder(): void {
    this.#drop(this.older.payloadAt(this.older.length - 1));
    this.older.pop();
  }

  /**
   * Drops a payload of the key whose payloads are largest. Returns what it held. There must be a payload with content.
   */
  dropHeaviest(): Pick<Payload, "content" | "recentEvent"> {
    const payload = this.#payloads.nextToDrop();
    const { content, recentEvent, groupThrough } = payload;
    this.#drop(payload);
    if (content?.kind === "values") this.#droppedThrough = Math.max(this.#droppedThrough, groupThrough);
    return { content, recentEvent };
  }

  /** Drops the payloads of the v2 history, before a snapshot's history replaces it. */
  dropRecentPayloads(): void {
    for (const payload of this.#recentPayloads.values()) this.#drop(payload);
  }

  addTimestamp(index: number, unixMs: number): void {
    this.#timestamps.add(index, unixMs);
  }

  /** Evicts the oldest timestamp. If an event of the log had its time from it, that event becomes untimed. */
  evictTimestamp(): void {
    this.#timestamps.shift();
    const { completeAfter } = this.#timestamps;
    if (completeAfter >= this.#startIndex)
      this.#untimedThrough = Math.max(this.#untimedThrough, completeAfter);
  }

  /** Discards all timestamps. The events through `lastIndex` become untimed. */
  clearTimestamps(lastIndex: number): void {
    this.#timestamps = new Timestamps(lastIndex);
    this.#untimedThrough = lastIndex;
  }

  /** Discards the timestamps that a snapshot had for events that did not fit into this log. */
  trimTimestamps(): void {
    this.#timestamps.evictBefore(this.#startIndex - 1);
  }

  /** Takes the timestamps of a snapshot's log, which starts later than this one. The events before it become untimed. */
  adoptTimestamps(loaded: LogContents): void {
    this.#timestamps = loaded.#timestamps;
    this.#untimedThrough = Math.max(loaded.#untimedThrough, loaded.#startIndex - 1);
  }

  /** Throws if an invariant of the fields is violated. It reads the whole log, so only tests call it. */
  checkInvariants(recent: EventHistory): void {
    this.older.checkInvariants();
    this.#checkOrder(recent);
    this.#checkPayloads(recent);
    this.tombstones.checkInvariants();
    this.#timestamps.checkInvariants();
    assert(
      this.#timestamps.completeAfter <= Math.max(this.#untimedThrough, this.#startIndex - 1),
      "every event after untimedThrough is covered by the timestamps",
    );
  }

  #checkOrder(recent: EventHistory): void {
    const { older } = this;
    // Between groups, the indexes may repeat or have gaps: see `Store.follow`.
    let previousIndex = 0;
    let isInsideGroup = false;
    const checkNext = (index: number, groupFrom: number, groupThrough: number): void => {
      assert(index >= previousIndex, "the indexes of the log's events never decrease");
      if (index >= this.#startIndex)
        assert(groupFrom >= this.#startIndex, "the log starts with a whole group");
      if (isInsideGroup) assert(index <= previousIndex + 1, "no group lacks an event");
      previousIndex = index;
      isInsideGroup = index < groupThrough;
    };
    for (let at = 0; at < older.length; at++)
      checkNext(older.indexAt(at), older.groupFromAt(at), older.groupThroughAt(at));
    for (const event of recent.from(0)) checkNext(event.etcdIndex, event.groupFrom, event.groupThrough);
  }

  #checkPayloads(recent: EventHistory): void {
    const { older } = this;
    const recentEvents = new Set(this.#recentPayloads.size > 0 ? recent.from(0) : []);
    const live = [...this.#recentPayloads.values()];
    for (const [event, payload] of this.#recentPayloads) {
      assert(recentEvents.has(event), "a recent payload belongs to an event of the v2 history");
      assert(payload.recentEvent === event, "a recent payload refers to its event");
    }
    assert(this.#recentDirectoryBytes === directoryBytesOf(live), "recentDirectoryBytes equals a recount");
    for (let at = 0; at < older.length; at++) {
      const payload = older.payloadAt(at);
      if (payload === null) continue;
      if (payload.content !== null) live.push(payload);
      else if (older.isLostAt(at))
        assert(
          payload.groupThrough <= this.#droppedThrough,
          "every event after droppedThrough has its values",
        );
    }
    assert(this.#directoryBytes === directoryBytesOf(live), "directoryBytes equals a recount");
    this.#payloads.checkInvariants(live);
  }

  #drop(payload: Payload | null): void {
    if (payload === null) return;
    const { recentEvent, sizeBytes } = payload;
    if (holdsDirectory(payload)) {
      this.#directoryBytes -= sizeBytes;
      if (recentEvent !== null) this.#recentDirectoryBytes -= sizeBytes;
    }
    if (recentEvent !== null) this.#recentPayloads.delete(recentEvent);
    this.#payloads.drop(payload);
  }
}

function holdsDirectory({ content }: Payload): boolean {
  return content !== null && content.kind !== "values";
}

function directoryBytesOf(payloads: readonly Payload[]): number {
  return payloads.filter(holdsDirectory).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}
