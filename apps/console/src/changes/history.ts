// Reads the changes of a key or directory as far back as the server retains them, and continues with live ones.

import { isWatched } from "../live/live.ts";
import { readableBelow, watchedDirectories } from "../live/patterns.ts";
import { useView } from "../live/view.ts";
import { client, messageOf, requestJson } from "../session/api.ts";
import { me, type Me } from "../session/me.ts";
import { eventOf } from "../session/wire.ts";
import { RecentChanges, type Grouping, type Row } from "./recent.ts";

/** The server reads only forwards. A read covers this many indexes, and is widened until it finds enough rows. */
const FIRST_SPAN = 2_000;
const SPAN_FACTOR = 16;

/** Indexes within the history whose changes the server has lost. */
export interface Gap {
  readonly from: number;
  readonly through: number;
}

/** The state of {@link useHistory}. */
export interface History {
  /** Newest first. */
  readonly changes: readonly Row[];
  /** Whether a higher limit would find older changes. */
  readonly hasOlder: boolean;
  /** The oldest index that the server retains, if the read has reached it. */
  readonly startIndex: number;
  /** The gaps after `startIndex`, oldest first. */
  readonly gaps: readonly Gap[];
  readonly isLoading: boolean;
  readonly problem: string | null;
}

/** The rows up to a store index, and the gaps among them. */
export interface Past {
  readonly rows: RecentChanges;
  readonly index: number;
  readonly gaps: readonly Gap[];
}

/** Returns the last `limit` rows at or under `key`. */
export function useHistory(key: string, grouping: Grouping, limit: number): History {
  const id = JSON.stringify([key, grouping, limit]);
  const { data, error } = useView<Past & { readonly id: string }>(id, {
    read: async (signal) => ({
      id,
      ...(await readPast(key, () => new RecentChanges(key, grouping, limit), signal)),
    }),
    follow: {
      indexOf: ({ index }) => index,
      apply: (past, events) => (past.rows.add(events, performance.now()) ? { ...past } : past),
    },
    isPolled: () => isUnwatched(key),
  });
  const gaps = data?.gaps ?? [];
  return {
    changes: data?.rows.changes ?? [],
    hasOlder: data?.rows.isTruncated === true,
    startIndex: gaps[0]?.from === 1 ? gaps[0].through + 1 : 1,
    gaps: gaps.filter(({ from }) => from > 1),
    isLoading: data?.id !== id && error === null,
    problem: error && messageOf(error),
  };
}

/** Reports whether the stream omits some of the changes that {@link readRange} finds. */
export function isUnwatched(key: string): boolean {
  const directories = readableBelow(me.peek()?.read ?? [], key);
  return directories.length === 0 || !directories.every(isWatched);
}

/** Reads the member's store index. */
export async function readIndex(signal: AbortSignal): Promise<number> {
  return (await requestJson<Me>("/ui/api/me", { signal })).index;
}

/** Reads backwards until the rows are full or the history ends. A gap from index 1 precedes the history. */
export async function readPast(
  key: string,
  newRows: () => RecentChanges,
  signal: AbortSignal,
): Promise<Past> {
  const index = await readIndex(signal);
  for (let span = FIRST_SPAN; ;) {
    const [from, rows] = [Math.max(1, index - span), newRows()];
    const gaps = await readRange(key, from, index, rows, signal);
    if (from === 1 || rows.isTruncated) return { rows, index, gaps };
    // A gap at the first index is either the start of the history or one evicted change with older ones before it.
    span = gaps[0]?.from === from ? index : span * SPAN_FACTOR;
  }
}

/** Adds the changes of the readable directories at or under `key` to `rows`, and returns the gaps. */
export async function readRange(
  key: string,
  from: number,
  through: number,
  rows: RecentChanges,
  signal: AbortSignal,
): Promise<readonly Gap[]> {
  const gaps: Gap[] = [];
  if (from > through) return gaps;
  const directories = watchedDirectories(me.peek()?.read ?? [], key);
  // Without a readable directory, the user may still read the key itself.
  const recursive = directories.length > 0;
  const keys = recursive ? directories.map((one) => `${one}/`) : [key || "/"];
  for await (const group of client().changesThrough(keys, through, {
    from,
    recursive,
    hidden: false,
    signal,
  })) {
    if (group.type === "gap") {
      const adjacent = gaps.at(-1)?.through === group.from - 1 ? gaps.pop() : undefined;
      gaps.push({ from: adjacent?.from ?? group.from, through: group.through });
      continue;
    }
    rows.add(group.events.map(eventOf), null);
    if (group.index >= through) break;
  }
  return gaps;
}
