// Reads a feed's events from the change log and serializes them. Streams at the same position share the bytes of a
// batch, and all streams share the JSON of an event.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import { sharedChunk } from "@kv/http/internal/runtime";
import type { ChangeLog, StoreEvent } from "@kv/store";
import { namesAround, namesOfPath, UNINDEXED_EVENTS, valueLengthOf } from "@kv/store/internal";
import { CHUNK_UNITS } from "./chunks.ts";
import type { Feed } from "./feed.ts";
import { eventJson, type Frames } from "./frames.ts";
import { SEARCH_ITEM_WORK } from "./shared-search.ts";

/** Comparisons of an event with a watched key per batch, which take about 0.2 ms. */
const COMPARISONS_MAX = 8_192;

/** A group with more UTF-16 units is serialized in parts by each stream, instead of being cached. */
const LARGE_GROUP_UNITS = 262_144;

/** The JSON of an event without its keys and values. */
const EVENT_UNITS = 160;

/** The caches are cleared at this size. */
const CACHE_MAX_BYTES = CACHE_SIZES.watchBatches;

/** The frames for a range of indexes. */
export interface Batch {
  /** The last index that the batch covers. It is the end of a group. */
  readonly through: number;
  /** Complete frames. May be empty. */
  readonly bytes: Uint8Array;
  /** The matching events of a large group that ends at `through` and follows `bytes`, or none. */
  readonly largeGroup: readonly StoreEvent[];
  /** Whether `bytes` is a `gap` frame, for matching events whose values the log has dropped. */
  readonly isGap: boolean;
}

type Groups = Generator<{ through: number; events: StoreEvent[] }, void, void>;

/** Builds and caches batches. */
export class BatchReader {
  /** Grows with the work done: by one for each comparison, and for each 8 serialized characters. */
  work: number = 0;
  readonly #log: ChangeLog;
  readonly #frames: Frames;
  readonly #batches = new Map<Feed, Map<number, Batch>>();
  readonly #events = new Map<StoreEvent, string>();
  #cachedBytes = 0;

  constructor(log: ChangeLog, frames: Frames) {
    this.#log = log;
    this.#frames = frames;
  }

  /** Returns a batch that starts at `from`, which must be in the log and at most `feed.lastMatch`. */
  read(feed: Feed, from: number): Batch {
    const cached = this.#batches.get(feed)?.get(from);
    if (cached !== undefined) return cached;
    if (this.#cachedBytes > CACHE_MAX_BYTES) this.clear();
    const batch = this.#build(feed, from);
    this.#batches.set(feed, (this.#batches.get(feed) ?? new Map<number, Batch>()).set(from, batch));
    this.#cachedBytes += batch.bytes.length;
    return batch;
  }

  /** Drops the caches. A cached batch stays correct unless the store goes back, but a new one would reach further. */
  clear(): void {
    this.#batches.clear();
    this.#events.clear();
    this.#cachedBytes = 0;
  }

  #build(feed: Feed, from: number): Batch {
    let workLimit = this.work + COMPARISONS_MAX;
    let text = "";
    let gap: { from: number; through: number } | null = null;
    let covered = feed.lastMatch;
    for (const { through, events } of this.#groups(feed, from)) {
      if (events.some((event) => this.#log.isLost(event))) {
        const first = Math.max(from, events[0]!.groupFrom);
        if (text !== "") return this.#batch(first - 1, text, []);
        // Successive lost groups share a gap, because a client reads its keys again after each one.
        // The search may have used up the limit, so a gap gets its own.
        if (gap === null) workLimit = this.work + COMPARISONS_MAX;
        gap ??= { from: first, through };
        gap.through = through;
      } else if (events.length > 0) {
        if (gap !== null) break;
        if (unitsOf(events) > LARGE_GROUP_UNITS) return this.#batch(through, text, events);
        text += this.#frames.changes(through, events.map(this.#eventJson));
      }
      if (text.length >= CHUNK_UNITS || this.work >= workLimit) {
        covered = through;
        break;
      }
    }
    if (gap === null) return this.#batch(covered, text, []);
    return { ...this.#batch(gap.through, this.#frames.gap(gap.from, gap.through), []), isGap: true };
  }

  /** Yields the groups up to the feed's last match, with their matching events. Skipped groups appear as one. */
  *#groups(feed: Feed, from: number): Groups {
    const { lastMatch, filter } = feed;
    if (lastMatch - from < UNINDEXED_EVENTS) {
      yield* this.#scan(feed, from, lastMatch);
      return;
    }
    const { paths, recursive, hidden = false } = filter;
    const names = paths.flatMap((path) => (hidden ? namesAround(path) : namesOfPath(path, recursive)));
    const query = { names };
    for (let next = from; next <= lastMatch;) {
      const range = this.#log.nextRange(query, next, lastMatch);
      this.work += SEARCH_ITEM_WORK * range.work;
      if (range.from <= range.through) yield* this.#scan(feed, range.from, range.through);
      else yield { through: range.from - 1, events: [] };
      next = Math.max(range.from, range.through + 1);
    }
  }

  *#scan(feed: Feed, from: number, last: number): Groups {
    let group = { through: 0, events: [] as StoreEvent[] };
    for (const event of this.#log.from(from)) {
      if (event.groupThrough > last) break;
      if (event.groupThrough !== group.through) {
        if (group.through !== 0) yield group;
        group = { through: event.groupThrough, events: [] };
      }
      this.work += feed.filter.paths.length;
      if (feed.matches(event)) group.events.push(event);
    }
    if (group.through !== 0) yield group;
  }

  #batch(through: number, text: string, largeGroup: readonly StoreEvent[]): Batch {
    this.work += text.length >> 3;
    return { through, bytes: sharedChunk(text), largeGroup, isGap: false };
  }

  readonly #eventJson = (event: StoreEvent): string => {
    let json = this.#events.get(event);
    if (json === undefined) {
      json = eventJson(event);
      this.#events.set(event, json);
      this.#cachedBytes += json.length;
    }
    return json;
  };
}

function unitsOf(events: readonly StoreEvent[]): number {
  let units = 0;
  for (const { node, prevNode } of events)
    units += EVENT_UNITS + 2 * node.key.length + valueLengthOf(node) + valueLengthOf(prevNode);
  return units;
}
