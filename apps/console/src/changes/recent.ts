// The latest changes of one key or directory, in bounded memory.

import { isOwned } from "../holders/ownership.ts";
import { isRemoval } from "../keys/names.ts";
import { isAtOrBelow, isHidden } from "../keys/path.ts";
import type { KeyEvent } from "../live/messages.ts";
import { changeOf, type Change } from "./feed.ts";
import { joinMoves } from "./moves.ts";

/**
 * `each` keeps every change. `latest` keeps one per descendant, so that heartbeats cannot push out rare changes.
 * `removals` does so for the deletions and expiries of keys that are not locks.
 */
export type Grouping = "each" | "latest" | "removals";

/** A change, which replaces an earlier one with the same ID. */
export type Row = Change & { readonly id: string };

/** Keeps the last `limit` rows of the events that it receives in order. */
export class RecentChanges {
  /** Whether older rows were dropped. */
  isTruncated = false;
  /** The index of the last event added. Earlier events are ignored, so a read and the stream may overlap. */
  index = 0;
  readonly #rows = new Map<string, Row>();
  readonly #key: string;
  readonly #grouping: Grouping;
  readonly #limit: number;

  constructor(key: string, grouping: Grouping, limit: number) {
    this.#key = key;
    this.#grouping = grouping;
    this.#limit = limit;
  }

  /** The rows, newest first. */
  get changes(): readonly Row[] {
    return [...this.#rows.values()].toReversed();
  }

  /** Adds the events that concern the key, and returns whether there were any. See {@link Change} for `atMs`. */
  add(events: readonly KeyEvent[], atMs: number | null): boolean {
    const later = events.filter(({ node }) => node.modifiedIndex > this.index);
    this.index = later.at(-1)?.node.modifiedIndex ?? this.index;
    const selected = joinMoves(later).filter((event) => this.#selects(event));
    for (const event of selected) {
      const change = changeOf(event, atMs);
      const id = rowId(change, this.#key, this.#grouping);
      const times = 1 + (this.#rows.get(id)?.times ?? 0);
      this.#rows.delete(id);
      this.#rows.set(id, { ...change, id, times });
    }
    for (const id of this.#rows.keys()) {
      if (this.#rows.size <= this.#limit) break;
      this.#rows.delete(id);
      this.isTruncated = true;
    }
    return selected.length > 0;
  }

  #selects(event: KeyEvent): boolean {
    const { key = "" } = event.node;
    if (this.#grouping === "removals" && (!isRemoval(event) || isOwned(event.prevNode ?? event.node)))
      return false;
    if (isAtOrBelow(key, this.#key)) return !isHidden(key.slice(this.#key.length));
    return isRemoval(event) && isAtOrBelow(this.#key, key);
  }
}

/** Identifies the row that shows a change. The changes of the selected key itself are its history, so each has one. */
function rowId({ key, index }: Change, selected: string, grouping: Grouping): string {
  return grouping === "each" || (grouping === "latest" && key === selected) ? `${index} ${key}` : key;
}
