// Finds a time among the SYNC entries of a WAL. It searches from the newest base backwards, so a recent time needs
// only recent segments, and every later timestamp is seen. It loads no snapshot.

import { timeOf } from "@kv/server/internal/history";
import { TimeSearch } from "./clock.ts";
import { positionOf, readCommitted } from "./timeline.ts";
import type { Base, Timeline } from "./timeline.ts";

export interface WalTimes {
  readonly search: TimeSearch;
  /** The raft indexes after which entries are missing, although the WAL continues from a later base. */
  readonly gaps: readonly number[];
  /** The error that hides the end of the WAL. */
  readonly error: Error | null;
}

/** Searches as much of the WAL as the result depends on. */
export async function searchWal(timeline: Timeline, unixMs: number): Promise<WalTimes> {
  const search = new TimeSearch(unixMs);
  const gaps: number[] = [];
  let error: Error | null = null;
  let through = Infinity;
  for (const bases of (await basesBySegment(timeline)).toReversed()) {
    const earlier = new TimeSearch(unixMs);
    let reached = -1;
    for (const base of bases) {
      if (base.position.index <= reached) continue;
      if (reached >= 0) gaps.push(reached);
      reached = base.position.index;
      const log = await readCommitted(timeline, base, (entry) => {
        reached = entry.index;
        const time = timeOf(entry);
        if (time !== null) earlier.add({ position: entry.index, unixMs: time });
        return reached < through;
      });
      if (through === Infinity) ({ error } = log);
    }
    if (through !== Infinity && reached < through) gaps.push(reached);
    search.prepend(earlier);
    if (!search.needsEarlier) break;
    through = bases[0]!.position.index;
  }
  return { search, gaps, error };
}

/** Groups the bases by the segment at which their replay starts, because a replay decodes that from its beginning. */
async function basesBySegment({ walDir, fileSystem, bases }: Timeline): Promise<Base[][]> {
  const names = (await fileSystem.list(walDir)).filter((name) => name.endsWith(".wal"));
  const starts = names.map((name) => positionOf(name).index);
  const groups: Base[][] = [];
  for (const base of bases)
    (groups[starts.filter((start) => start <= base.position.index).length] ??= []).push(base);
  return groups.filter((group) => group.length > 0);
}
