// Reads the changes of a key or directory as far back as the server retains them, and continues with live ones.

import type { ChangeGroup } from "@kv/client";
import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { listen, streamState } from "../live/live.ts";
import type { KeyEvent } from "../live/messages.ts";
import { watchedDirectories } from "../live/patterns.ts";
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

/** Returns the last `limit` rows at or under `key`. It reads them again whenever the live stream has a gap. */
export function useHistory(key: string, grouping: Grouping, limit: number): History {
  const state = useSignal<History>({
    changes: [],
    hasOlder: false,
    startIndex: 1,
    gaps: [],
    isLoading: true,
    problem: null,
  });
  const reloads = useSignal(0);
  useEffect(() => {
    if (streamState.value === "live" && state.value.problem !== null) reloads.value++;
  }, [streamState.value]);
  useEffect(() => {
    const loading = new AbortController();
    const update = (fields: Partial<History>): void => void (state.value = { ...state.value, ...fields });
    const newRows = (): RecentChanges => new RecentChanges(key, grouping, limit);
    const early: KeyEvent[] = [];
    let receive = (events: readonly KeyEvent[]): void => events.forEach((event) => early.push(event));
    const follow = ({ rows, through, startIndex, gaps }: Past, problem: string | null): void => {
      if (loading.signal.aborted) return;
      const show = (): void => update({ changes: rows.changes, hasOlder: rows.isTruncated });
      receive = (events) => {
        const later = events.filter(({ node }) => node.modifiedIndex > through);
        if (rows.add(later, performance.now())) show();
      };
      receive(early.splice(0));
      show();
      update({ startIndex, gaps, isLoading: false, problem });
    };
    listen({ restart: () => void reloads.value++, changed: (events) => receive(events) }, loading.signal);
    update({ isLoading: true });
    readPast(key, newRows, loading.signal).then(
      (past) => follow(past, null),
      (error: unknown) =>
        loading.signal.aborted ||
        follow({ rows: newRows(), through: 0, startIndex: 1, gaps: [] }, messageOf(error)),
    );
    return () => loading.abort();
  }, [key, grouping, limit, reloads.value]);
  return state.value;
}

/** The rows up to the index `through`. */
interface Past {
  readonly rows: RecentChanges;
  readonly through: number;
  readonly startIndex: number;
  readonly gaps: readonly Gap[];
}

/** Reads backwards until the rows are full or the history ends. */
export async function readPast(
  key: string,
  newRows: () => RecentChanges,
  signal: AbortSignal,
): Promise<Past> {
  const { index }: Me = await requestJson("/ui/api/me", { signal });
  for (let span = FIRST_SPAN; ;) {
    const from = Math.max(1, index - span);
    const rows = newRows();
    const gaps: Gap[] = [];
    let through = index;
    for await (const message of readReadable(key, from, index, signal)) {
      if (message.type === "gap") {
        const adjacent = gaps.at(-1)?.through === message.from - 1 ? gaps.pop() : undefined;
        gaps.push({ from: adjacent?.from ?? message.from, through: message.through });
      }
      if (message.type !== "changes") continue;
      rows.add(message.events.map(eventOf), null);
      through = Math.max(through, message.index);
      if (message.index >= index) break;
    }
    const start = gaps[0]?.from === 1 ? gaps.shift() : undefined;
    if (from === 1 || rows.isTruncated) return { rows, through, startIndex: (start?.through ?? 0) + 1, gaps };
    // A gap at the first index is either the start of the history or one evicted change with older ones before it.
    span = gaps[0]?.from === from ? index : span * SPAN_FACTOR;
  }
}

/** Reads the readable directories at or under `key`. Without any, the user may still read the key itself. */
function readReadable(
  key: string,
  from: number,
  through: number,
  signal: AbortSignal,
): AsyncIterable<ChangeGroup> {
  const directories = watchedDirectories(me.value?.read ?? [], key);
  const recursive = directories.length > 0;
  const keys = (recursive ? directories : [key]).map((one) => `${one}/`);
  return client().changesThrough(keys, through, { from, recursive, hidden: false, signal });
}
