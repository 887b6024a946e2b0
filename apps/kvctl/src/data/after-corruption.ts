// What stands in a log behind damage: a server does not read it, and a cut gives it up.

import { summarize } from "@kv/server/stored";
import { nodeFileSystem, readRemains } from "@kv/wal";
import type { FramePosition } from "@kv/wal";
import type { MemberData } from "./read-member.ts";

/** Entries that can still be told by their shape; the damaged one is among them if it can. */
export interface Remains {
  readonly entryCount: number;
  /** 0 without entries. */
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** `covered`: up to this index the snapshot has them. */
export async function remainsOf(wal: string, at: FramePosition, covered: number): Promise<Remains> {
  const indexes = { entryCount: 0, firstIndex: 0, lastIndex: 0 };
  for await (const { entry } of readRemains(wal, at, nodeFileSystem)) {
    if (entry.index <= covered) continue;
    if (indexes.entryCount === 0) indexes.firstIndex = entry.index;
    indexes.entryCount++;
    indexes.lastIndex = entry.index;
  }
  return indexes;
}

/**
 * Other members that were added behind a place, and not removed again. A cluster that has grown from one member looks like a
 * lone one in front of it. `before`: those in front of the place, whom a restored or forced member has removed behind it.
 */
export async function othersBehind(
  { place, base, log }: MemberData,
  at: FramePosition,
  before: readonly string[] = [],
): Promise<readonly string[]> {
  const others = new Set(before);
  let isFromStart = false;
  for await (const { entry } of readRemains(place.wal, at, nodeFileSystem)) {
    if (entry.index <= (base?.index ?? 0)) continue;
    isFromStart ||= entry.index === 1;
    const summary = summarize(entry);
    if (summary.kind !== "membership" || summary.memberId === log.metadata?.nodeId) continue;
    if (summary.change === "add") others.add(summary.memberId);
    else if (summary.change === "remove") others.delete(summary.memberId);
  }
  // Without its metadata a log does not say whose it is. Who is the only one from the first entry on is its owner.
  return log.metadata === null && isFromStart && others.size === 1 ? [] : [...others];
}

/** Whether etcd 3 was the last to write. Once kvd has gone on, its database is only left over. */
export function isOfEtcd3({ v3, log }: Pick<MemberData, "v3" | "log">): boolean {
  return v3 !== null && v3.consistentIndex > 0 && log.hasPadding;
}
