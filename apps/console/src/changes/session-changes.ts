// The latest change per key since the console was opened or its user has changed, for the Keys page.

import { isAtOrBelow, parentOf } from "../keys/path.ts";
import { streamState } from "../live/live.ts";
import { readableDirectories } from "../live/patterns.ts";
import { View } from "../live/view.ts";
import { me, type Me } from "../session/me.ts";
import type { Change } from "./feed.ts";
import { isUnwatched, readIndex, readRange, type Past } from "./history.ts";
import { RecentChanges } from "./recent.ts";

const KEY_LIMIT = 1_000;
/** The number of indexes that a tab reads to catch up. The History page reaches further back. */
const CATCH_UP_MAX = 20_000;
/** How long a tree row stays highlighted after a change. */
const TOUCHED_MS = 4_000;

const view = new View<Past & { readonly user: Me | null }>();
const touched = new Map<string, number>();

/** Collects the changes after the index `start`. */
export function collectChanges(start: number): void {
  void view.open({
    async read(signal, previous) {
      const [user, index] = [me.peek(), await readIndex(signal)];
      const known = Math.max(previous?.index ?? 0, previous?.rows.index ?? 0);
      // Other permissions cover other keys, and a lower index means that the server was restored.
      const isContinued = previous?.user === user && known <= index;
      const next = Math.max(start, isContinued ? known : 0) + 1;
      const from = Math.min(index + 1, Math.max(next, index - CATCH_UP_MAX));
      // If indexes are skipped, as after a restore, a previous row may no longer be its key's latest change.
      const rows = isContinued && from === next ? previous.rows : new RecentChanges("", "latest", KEY_LIMIT);
      const hasDirectory = readableDirectories(user?.read ?? []).length > 0;
      const gaps = hasDirectory ? await readRange("", from, index, rows, signal) : [];
      const skipped = from === next ? [] : [{ from: next, through: from - 1 }];
      start = Math.min(start, index);
      return {
        user,
        rows,
        index,
        gaps: [...(isContinued ? previous.gaps : []), ...skipped, ...gaps].slice(0, 1),
      };
    },
    follow: {
      indexOf: ({ index }) => index,
      apply(data, events) {
        const atMs = performance.now();
        for (const [key, at] of touched) if (atMs - at > TOUCHED_MS) touched.delete(key);
        for (const { node } of events)
          for (let above = node.key ?? ""; above !== ""; above = parentOf(above)) touched.set(above, atMs);
        data.rows.add(events, atMs);
        return { ...data };
      },
    },
    isPolled: () => streamState.peek() === "live" && isUnwatched(""),
  });
}

/** Returns what the list of changes cannot show, or null if it has rows and is complete. */
export function changesNote(isEmpty: boolean): string | null {
  if (streamState.value !== "live" && streamState.value !== "connecting")
    return "Live updates are unavailable.";
  const { gaps = [], rows } = view.state.value.data ?? {};
  if (gaps.length > 0 || (isEmpty && rows?.isTruncated === true)) return "Earlier changes may be missing.";
  return isEmpty ? "No changes since this page was opened." : null;
}

/** Returns the changes at or under a directory, newest first. */
export function changesBelow(directory: string, limit: number): readonly Change[] {
  const changes = view.state.value.data?.rows.changes ?? [];
  return changes.filter(({ key }) => isAtOrBelow(key, directory)).slice(0, limit);
}

/** Returns the time of a recent change at or under `key`, or null. */
export function touchedAt(key: string): number | null {
  void view.state.value;
  const atMs = touched.get(key);
  return atMs !== undefined && performance.now() - atMs < TOUCHED_MS ? atMs : null;
}
