// Examines the WAL entries after a corrupt record. A server never reads them, and `data cut` discards them.

import { summarize } from "@kv/server/stored";
import { nodeFileSystem, readAfterCorruption } from "@kv/wal";
import type { FramePosition } from "@kv/wal";
import type { MemberData } from "./read-member.ts";

/** The range of entries that are still decodable, possibly including the corrupt one. */
export interface EntryRange {
  readonly entryCount: number;
  /** 0 if there are no entries. */
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/** Counts the entries after `at`, ignoring those up to `covered`, which the snapshot contains. */
export async function entriesAfter(wal: string, at: FramePosition, covered: number): Promise<EntryRange> {
  const indexes = { entryCount: 0, firstIndex: 0, lastIndex: 0 };
  for await (const { entry } of readAfterCorruption(wal, at, nodeFileSystem)) {
    if (entry.index <= covered) continue;
    if (indexes.entryCount === 0) indexes.firstIndex = entry.index;
    indexes.entryCount++;
    indexes.lastIndex = entry.index;
  }
  return indexes;
}

/**
 * Returns the other members after applying the membership changes that follow `at` to `before`.
 *
 * A cluster that grew from one member looks like a single-member cluster before that position. Conversely, a
 * restore or --force-new-cluster after it removes earlier members.
 */
export async function otherMembersAfter(
  { place, base, log }: MemberData,
  at: FramePosition,
  before: readonly string[] = [],
): Promise<readonly string[]> {
  const others = new Set(before);
  let isFromStart = false;
  for await (const { entry } of readAfterCorruption(place.wal, at, nodeFileSystem)) {
    if (entry.index <= (base?.index ?? 0)) continue;
    isFromStart ||= entry.index === 1;
    const summary = summarize(entry);
    if (summary.kind !== "membership" || summary.memberId === log.metadata?.nodeId) continue;
    if (summary.change === "add") others.add(summary.memberId);
    else if (summary.change === "remove") others.delete(summary.memberId);
  }
  // Without metadata, the WAL's owner is unknown. If only one member was ever added, that member is the
  // owner.
  return log.metadata === null && isFromStart && others.size === 1 ? [] : [...others];
}

/** Reports whether etcd 3 was the last writer. After kvd takes over a directory, its v3 database is stale. */
export function isWrittenByEtcd3({ v3, log }: Pick<MemberData, "v3" | "log">): boolean {
  return v3 !== null && v3.consistentIndex > 0 && log.hasPadding;
}
