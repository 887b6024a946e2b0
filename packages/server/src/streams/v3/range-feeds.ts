// Tracks where the events of each watched key range are in the change log. A write visits only the ranges that it
// touches. Store watchers cannot do this, because they match whole directories and miss refreshes.

import type { StoreEvent } from "@kv/store";
import { boundsTouchedBy, type Bounds, type QuietKeys } from "@kv/store/internal";
import { FeedPosition, type Subscriber } from "../feed.ts";
import { RangeIndex } from "./range-index.ts";

/** In a group with more events, a feed leaves the index from its first match until the group's last event. */
const SMALL_GROUP_EVENTS = 16;

/** The feed that all watches of one range share. */
export class RangeFeed extends FeedPosition<QuietKeys> {
  readonly bounds: Bounds;

  constructor(bounds: Bounds, index: number) {
    super(index);
    this.bounds = bounds;
  }
}

/** The feeds of one store. */
export class RangeFeeds {
  readonly #ranges = new RangeIndex<RangeFeed>();
  #matchedInGroup: RangeFeed[] = [];

  /** `index` is the store's current index. */
  subscribe(bounds: Bounds, subscriber: Subscriber, index: number): RangeFeed {
    let feed = this.#ranges.get(bounds);
    if (feed === undefined) this.#ranges.add(bounds, (feed = new RangeFeed(bounds, index)));
    feed.subscribers.add(subscriber);
    return feed;
  }

  unsubscribe(feed: RangeFeed, subscriber: Subscriber): void {
    feed.subscribers.delete(subscriber);
    if (feed.subscribers.size === 0) this.#ranges.delete(feed.bounds);
  }

  /** Call it during each write. */
  written(event: StoreEvent): void {
    const { groupFrom, groupThrough } = event;
    for (const bounds of boundsTouchedBy(event)) {
      for (const feed of this.#ranges.overlapping(bounds)) {
        feed.matched(groupFrom, groupThrough);
        if (groupThrough - groupFrom < SMALL_GROUP_EVENTS) continue;
        this.#ranges.delete(feed.bounds);
        this.#matchedInGroup.push(feed);
      }
    }
    if (event.etcdIndex < groupThrough || this.#matchedInGroup.length === 0) return;
    for (const feed of this.#matchedInGroup) this.#ranges.add(feed.bounds, feed);
    this.#matchedInGroup = [];
  }

  /** Call it after a snapshot has moved the store from the index `seen` to `index`. */
  replaced(seen: number, index: number): void {
    for (const feed of this.#ranges.overlapping({ from: "", to: null })) {
      if (index < seen) feed.rewound(index);
      else if (index > seen) feed.matched(seen + 1, index);
    }
  }
}
