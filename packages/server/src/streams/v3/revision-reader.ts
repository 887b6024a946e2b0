// Reads the changes of a key range from the change log, and encodes them. All watches share the recently read
// revisions and the bytes of their events.

import { CACHE_SIZES } from "@kv/http/internal/memory";
import type { ChangeLog } from "@kv/store";
import {
  includes,
  namesTouching,
  UNINDEXED_EVENTS,
  type Bounds,
  type KeyChange,
  type QuietKeys,
  type RevisionGroup,
} from "@kv/store/internal";
import type { LocalState } from "../../api/local-state.ts";
import type { V3Service } from "../../api/v3-api.ts";
import { SEARCH_ITEM_WORK } from "../shared-search.ts";
import type { RangeFeed } from "./range-feeds.ts";
import { STEP_BYTES, type UnsentOutput } from "./unsent-output.ts";
import type { WatchCodec } from "./watch-codec.ts";

const ALL_KEYS: Bounds = { from: "", to: null };

/** Work in the units of `BatchReader.work`. An item is a change, a request or a response. */
export const ITEM_WORK = 128;
const SCAN_WORK = 4;
const LOOKUP_WORK = 8_192;

/** A batch ends with the revision that reaches this work. */
const BATCH_WORK = 32_768;

/** A revision with more changes, or with a larger size, is not cached. Each watch reads it in slices. */
const SHARED_CHANGES_MAX = 256;
const SHARED_UNITS_MAX = 4 * 1024 * 1024;

/** A change without its key and values. */
const CHANGE_UNITS = 160;

/** The caches are cleared at this size or age. */
const CACHE_MAX_UNITS = CACHE_SIZES.v3WatchBatches;
const CACHE_MAX_MS = 1_000;

/** The changes of a range, through the revision `through`. */
export interface Batch {
  readonly through: number;
  readonly changes: readonly KeyChange[];
  /** If set, the batch is this one revision, which is large or has lost a change, and `changes` is empty. */
  readonly group: RevisionGroup | null;
}

/** Builds batches for the watches of one hub. */
export class RevisionReader {
  work: number = 0;
  readonly #keys: V3Service["keys"];
  readonly #clock: LocalState["clock"];
  readonly #log: ChangeLog;
  readonly #unsent: UnsentOutput;
  /** The first revision from each index on, with the changes of all keys. */
  readonly #revisions = new Map<number, Batch>();
  /** For each codec, the events without and with previous values. */
  readonly #events = new Map<WatchCodec, readonly [Map<KeyChange, Uint8Array>, Map<KeyChange, Uint8Array>]>();
  #cachedUnits = 0;
  #cancelTimer: (() => void) | null = null;

  constructor({ store, clock }: LocalState, keys: V3Service["keys"], unsent: UnsentOutput) {
    this.#unsent = unsent;
    this.#keys = keys;
    this.#clock = clock;
    this.#log = store.changes;
  }

