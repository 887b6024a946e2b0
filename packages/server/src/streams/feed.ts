// Tracks where the events for one set of keys are in the change log. All streams that watch the same keys share a
// feed, so a write costs the same for one stream as for a thousand.
//
// The feed queues nothing: it only notes the indexes at which its store watchers fire, and streams read the events
// from the log.

import { ErrorCode, type StoreEvent, type Watcher } from "@kv/store";
import type { QuietSpan } from "@kv/store/internal";
import type { LocalState } from "../api/local-state.ts";
import { SharedSearch } from "./shared-search.ts";

/** The keys of a watch. */
export interface WatchFilter {
  /** Clean store paths. */
  readonly paths: readonly string[];
  readonly recursive: boolean;
  /** Includes the hidden descendants, except kvctl's marks. Requires `recursive`. Default: false. */
  readonly hidden?: boolean;
  /** Narrows the events of the paths. Default: all of them. */
  readonly accepts?: (event: StoreEvent) => boolean;
}

/** A period without matching events. It lets a stream skip unrelated events, even if the log has lost them. */
export interface QuietPeriod {
  /** The last index of the period, or Infinity while it lasts. */
  through: number;
}

/** A stream, as its feed sees it. */
export interface Subscriber {
  /** Called during a write, when a quiet period ends. */
  wake(): void;
  /** Called if the store has gone back to an earlier index. */
  rewind(): void;
}

/** Where the matching events of a feed are. */
export class FeedPosition<Span extends QuietSpan = QuietSpan> {
  readonly subscribers: Set<Subscriber> = new Set();
  readonly search: SharedSearch<Span> = new SharedSearch();
  /** No event after this index matches. */
  lastMatch: number;
  #quiet: QuietPeriod = { through: Number.POSITIVE_INFINITY };

  constructor(index: number) {
    this.lastMatch = index;
  }

  /** Returns the quiet period that follows `lastMatch`. Its end wakes all subscribers. */
  quietPeriod(): QuietPeriod {
    if (this.#quiet.through !== Number.POSITIVE_INFINITY) this.#quiet = { through: Number.POSITIVE_INFINITY };
    return this.#quiet;
  }

  /** Notes that events in a range of indexes may match. After a snapshot, the ranges may arrive out of order. */
  matched(from: number, through: number): void {
    const wasQuiet = this.#quiet.through === Number.POSITIVE_INFINITY;
    this.#quiet.through = Math.min(this.#quiet.through, from - 1);
    this.lastMatch = Math.max(this.lastMatch, through);
    this.search.clear();
    if (wasQuiet) for (const subscriber of this.subscribers) subscriber.wake();
  }

  /** Notes that the store has gone back to `index`. */
  rewound(index: number): void {
    this.lastMatch = index;
    this.search.clear();
    for (const subscriber of this.subscribers) subscriber.rewind();
  }
}

/** The matching events of one filter. */
export class Feed extends FeedPosition {
  readonly filter: WatchFilter;
  readonly #store: LocalState["store"];
  readonly #watchers = new Set<Watcher>();

  constructor(store: LocalState["store"], filter: WatchFilter) {
    super(store.index);
    this.#store = store;
    this.filter = filter;
    for (const path of filter.paths) this.#watch(path);
  }

  matches(event: StoreEvent): boolean {
    const { paths, recursive, hidden, accepts } = this.filter;
    if (accepts?.(event) === false) return false;
    for (const path of paths) if (this.#store.changes.matches(event, path, recursive, hidden)) return true;
    return false;
  }

  close(): void {
    for (const watcher of this.#watchers) watcher.close();
  }

  readonly #onEvent = (event: StoreEvent): void => {
    if (this.filter.accepts?.(event) !== false) this.matched(event.groupFrom, event.groupThrough);
  };

  #watch(path: string): void {
    const { recursive, hidden = false } = this.filter;
    const watcher = this.#store.watch(path, { recursive, hidden, stream: true, since: 0 });
    this.#watchers.add(watcher);
    watcher.onEvent = this.#onEvent;
    watcher.onReady = (): void => {
      for (let event = watcher.take(); event !== null; event = watcher.take()) this.#onEvent(event);
      if (!watcher.ended) return;
      // A snapshot has replaced the store, and any event since the previous state may have matched.
      this.#watchers.delete(watcher);
      this.#watch(path);
      this.matched(1, this.#store.index);
      if (watcher.error?.errorCode === ErrorCode.WatcherCleared) this.rewound(this.#store.index);
    };
  }
}
