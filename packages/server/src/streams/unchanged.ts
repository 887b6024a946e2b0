// Checks that a listing has not changed since an index, so that pages from any member form one consistent state.

import type { StoreEvent } from "@kv/store";
import { namesAround } from "@kv/store/internal";
import { isMark } from "../api/apply-runs.ts";
import type { LocalState } from "../api/local-state.ts";

/** Events checked per slice, which take about a millisecond. */
const SLICE_EVENTS = 8_192;

/** A listing and the indexes between which it must not have changed. */
export interface ListedRange {
  readonly path: string;
  readonly recursive: boolean;
  readonly hidden: boolean;
  /** The index of the first page. */
  readonly since: number;
  /** The index of this page. */
  readonly through: number;
}

/** Returns why the listing may differ between the two indexes, or null if it does not. Yields after each slice. */
export function* findChange(
  store: LocalState["store"],
  range: ListedRange,
): Generator<void, string | null, void> {
  const { since, through } = range;
  if (since > through) return `index ${since} is in the future`;
  const query = { names: namesAround(range.path) };
  for (let checked = since; checked < through; yield) {
    if (checked + 1 < store.changes.startIndex) return `the history starts after index ${since}`;
    const next = store.changes.nextRange(query, checked + 1, through);
    let count = 0;
    let end = Math.max(next.through, next.from - 1);
    for (const event of store.changes.from(next.from)) {
      if (event.etcdIndex > end) break;
      if (changesListing(store, event, range)) return `changed at index ${event.etcdIndex}`;
      if (++count === SLICE_EVENTS) end = event.etcdIndex;
    }
    checked = end;
  }
  return null;
}

function changesListing(store: LocalState["store"], event: StoreEvent, range: ListedRange): boolean {
  const { path, recursive, since } = range;
  const { key } = event.node;
  if (key === path) return true;
  if (!key.startsWith(path) || key[path.length] !== "/") return store.changes.matches(event, path, false);
  // Find the deepest listed node on the way to the key.
  const markAt = isMark(event.node) ? key.lastIndexOf("/") : -1;
  const hidden = range.hidden ? markAt : key.indexOf("/_", path.length);
  const unlisted = recursive || hidden === path.length ? hidden : key.indexOf("/", path.length + 1);
  if (unlisted < 0) return true;
  // The key is not listed, but writing it may have created a directory that is.
  return (store.peekNode(key.slice(0, unlisted))?.createdIndex ?? Number.POSITIVE_INFINITY) > since;
}
