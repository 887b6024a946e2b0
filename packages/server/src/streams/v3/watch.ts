// One v3 watch: a cursor in the change log. It queues no events, so a slow reader costs no memory, and is compacted
// only if the log loses an event of its own range.

import { boundsOf, type KeyChange } from "@kv/store/internal";
import { WatchFilterType, type WatchCreateRequest } from "../../entries/v3/watch-messages.ts";
import type { QuietPeriod, Subscriber } from "../feed.ts";
import type { RangeFeed, RangeFeeds } from "./range-feeds.ts";

export class Watch implements Subscriber {
  readonly id: bigint;
  readonly request: WatchCreateRequest;
  readonly feed: RangeFeed;
  /** The compaction floor when the watch was created. */
  readonly floor: number;
  /** Whether the watch starts below that floor. It then sends no event. */
  readonly isCompacted: boolean;
  /** Every matching event through this revision has been sent. */
  cursor: number;
  /** Whether the watch started in the past and has not caught up yet. */
  isReplaying: boolean;
  /** Whether the store has gone back, so that the revisions that the client knows may be reused. */
  isRewound = false;
  /** Whether the watch has sent no event in this progress interval. */
  isIdle = true;
  readonly skipsPuts: boolean;
  readonly #skipsDeletes: boolean;
  readonly #onWake: (watch: Watch) => void;
  /** Set from the moment at which the watch has caught up with its feed. */
  #quiet: QuietPeriod | null = null;

  constructor(
    id: bigint,
    request: WatchCreateRequest,
    feeds: RangeFeeds,
    { index, floor }: { readonly index: number; readonly floor: number },
    onWake: (watch: Watch) => void,
  ) {
    const { startRevision, filters } = request;
    this.id = id;
    this.floor = floor;
    this.isCompacted = startRevision !== 0 && startRevision < floor;
    this.request = { ...request, filters: [] }; // the list may be long
    this.feed = feeds.subscribe(boundsOf(request), this, index);
    this.cursor = startRevision === 0 ? index : startRevision - 1;
    this.isReplaying = this.cursor < index;
    this.skipsPuts = filters.includes(WatchFilterType.NOPUT);
    this.#skipsDeletes = filters.includes(WatchFilterType.NODELETE);
    this.#onWake = onWake;
  }

  accepts({ isDelete }: KeyChange): boolean {
    return !(isDelete ? this.#skipsDeletes : this.skipsPuts);
  }

  /** Moves the cursor past revisions without events. Returns true if the watch has caught up, and waits for `wake`. */
  maybeRest(index: number): boolean {
    if (this.isRewound || this.isCompacted) return false;
    if (this.#quiet !== null) this.cursor = Math.max(this.cursor, Math.min(this.#quiet.through, index));
    this.#quiet = this.cursor >= this.feed.lastMatch ? this.feed.quietPeriod() : null;
    if (this.#quiet !== null) this.isReplaying = false;
    return this.#quiet !== null;
  }

  wake(): void {
    this.#onWake(this);
  }

  rewind(): void {
    this.isRewound = true;
    this.wake();
  }
}