  /**
   * Returns a batch from the revision `from`, which must be in the log, through `last` at most. A revision that is
   * larger than a step is a batch of its own, so that watches at different positions send the same response for it.
   */
  read(bounds: Bounds, from: number, last: number): Batch {
    if (this.#cachedUnits > CACHE_MAX_UNITS) this.#clear();
    // Most watches of a write want just the revision that the first of them has loaded.
    const cached = from === last ? this.#revisions.get(from) : undefined;
    if (
      cached?.through === last &&
      cached.changes.length === 1 &&
      includes(bounds, cached.changes[0]!.kv.key)
    ) {
      this.work += 2 * SCAN_WORK;
      return cached;
    }
    const query = last - from < UNINDEXED_EVENTS ? null : { names: namesTouching(bounds) };
    let [through, end] = [from - 1, query === null ? last : from - 1];
    const changes: KeyChange[] = [];
    const workLimit = this.work + BATCH_WORK;
    const limitUnits = this.#unsent.stepBytes;
    for (let units = 0; through < last && units < limitUnits && this.work < workLimit;) {
      if (query !== null && through >= end) {
        const range = this.#log.nextRange(query, through + 1, last);
        this.work += ITEM_WORK + SEARCH_ITEM_WORK * range.work;
        [through, end] = [range.from - 1, range.through];
        if (through >= end) break;
      }
      const next = this.#revisions.get(through + 1) ?? this.#load(through + 1);
      if (next === null || next.through > last) return { through: last, changes, group: null };
      if (next.group !== null) return through < from ? next : { through, changes, group: null };
      const [earlierCount, earlierUnits] = [changes.length, units];
      this.work += SCAN_WORK * (1 + next.changes.length);
      for (const change of next.changes) {
        if (!includes(bounds, change.kv.key)) continue;
        changes.push(change);
        units += unitsOf(change);
      }
      if (earlierCount > 0 && units - earlierUnits > limitUnits) changes.length = earlierCount;
      else through = next.through;
    }
    return { through, changes, group: null };
  }

  /** Finds out whether the log has evicted a change of a feed after `cursor`. Yields where it may pause. */
  *findQuiet(feed: RangeFeed, cursor: number): Generator<null, QuietKeys, void> {
    const own = this.#keys.findQuiet(feed.bounds, cursor);
    for (const search = feed.search.find(cursor, own); ; yield null) {
      const step = search.next();
      if (step.done === true) return step.value;
      this.work += SEARCH_ITEM_WORK * step.value;
    }
  }

  hasLostDelete(bounds: Bounds, cursor: number): boolean {
    this.work += LOOKUP_WORK;
    return this.#keys.hasLostDelete(bounds, cursor);
  }

  /** Returns the bytes of an event. `isShared` is for the changes of a batch, which other watches get too. */
  encode(change: KeyChange, codec: WatchCodec, hasPrevKv: boolean, isShared: boolean): Uint8Array {
    if (!this.#events.has(codec)) this.#events.set(codec, [new Map(), new Map()]);
    const cache = this.#events.get(codec)![hasPrevKv ? 1 : 0];
    let bytes = cache.get(change);
    if (bytes !== undefined) return bytes;
    const prevKv = hasPrevKv ? (change.prevKv ?? undefined) : undefined;
    bytes = codec.event({ type: Number(change.isDelete), kv: change.kv, prevKv });
    this.work += ITEM_WORK + (bytes.length >> 3);
    if (!isShared) return bytes;
    cache.set(change, bytes);
    this.#cachedUnits += bytes.length;
    return bytes;
  }

  /** Caches a revision. A watch calls it after a large one, which may take longer to read than the cache lasts. */
  keep(from: number, batch: Batch): void {
    this.#revisions.set(from, batch);
    this.#cancelTimer ??= this.#clock.after(CACHE_MAX_MS, () => this.#clear());
  }

  /** Drops everything that was derived from the log, because its indexes may be reused. */
  reset(): void {
    this.#clear();
    this.#unsent.reset();
  }

  #clear(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
    this.#revisions.clear();
    this.#events.clear();
    this.#cachedUnits = 0;
  }

  #load(index: number): Batch | null {
    const [group] = this.#keys.groupsFrom(index);
    if (group === undefined) return null;
    const changes: KeyChange[] = [];
    const items = group.changes(ALL_KEYS);
    let [step, units] = [items.next(), CHANGE_UNITS];
    for (; step.done !== true && step.value !== null; step = items.next())
      if (changes.push(step.value) > SHARED_CHANGES_MAX || (units += unitsOf(step.value)) > SHARED_UNITS_MAX)
        break;
    const through = group.revision;
    const batch = step.value === true ? { through, changes, group: null } : { through, changes: [], group };
    this.keep(index, batch);
    this.#cachedUnits += units;
    this.work += ITEM_WORK * (1 + changes.length);
    return batch;
  }
}

/** Identifies the encoding of an event in `UnsentOutput`. Returns null for an event that is too small to matter. */
export function sharedIdOf(change: KeyChange, codec: WatchCodec, hasPrevKv: boolean): string | null {
  if (unitsOf(change) <= STEP_BYTES.crowded) return null;
  const { modRevision, key } = change.kv;
  return `event ${modRevision} ${codec.isChunked} ${hasPrevKv && change.prevKv !== null} ${key}`;
}

function unitsOf({ kv, prevKv }: KeyChange): number {
  return CHANGE_UNITS + kv.key.length + kv.value.length + (prevKv?.value.length ?? 0);
}
